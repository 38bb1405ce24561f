/**
 * Keeps in memory the ports that containers publish with `docker run -p`, for published-ports.ts. They are indexed by
 * endpoint and by port of the host, so that finding a container's ports or a conflict takes constant time.
 */
import { ipFamily } from '../../../base/core/index.ts';
import type { HostPort } from '../../../base/kernel/index.ts';

/** A port of the host that is forwarded to an endpoint. */
export interface PublishedPort {
  /** A small number that does not change while the port is published. */
  id: number;
  protocol: 'tcp' | 'udp';
  /** 0.0.0.0 and :: stand for all addresses of the family. */
  hostAddress: string;
  hostPort: number;
  /** Address of the container. */
  address: string;
  port: number;
  /** Whether the container's runtime has bound the port of the host. */
  isHeld?: true;
  /**
   * Set if processes of the host had already bound this port, but only on these loopback addresses. They keep it there,
   * and the port is published on all other addresses. The agent binds no socket to reserve such a port.
   */
  except?: string[];
}

/** A container's published port with its endpoint. */
export interface EndpointPort extends PublishedPort {
  /** Docker's endpoint id. */
  key: string;
}

/** A published port, and the socket that keeps other processes from binding it. */
export interface Entry extends EndpointPort {
  held: Disposable | undefined;
}

/** Addresses that stand for all addresses of a family. */
export const ANY = { 4: '0.0.0.0', 6: '::' } as const;
const WILDCARDS = new Set<string>(Object.values(ANY));

export function isWildcard(address: string): boolean {
  return WILDCARDS.has(address);
}

/** Whether the port is open on the container's own address. It takes no port of the host. */
export function isOnOwnAddress({
  hostAddress,
  address,
}: Pick<PublishedPort, 'hostAddress' | 'address'>): boolean {
  return hostAddress === address;
}

export class PortTable {
  readonly #entries = new Set<Entry>();
  readonly #byEndpoint = new Map<string, Set<Entry>>();
  /** The entries by protocol and host port, one for each host address. */
  readonly #byPort = new Map<string, Set<Entry>>();
  readonly #ids = new Set<number>();
  /** Where the search for a free id starts. All smaller ids are in use. */
  #lowestId = 1;

  get size(): number {
    return this.#entries.size;
  }

  /** Returns all entries in the order in which they were added. */
  all(): Entry[] {
    return [...this.#entries];
  }

  /** Returns the ports of an endpoint. `key` is Docker's id for it. */
  of(key: string): Entry[] {
    return [...(this.#byEndpoint.get(key) ?? [])];
  }

  /**
   * Returns an entry that conflicts with the port: it has the same address, or one of the two is the wildcard of their
   * family.
   */
  findOverlap(port: HostPort): Entry | undefined {
    const { address } = port;
    return this.#entriesOnPort(port).find((entry) => {
      const { hostAddress } = entry;
      if (hostAddress === address) return true;
      if (isOnOwnAddress(entry)) return false;
      const isAny = isWildcard(hostAddress) || isWildcard(address);
      return isAny && ipFamily(hostAddress) === ipFamily(address);
    });
  }

  /** Returns the smallest unused id. */
  freeId(): number {
    while (this.#ids.has(this.#lowestId)) this.#lowestId++;
    return this.#lowestId;
  }

  add(entry: Entry): void {
    this.#entries.add(entry);
    this.#ids.add(entry.id);
    addTo(this.#byEndpoint, entry.key, entry);
    addTo(this.#byPort, portKey(entry.protocol, entry.hostPort), entry);
  }

  remove(entry: Entry): void {
    this.#entries.delete(entry);
    this.#ids.delete(entry.id);
    this.#lowestId = Math.min(this.#lowestId, entry.id);
    removeFrom(this.#byEndpoint, entry.key, entry);
    removeFrom(this.#byPort, portKey(entry.protocol, entry.hostPort), entry);
  }

  #entriesOnPort({ protocol, port }: HostPort): Entry[] {
    return [...(this.#byPort.get(portKey(protocol, port)) ?? [])];
  }
}

function portKey(protocol: string, port: number): string {
  return `${port}/${protocol}`;
}

function addTo(index: Map<string, Set<Entry>>, key: string, entry: Entry): void {
  const entries = index.get(key);
  if (entries === undefined) index.set(key, new Set([entry]));
  else entries.add(entry);
}

function removeFrom(index: Map<string, Set<Entry>>, key: string, entry: Entry): void {
  const entries = index.get(key);
  entries?.delete(entry);
  if (entries?.size === 0) index.delete(key);
}
