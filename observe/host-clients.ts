/**
 * Remembers the outside clients that a port of the host has answered, so that a rule can be suggested for it. The host
 * firewall reports them while it is in audit mode, and `weir policy suggest --firewall` reads them.
 */
import { cidrContains, Listeners, parseCidr } from '../base/core/index.ts';

export interface HostClient {
  address: string;
  /** The IANA protocol number. */
  protocol: number;
  /** The host's port; for ICMP the type of the request, and 0 for other protocols. */
  port: number;
  lastSeen: number;
}

/** For each port, this many of the newest clients are kept from each private range, and as many from the internet. */
export const CLIENTS_PER_RANGE = 256;
/**
 * @limit flows | client addresses that weir remembers for the host's own ports, from which
 * `weir policy suggest --firewall` makes rules | weir forgets clients of the port that has been idle the longest: all
 * those from the internet, or all from one private range.
 */
const CAPACITY = 10_000;
const PRIVATE_RANGES = [
  '10.0.0.0/8',
  '100.64.0.0/10',
  '169.254.0.0/16',
  '172.16.0.0/12',
  '192.168.0.0/16',
  'fc00::/7',
  'fe80::/10',
].map((text) => parseCidr(text));

/** Whether an address begins like one in a private range. Unlike `privateRangeAround`, it is fast enough for each packet. */
export function mayBePrivate(address: string): boolean {
  return /^(10\.|100\.|169\.254\.|172\.|192\.168\.|f[cde])/.test(address);
}

/** Returns the private range that contains an address; undefined for a public address. */
export function privateRangeAround(address: string): string | undefined {
  const client = parseCidr(address);
  return PRIVATE_RANGES.find((range) => cidrContains(range, client))?.text;
}

/**
 * Keeps clients in groups, by port and by private range or internet. So a flood from the internet to one port displaces
 * neither the clients of other ports nor those from private ranges.
 */
export class HostClients {
  /** Called when a client was recorded or has expired. */
  readonly onChange = new Listeners();
  /**
   * The newest `lastSeen` among the clients that `#evict` has removed, or 0. Clients up to that time may be missing.
   */
  evictedUntil = 0;
  /** The clients by port and range, then by address. Both levels have the oldest first. */
  readonly #groups = new Map<string, Map<string, HostClient>>();
  #size = 0;

  add(client: HostClient): void {
    const key = `${client.protocol} ${client.port} ${privateRangeAround(client.address)}`;
    const group = this.#groups.get(key) ?? new Map<string, HostClient>();
    this.#size -= group.size;
    group.delete(client.address);
    group.set(client.address, client);
    if (group.size > CLIENTS_PER_RANGE) group.delete(group.keys().next().value!);
    this.#size += group.size;
    this.#groups.delete(key);
    this.#groups.set(key, group);
    this.onChange.emit();
    if (this.#size > CAPACITY) this.#evict();
  }

  /** Returns the clients seen since a time, the oldest first. */
  since(time: number): HostClient[] {
    return [...this.#groups.values()]
      .flatMap((group) => [...group.values()].filter(({ lastSeen }) => lastSeen >= time))
      .toSorted((a, b) => a.lastSeen - b.lastSeen);
  }

  /** Forgets the clients before a time. */
  expire(before: number): void {
    for (const [key, group] of this.#groups) {
      for (const { address, lastSeen } of group.values()) {
        if (lastSeen >= before) continue;
        group.delete(address);
        this.#size--;
        this.onChange.emit();
      }
      if (group.size === 0) this.#groups.delete(key);
    }
  }

  /** Removes the whole group that has been idle the longest. */
  #evict(): void {
    const [key, group] = this.#groups.entries().next().value!;
    this.evictedUntil = Math.max(this.evictedUntil, ...[...group.values()].map(({ lastSeen }) => lastSeen));
    this.#groups.delete(key);
    this.#size -= group.size;
  }
}
