/**
 * Opens links to the hosts of one other cluster. Its hosts may be unable to dial, as behind NAT. So two hosts of this
 * cluster dial each of them, and a host that has no link dials any.
 */
import { createHash } from 'node:crypto';
import { monotonicClock } from '../../base/core/index.ts';
import type { Feed } from './feed.ts';
import type { DialFailure, Link } from './link.ts';
import type { HostRecord } from './records.ts';

const DIALERS = 2;
/** Addresses in each second, while there is no link. */
const ATTEMPTS = 3;
/** A host that has failed is dialled again each second for `QUICK_MS`, and then after each `SLOW_MS`. */
const [QUICK_MS, SLOW_MS] = [30_000, 5_000];

export interface DialerOptions {
  /** Name of this host. */
  node: string;
  /** Returns the hosts of this cluster whose agents run, with this one. */
  ownHosts(): readonly string[];
  /** Whether an address leads to a host of this cluster, although the other cluster has it too. */
  isOwnAddress(address: string): boolean;
  /** Returns the addresses that the other cluster had at the last `connect`. */
  addresses(): readonly string[];
  hosts: ReadonlyMap<string, HostRecord>;
  feed: Pick<Feed, 'hasLinks' | 'linked' | 'add'>;
  dial(address: string): Promise<Link | DialFailure>;
}

interface Attempts {
  isRunning: boolean;
  lastAt: number;
  failure?: { reason: DialFailure; since: number } | undefined;
}

/** Returns the hosts that dial a host of the other cluster. Few change when a host comes or goes. */
export function chooseDialers(target: string, ownHosts: readonly string[]): string[] {
  const ranked = ownHosts.map((host) => ({
    host,
    rank: createHash('sha256').update(`${host} ${target}`).digest().readUInt32BE(),
  }));
  return ranked
    .toSorted((a, b) => a.rank - b.rank)
    .slice(0, DIALERS)
    .map(({ host }) => host);
}

export class Dialer {
  /** Whether this host has ever opened a link to that cluster. */
  hasSucceeded = false;
  readonly #options: DialerOptions;
  /** By address. */
  readonly #attempts = new Map<string, Attempts>();
  /** The names of the hosts that this one dials, and the names of all hosts for which they were chosen. */
  #assigned = { among: '', names: new Set<string>() };

  constructor(options: DialerOptions) {
    this.#options = options;
  }

  /** Returns why the last attempts have failed, by address. */
  failures(): Map<string, DialFailure> {
    return new Map(
      [...this.#attempts].flatMap(([address, { failure }]) =>
        failure === undefined ? [] : [[address, failure.reason] as const],
      ),
    );
  }

  /** Call it each second. */
  run(): void {
    const { feed, hosts } = this.#options;
    const known = hosts.size > 0 && feed.hasLinks ? [] : this.#options.addresses();
    const all = new Set([...Array.from(hosts.values(), ({ address }) => address), ...known]);
    for (const address of this.#attempts.keys()) if (!all.has(address)) this.#attempts.delete(address);
    const usable = [...all].filter((address) => !this.#options.isOwnAddress(address));
    const lastAt = (address: string): number => this.#attempts.get(address)?.lastAt ?? -1;
    const any = feed.hasLinks ? [] : usable.toSorted((a, b) => lastAt(a) - lastAt(b)).slice(0, ATTEMPTS);
    for (const address of [...any, ...this.#due()]) void this.#dial(address);
  }

  /** Returns the addresses of the assigned hosts that have no link. */
  #due(): string[] {
    const { feed, hosts } = this.#options;
    const [linked, assigned, now] = [feed.linked(), this.#assign(), monotonicClock.now()];
    return [...hosts].flatMap(([name, { address }]) => {
      if (linked.has(name)) this.#attempts.delete(address);
      const { lastAt = 0, failure } = this.#attempts.get(address) ?? {};
      const isWaiting = failure !== undefined && now > failure.since + QUICK_MS && now < lastAt + SLOW_MS;
      return linked.has(name) || !assigned.has(name) || isWaiting || this.#options.isOwnAddress(address)
        ? []
        : address;
    });
  }

  #assign(): ReadonlySet<string> {
    const { node, hosts } = this.#options;
    const own = this.#options.ownHosts();
    const among = JSON.stringify([own, ...hosts.keys()]);
    if (among !== this.#assigned.among)
      this.#assigned = {
        among,
        names: new Set([...hosts.keys()].filter((name) => chooseDialers(name, own).includes(node))),
      };
    return this.#assigned.names;
  }

  async #dial(address: string): Promise<void> {
    const attempts = this.#attempts.get(address) ?? { isRunning: false, lastAt: 0 };
    if (attempts.isRunning) return;
    this.#attempts.set(address, Object.assign(attempts, { isRunning: true, lastAt: monotonicClock.now() }));
    const result = await this.#options.dial(address);
    attempts.isRunning = false;
    attempts.failure =
      typeof result === 'string'
        ? { reason: result, since: attempts.failure?.since ?? attempts.lastAt }
        : undefined;
    if (typeof result === 'string') return;
    this.hasSucceeded = true;
    this.#options.feed.add(result);
  }
}
