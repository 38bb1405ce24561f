/**
 * Lets the agent see the queries that containers send to Docker's DNS server, 127.0.0.11. Rules on DNS names need that,
 * but the server is inside each container's network namespace, so these queries never pass the datapath.
 *
 * This file attaches tc filters to the container's loopback device, and opens the agent's sockets in its namespace.
 * While these sockets are open, the filters pass the queries to them. Otherwise Docker's server answers, and the
 * filters copy its answers for the agent (bpf/lib/dns/resolver.h).
 */
import { closeSync, statSync } from 'node:fs';
import { createSocket } from 'node:dgram';
import type { Socket as Datagrams } from 'node:dgram';
import { createServer, Socket } from 'node:net';
import type { Server } from 'node:net';
import { loadResolver, type Maps } from '../../../bpf/index.ts';
import {
  attachClsactWithClass,
  type BpfObject,
  closedFirst,
  detachClsact,
  inNetworkNamespace,
  openBound,
  openServer,
  startConnecting,
} from '../../../base/kernel/index.ts';
import { takeUnanswered, type UnansweredQuery } from './unanswered.ts';

export const DOCKER_DNS = '127.0.0.11';
const DOCKER_PORT = 53;
/** The port of the agent's sockets on Docker's DNS address, to which the filters pass the queries. */
const AGENT_PORT = 253;
const LOCAL = '127.0.0.1';
/** Index of the loopback device in every network namespace. */
const LOOPBACK = 1;

/** Which of a container's queries are meant: none, those over TCP, or all. */
export type QueryShare = 'none' | 'tcp' | 'all';

/** In all methods, `sandbox` is the path of a container's network namespace. They throw KernelError. */
export class DockerResolvers {
  readonly #maps: Maps;
  readonly #programPins: string | undefined;
  #loaded: BpfObject | undefined;

  /** `programPins` is a folder in the bpffs that keeps the programs for the next process. */
  constructor(maps: Maps, programPins?: string) {
    this.#programPins = programPins;
    this.#maps = maps;
  }

  /** Loads the programs on first use, because a host without Docker does not need them. */
  get #object(): BpfObject {
    return (this.#loaded ??= loadResolver(this.#maps, this.#programPins));
  }

  /**
   * Attaches or replaces the filters, which outlast this process. Queries that are `guarded` never reach Docker's server: they
   * wait while the agent has no socket for them. `lists` guards all queries, but only while domains are blocked.
   */
  attach(
    sandbox: string,
    { endpointId, guarded }: { endpointId: number; guarded: QueryShare | 'lists' },
  ): void {
    const egress = this.#object.program('resolver_egress');
    const ingress = this.#object.program(`guard_${guarded}`);
    inNetworkNamespace(sandbox, () => attachClsactWithClass({ egress, ingress }, LOOPBACK, endpointId));
  }

  /** Opens the socket that gets the container's UDP queries in place of Docker's server. */
  takeDatagrams(sandbox: string): Datagrams {
    return this.#open(sandbox, () => openServer(DOCKER_DNS, AGENT_PORT, 'UDP'), wrapDatagrams);
  }

  /** Removes and returns the UDP queries that have waited for the socket of `takeDatagrams`. */
  takeUnanswered(endpointId: number): UnansweredQuery[] {
    return takeUnanswered(this.#maps, endpointId);
  }

  /** Opens the socket that gets the container's TCP connections in place of Docker's server. */
  takeConnections(sandbox: string): Server {
    const listen = (fd: number): Server =>
      createServer({ allowHalfOpen: true, noDelay: true }).listen({ fd });
    return this.#open(sandbox, () => closedFirst(openServer(DOCKER_DNS, AGENT_PORT, 'TCP')), listen);
  }

  /** Opens a socket for queries to Docker's server. */
  openDatagrams(sandbox: string): Datagrams {
    return this.#open(sandbox, () => openBound(LOCAL, 'UDP').fd, wrapDatagrams);
  }

  /** Connects to Docker's server. */
  connect(sandbox: string): Socket {
    const connect = (fd: number): Socket => {
      startConnecting(fd, DOCKER_DNS, DOCKER_PORT);
      return new Socket({ fd, readable: true, writable: true });
    };
    return this.#open(sandbox, () => openBound(LOCAL).fd, connect);
  }

  close(): void {
    this.#loaded?.close();
    this.#loaded = undefined;
  }

  /** Opens a socket that the filters recognize as the agent's, and returns the result of `use`. Closes it if that throws. */
  #open<T>(sandbox: string, open: () => number, use: (fd: number) => T): T {
    const fd = inNetworkNamespace(sandbox, open);
    try {
      const key = Buffer.alloc(4);
      key.writeInt32LE(fd);
      this.#object.map('weir_own_socket').update(key, Buffer.alloc(4));
      return use(fd);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
  }
}

/** Detaches the filters. Does nothing if there are none, or if the container has ended. */
export function detachResolver(sandbox: string): void {
  try {
    inNetworkNamespace(sandbox, () => {
      for (const direction of ['ingress', 'egress'] as const) detachClsact(LOOPBACK, direction);
    });
  } catch (error) {
    if (isNamespace(sandbox)) throw error;
  }
}

/**
 * Returns whether a path is a mounted namespace. dockerd may leave the file of an ended container, without its
 * mount.
 */
export function isNamespace(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.dev === statSync('/proc/self/ns/net').dev;
}

function wrapDatagrams(fd: number): Datagrams {
  return createSocket('udp4')
    .on('error', () => {})
    .bind({ fd });
}
