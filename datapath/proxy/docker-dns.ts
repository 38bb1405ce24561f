/**
 * The agent's sockets in the network namespaces of containers. While they are open, programs for sockets send there what
 * the container sends to Docker's DNS server (bpf/lib/dns/docker-dns.h).
 */
import { closeSync, existsSync } from 'node:fs';
import { createSocket } from 'node:dgram';
import type { Socket as Datagrams } from 'node:dgram';
import { createServer, Socket } from 'node:net';
import type { Server } from 'node:net';
import type { DatapathObject, Maps } from '../../bpf/index.ts';
import {
  attachClsact,
  detachClsact,
  endConnections,
  inNetworkNamespace,
  openBound,
  openServer,
  startConnecting,
} from '../../kernel/index.ts';

export const DOCKER_DNS = '127.0.0.11';
const DOCKER_PORT = 53;
const AGENT = { address: '127.0.0.12', port: 253 } as const;
const LOCAL = '127.0.0.1';
/** Index of the loopback device in every network namespace. */
const LOOPBACK = 1;

/** The map by which the programs recognize the agent's sockets. */
type Known = Maps['agentSocket'];

/** Receive the queries of a container. */
export interface DockerDnsSockets {
  datagrams: Datagrams;
  server: Server;
}

/**
 * Opens the sockets in a container. `sandbox` is the path of its network namespace. Programs that keep a connection to
 * Docker's DNS server, such as nginx, have to connect again. Throws KernelError.
 */
export function replaceDockerDns(sandbox: string, known: Known): DockerDnsSockets {
  const open = (transport: 'TCP' | 'UDP'): number =>
    inNetworkNamespace(sandbox, () => openServer(AGENT.address, AGENT.port, transport));
  return orClose(open('TCP'), (listener) =>
    orClose(open('UDP'), (fd) => {
      known.set(fd, 0);
      inNetworkNamespace(sandbox, () => endConnections(DOCKER_DNS));
      const server = createServer({ allowHalfOpen: true, noDelay: true }).listen({ fd: listener });
      return { datagrams: datagramsOf(fd), server };
    }),
  );
}

/**
 * Drops all packets of a container to Docker's DNS server, except those of the agent, until `admitToDockerDns` is called.
 * Throws KernelError.
 */
export function protectDockerDns(sandbox: string, object: Pick<DatapathObject, 'program'>): void {
  inNetworkNamespace(sandbox, () => {
    attachClsact(object.program('to_docker_dns'), LOOPBACK, 'egress');
    attachClsact(object.program('from_docker_dns'), LOOPBACK, 'ingress');
  });
}

/** Does nothing if the packets are not dropped, or if the container has ended. Throws KernelError. */
export function admitToDockerDns(sandbox: string): void {
  try {
    inNetworkNamespace(sandbox, () => {
      for (const direction of ['ingress', 'egress'] as const) detachClsact(LOOPBACK, direction);
    });
  } catch (error) {
    if (existsSync(sandbox)) throw error;
  }
}

/** Opens a socket for queries to Docker's DNS server in a container. Throws KernelError. */
export function openDockerDatagrams(sandbox: string, known: Known): Datagrams {
  const { fd } = inNetworkNamespace(sandbox, () => openBound(LOCAL, 'UDP'));
  return orClose(fd, () => {
    known.set(fd, 0);
    return datagramsOf(fd);
  });
}

/** Connects to Docker's DNS server in a container. Throws KernelError. */
export function connectToDockerDns(sandbox: string, known: Known): Socket {
  const { fd } = inNetworkNamespace(sandbox, () => openBound(LOCAL));
  return orClose(fd, () => {
    known.set(fd, 0);
    startConnecting(fd, DOCKER_DNS, DOCKER_PORT);
    return new Socket({ fd, readable: true, writable: true });
  });
}

/** Returns the result of `use`. If it throws, closes the descriptor. */
function orClose<T>(fd: number, use: (fd: number) => T): T {
  try {
    return use(fd);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

function datagramsOf(fd: number): Datagrams {
  return createSocket('udp4')
    .on('error', () => {})
    .bind({ fd });
}
