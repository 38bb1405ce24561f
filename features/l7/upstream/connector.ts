/**
 * The main file of the connector, the process that lets containers without proxy settings use a company's HTTP proxy.
 *
 * The agent resolves each allowed DNS name to a "synthetic address": an unused address that stands for this name
 * (upstream-proxy.ts). The connector accepts the connections to all such addresses, on a listener in a separate network
 * namespace. It finds the name by the address, and requests that name from the upstream proxy: with plain HTTP for port
 * 80, and with CONNECT otherwise. It connects from the host's namespace, and never to anything but that proxy.
 */
import { readFileSync, readlinkSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { HTTP_PORT } from '../../../base/core/index.ts';
import { type ConnectorSettings, controlSocket, INHERITED, NAMES_FOLDER, SETTINGS_FILE } from './control.ts';
import { Outcomes } from './outcomes.ts';
import { servePlainHttp } from './plain-http.ts';
import type { Target } from './proxy-request.ts';
import { reset, tunnel } from './tunnel.ts';

/**
 * One container must not use up the descriptors.
 * @limit connections | open connections of one container through the proxy of the setting `upstream-proxy` | The
 * container's further connections are reset, and `weir status` warns. Make its program close or reuse connections.
 */
const MAX_PER_CLIENT = 4_096;
const BACKLOG = 4_096;

const outcomes = new Outcomes();
/** The number of open connections, by the address of their client. */
const connections = new Map<string, number>();
let lastProxy: string | undefined;

/** Reads the agent's settings. If the upstream proxy or its credentials have changed, it clears the earlier failures. */
function readSettings(): ConnectorSettings {
  const settings = JSON.parse(readFileSync(SETTINGS_FILE, 'utf8')) as ConnectorSettings;
  const proxy = JSON.stringify(settings.proxy);
  if (proxy !== lastProxy) outcomes.forget();
  lastProxy = proxy;
  return settings;
}

/** Returns the destination of a connection, or undefined for an unknown client. Throws for an address without a name. */
function findTarget(socket: Socket): Target | undefined {
  const client = { address: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 };
  const server = { address: socket.localAddress ?? '', port: socket.localPort ?? 0 };
  const { proxy, clients } = readSettings();
  if (!clients.includes(client.address)) return undefined;
  // The agent keeps a symbolic link for each synthetic address, whose target is the DNS name.
  const name = readlinkSync(join(NAMES_FOLDER, server.address));
  return {
    name,
    port: server.port,
    proxy,
    onSuccess: () => outcomes.succeed(name, server.port),
    onFailure: (problem) => outcomes.fail({ time: Date.now(), client, server, name, ...problem }),
  };
}

/** Counts a connection while it is open, and returns how many its client has now. */
function countConnection(socket: Socket): number {
  const { remoteAddress: address = '' } = socket;
  const change = (by: number): number => {
    const number = (connections.get(address) ?? 0) + by;
    if (number === 0) connections.delete(address);
    else connections.set(address, number);
    return number;
  };
  socket.once('close', () => change(-1));
  return change(1);
}

function serve(socket: Socket): void {
  const target = findTarget(socket);
  if (target === undefined) return reset(socket);
  if (countConnection(socket) <= MAX_PER_CLIENT)
    return (target.port === HTTP_PORT ? servePlainHttp : tunnel)(socket, target);
  const reason = `a container can have ${MAX_PER_CLIENT} connections through the upstream proxy`;
  target.onFailure({ cause: 'site', reason });
  reset(socket);
}

const options = { allowHalfOpen: true, pauseOnConnect: true, noDelay: true };
const listener = createServer({ ...options, keepAlive: true, keepAliveInitialDelay: 60_000 }, (socket) => {
  socket.on('error', () => socket.destroy());
  try {
    serve(socket);
  } catch {
    reset(socket);
  }
}).listen({ fd: INHERITED.listener }, BACKLOG);
// A later error means that one connection was not accepted, for example for lack of descriptors.
listener.once('listening', () => listener.on('error', () => {}));

const socketPath = controlSocket(process.pid);
rmSync(socketPath, { force: true });
// Each connection of the agent gets the failures since its last one.
createServer((agent) => {
  readSettings();
  agent.on('error', () => agent.destroy()).end(JSON.stringify(outcomes.take()));
}).listen(socketPath);

process.once('SIGTERM', () => {
  rmSync(socketPath, { force: true });
  listener.close(() => process.exit(0));
});
