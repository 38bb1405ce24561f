/**
 * Decides which hosts of one other cluster of the mesh this host connects to, and retries failed attempts. Such a
 * connection is a "link": TLS between two weir agents (link.ts), over which they tell each other their hosts and
 * containers. To "dial" is to open a link. Without any link, this host does not learn of that cluster's containers.
 *
 * The hosts of the other cluster may be unable to connect to this one, for example if this cluster is behind NAT. So
 * two hosts of this cluster dial each of them. In addition, a host of this cluster that has no link at all dials the
 * other cluster's hosts in turn, until one answers.
 */
import { createHash } from 'node:crypto';
import { monotonicClock } from '../../base/core/index.ts';
import { Rotation, type Link } from '../../cluster/index.ts';
import type { Feed } from './feed.ts';
import type { DialFailure } from './link.ts';
import type { HostRecord } from './records.ts';

/** The number of hosts of this cluster that dial each host of the other one. */
const DIALERS = 2;
/** The number of addresses that are dialled each second while there is no link at all. */
const ATTEMPTS = 3;
/** The maximum number of hosts without a link that one run considers. */
const MAX_MISSING_PER_RUN = 64;
/** The maximum number of hosts that one run dials although they have been failing for longer than `QUICK_MS`. */
const MAX_SLOW_RETRIES = 4;
/** A host that has failed is dialled again each second for `QUICK_MS`, and then after each `SLOW_MS`. */
const [QUICK_MS, SLOW_MS] = [30_000, 5_000];

export interface DialerOptions {
  /** Name of this host. */
  node: string;
  /** Returns the hosts of this cluster whose agents run, with this one. */
  ownHosts(): readonly string[];
  /**
   * Whether an address belongs to a host of this cluster. Two sites can use the same private addresses, so the other
   * cluster may announce such an address. It is not dialled.
   */
  isOwnAddress(address: string): boolean;
  /** Returns the addresses that the other cluster had at the last `connect`. */
  addresses(): readonly string[];
  /** The hosts of the other cluster, by name. */
  hosts: ReadonlyMap<string, HostRecord>;
  feed: Pick<Feed, 'hasLinks' | 'linked' | 'add'>;
  dial(address: string): Promise<Link | DialFailure>;
}

interface Attempts {
  isRunning: boolean;
  lastAt: number;
  failure?: { reason: DialFailure; since: number } | undefined;
}

/**
 * Returns the hosts that dial a host of the other cluster. They are chosen by rendezvous hashing, so few assignments
 * change when a host comes or goes.
 */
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
  /** The connection attempts, by address. */
  readonly #attempts = new Map<string, Attempts>();
  /**
   * Caches the names of the hosts that this one dials. `among` lists the hosts of this cluster for which that was
   * computed.
   */
  #assigned: { among: string; names: string[] } | undefined;
  /**
   * Caches all addresses, and those of assigned hosts without a link. `linked` and `given` are the inputs that they
   * were computed from.
   */
  #targets: { linked: unknown; given: string; all: string[]; missing: string[] } | undefined;
  readonly #turns = { all: new Rotation(), missing: new Rotation() };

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

  /** Discards the cached assignment of hosts. Call it after the hosts of the other cluster have changed. */
  noteHosts(): void {
    this.#assigned = undefined;
  }

  /** Dials the addresses that are due. Call it each second. */
  run(): void {
    const { all, missing } = this.#findTargets();
    const isUsable = (address: string): boolean => !this.#options.isOwnAddress(address);
    const any = this.#options.feed.hasLinks ? [] : this.#turns.all.take(all, ATTEMPTS);
    for (const address of [...any, ...this.#dueAddresses(missing)].filter(isUsable)) void this.#dial(address);
  }

  /** Returns the addresses of `missing` to dial in this run. It continues in the list where the last run has ended. */
  #dueAddresses(missing: readonly string[]): string[] {
    const [due, now]: [string[], number] = [[], monotonicClock.now()];
    for (
      let seen = 0, retries = 0;
      seen < Math.min(missing.length, MAX_MISSING_PER_RUN) && retries < MAX_SLOW_RETRIES;
      seen++
    ) {
      const [address = ''] = this.#turns.missing.take(missing, 1);
      const { lastAt = 0, failure } = this.#attempts.get(address) ?? {};
      const isSlow = failure !== undefined && now > failure.since + QUICK_MS;
      if (isSlow && now < lastAt + SLOW_MS) continue;
      due.push(address);
      retries += Number(isSlow);
    }
    return due;
  }

  /**
   * Returns `all` addresses of the other cluster, and in `missing` those that this host must dial and has no link with.
   */
  #findTargets(): { all: string[]; missing: string[] } {
    const { feed, hosts } = this.#options;
    // The addresses from `weir mesh connect` are needed only while there is no link, or no host is known.
    const known = hosts.size > 0 && feed.hasLinks ? [] : this.#options.addresses();
    const [assigned, linked, given] = [this.#assign(), feed.linked(), known.join()];
    if (this.#targets?.linked === linked && this.#targets.given === given) return this.#targets;
    const all = new Set([...Array.from(hosts.values(), ({ address }) => address), ...known]);
    for (const address of this.#attempts.keys()) if (!all.has(address)) this.#attempts.delete(address);
    for (const [name, { address }] of hosts) if (linked.has(name)) this.#attempts.delete(address);
    const missing = assigned.flatMap((name) => (linked.has(name) ? [] : (hosts.get(name)?.address ?? [])));
    this.#targets = { linked, given, all: [...all], missing };
    return this.#targets;
  }

  /** Returns the names of the other cluster's hosts that this host has to dial. */
  #assign(): readonly string[] {
    const { node, hosts } = this.#options;
    const own = this.#options.ownHosts();
    if (own.join() !== this.#assigned?.among) {
      const names = [...hosts.keys()].filter((name) => chooseDialers(name, own).includes(node));
      [this.#assigned, this.#targets] = [{ among: own.join(), names }, undefined];
    }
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
