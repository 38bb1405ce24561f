/**
 * Chooses which resolved addresses stop being allowed when there is no room for new ones.
 *
 * A rule with a DNS name allows the addresses to which containers have resolved that name. Each is an "entry": one
 * address of a name, for one container (learned-names.ts). The entries of a container are limited, and so is the size
 * of the BPF map that holds all addresses. Evicting an address that a container still uses would cut it off. So this
 * file chooses only addresses without an open connection, whose time to live is over or whose name is in no rule.
 */
import type { LearnedName, LearnedNamesOptions } from './learned-name.ts';

/**
 * The number of addresses that are evicted together, because each removal takes time in proportion to all addresses.
 */
const BATCH = 512;
/**
 * The pause after a search that has found fewer than `BATCH` addresses. Otherwise each further answer would search
 * again.
 */
const PAUSE_MS = 1000;
/** How long the list of addresses with open connections is used before it is read again. */
const CONNECTIONS_MS = 5000;

interface NameRoomOptions extends Pick<LearnedNamesOptions, 'connected' | 'isInRules' | 'now'> {
  /** Time between the end of an entry's time to live and its `expires`. */
  graceMs: number;
}

export class NameRoom {
  readonly #options: NameRoomOptions;
  /**
   * The end of each entry's time to live, according to the latest answer. The entry itself is not replaced for each
   * answer.
   */
  readonly #validUntil = new WeakMap<LearnedName, number>();
  /** The time at which each pause ends, by container; the key undefined is for searches among all containers. */
  readonly #paused = new Map<string | undefined, number>();
  /** The addresses with connections. They are read in advance, because a DNS answer cannot wait for that. */
  #connected: ReadonlySet<string> = new Set();
  #readAt = -Infinity;

  constructor(options: NameRoomOptions) {
    this.#options = options;
  }

  /** Records that a DNS answer has repeated an address, which extends its time to live until `validUntil`. */
  renew(entry: LearnedName, validUntil: number): void {
    this.#validUntil.set(entry, Math.max(validUntil, this.#endTime(entry)));
  }

  /** Returns the external addresses to which containers have connections. These are never evicted. */
  async readConnections(): Promise<ReadonlySet<string>> {
    this.#readAt = this.#options.now();
    return (this.#connected = await this.#options.connected());
  }

  /** Reads the connections in the background, unless that was done recently. */
  watchConnections(): void {
    // A failure is ignored here, because the periodic collection reports it.
    if (this.#options.now() - this.#readAt > CONNECTIONS_MS) this.readConnections().catch(() => {});
  }

  /**
   * Returns at least `count` entries to evict, of one container or of all, if there are that many. First come those of
   * names in no rule, then those whose time to live is over. Names with many addresses lose their oldest first, so that
   * other names keep their only one.
   */
  choose(entries: Iterable<LearnedName>, count: number, container?: string): LearnedName[] {
    const now = this.#options.now();
    for (const [key, end] of this.#paused) if (end <= now) this.#paused.delete(key);
    if (this.#paused.has(container)) return [];
    const candidates = [...entries].filter(
      (entry) => container === undefined || entry.container === container,
    );
    const weights = this.#weighNames(candidates);
    const weightOf = ({ name }: LearnedName): number => weights.get(name) ?? 0;
    const evictable = candidates
      .filter((entry) => weightOf(entry) === Number.MAX_VALUE || this.#endTime(entry) < now)
      .filter(({ address }) => !this.#connected.has(address))
      .sort((a, b) => weightOf(b) - weightOf(a) || this.#endTime(a) - this.#endTime(b));
    if (evictable.length < BATCH) this.#paused.set(container, now + PAUSE_MS);
    return evictable.slice(0, Math.max(count, BATCH));
  }

  /**
   * Returns the number of entries of each name. Names in no rule get `Number.MAX_VALUE`, so that they are evicted
   * first.
   */
  #weighNames(entries: readonly LearnedName[]): Map<string, number> {
    const weights = new Map<string, number>();
    for (const { name } of entries) weights.set(name, (weights.get(name) ?? 0) + 1);
    for (const name of weights.keys())
      if (!this.#options.isInRules(name)) weights.set(name, Number.MAX_VALUE);
    return weights;
  }

  #endTime(entry: LearnedName): number {
    return this.#validUntil.get(entry) ?? entry.expires - this.#options.graceMs;
  }
}
