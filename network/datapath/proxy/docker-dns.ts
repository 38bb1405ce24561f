/**
 * Lets weir's resolver see the queries that containers send to Docker's DNS server, 127.0.0.11. Rules on DNS names need
 * that, but the server is inside each container's network namespace, so these queries never pass the datapath.
 *
 * This file attaches tc filters to the container's loopback device, and opens the resolver's sockets in its namespace.
 * While these sockets are open, the filters pass the queries to them. Otherwise Docker's server answers, and the
 * filters copy its answers for the agent (bpf/lib/dns/resolver.h).
 */
import { statSync } from 'node:fs';
import { loadResolver, type Maps, openSiblingMaps, type SiblingMaps } from '../../../bpf/index.ts';
import {
  attachClsactWithClass,
  type BpfMap,
  type BpfObject,
  detachClsact,
  inNetworkNamespace,
  listening,
  openServer,
} from '../../../base/kernel/index.ts';
import { DOCKER_DNS, openOwn } from './docker-sockets.ts';
import { takeUnanswered, type UnansweredQuery } from './unanswered.ts';

/** The port of the resolver's sockets on Docker's DNS address, to which the filters pass the queries. */
const RESOLVER_PORT = 253;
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
   * wait while the resolver has no socket for them. `lists` guards all queries, but only while domains are blocked.
   */
  attach(
    sandbox: string,
    { endpointId, guarded }: { endpointId: number; guarded: QueryShare | 'lists' },
  ): void {
    const egress = this.#object.program('resolver_egress');
    const ingress = this.#object.program(`guard_${guarded}`);
    inNetworkNamespace(sandbox, () => attachClsactWithClass({ egress, ingress }, LOOPBACK, endpointId));
  }

  /** The map that marks the resolver's sockets. */
  get ownSockets(): BpfMap {
    return this.#object.map('weir_own_socket');
  }

  /** The maps with the names for which the filters leave a query to Docker's server. */
  get siblings(): SiblingMaps {
    return openSiblingMaps(this.#object);
  }

  /** Opens the socket that gets the container's queries in place of Docker's server, and returns its descriptor. */
  take(sandbox: string, transport: 'TCP' | 'UDP'): number {
    return openOwn(this.ownSockets, sandbox, () => {
      const fd = openServer(DOCKER_DNS, RESOLVER_PORT, transport);
      return transport === 'TCP' ? listening(fd) : fd;
    });
  }

  /** Removes and returns the UDP queries that have waited for the socket of `take`. */
  takeUnanswered(endpointId: number): UnansweredQuery[] {
    return takeUnanswered(this.#maps, endpointId);
  }

  close(): void {
    this.#loaded?.close();
    this.#loaded = undefined;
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
