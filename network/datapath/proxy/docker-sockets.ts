/** Opens the sockets with which weir's resolver queries Docker's DNS server inside a container, past the filters there. */
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import {
  type BpfMap,
  type Datagrams,
  DatagramSocket,
  inNetworkNamespace,
  openBound,
  startConnecting,
} from '../../../base/kernel/index.ts';

export const DOCKER_DNS = '127.0.0.11';
const DOCKER_PORT = 53;
const LOCAL = '127.0.0.1';

/** Opens a socket in the network namespace at `sandbox`, and marks it as the resolver's. Throws KernelError. */
export function openOwn(ownSockets: BpfMap, sandbox: string, open: () => number): number {
  const fd = inNetworkNamespace(sandbox, open);
  try {
    ownSockets.update(Buffer.from(Int32Array.of(fd).buffer), Buffer.alloc(4));
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

/** Opens a UDP socket for queries to Docker's server. Throws KernelError. */
export function openToDocker(ownSockets: BpfMap, sandbox: string): Datagrams {
  return new DatagramSocket(openOwn(ownSockets, sandbox, () => openBound(LOCAL, 'UDP').fd));
}

/** Connects to Docker's server. Throws KernelError. */
export function connectToDocker(ownSockets: BpfMap, sandbox: string): Socket {
  const fd = openOwn(ownSockets, sandbox, () => openBound(LOCAL).fd);
  try {
    startConnecting(fd, DOCKER_DNS, DOCKER_PORT);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  return new Socket({ fd, readable: true, writable: true });
}
