/**
 * A socket with Docker's API, in which containers of weir networks have their ports. Docker itself cannot show the ports
 * of a network plugin.
 *
 * Guarantees: only lists and inspections of containers are changed. All other calls pass as bytes, in both directions. The
 * socket is open to no user who cannot open Docker's.
 */
export { DockerApiProxy, type DockerApiProxyOptions } from './proxy.ts';
export { isSameSocket, SharedSocket } from './shared-socket.ts';
