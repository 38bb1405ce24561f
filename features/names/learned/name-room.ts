/** Chooses the addresses of DNS names that make room for new ones at a limit. */
import type { LearnedName, LearnedNamesOptions } from './learned-name.ts';

/** Addresses that are removed together, because each removal takes time in proportion to all addresses. */
const BATCH = 512;
/** Time without a further search after one that has found fewer. */
const PAUSE_MS = 1000;
const CONNECTIONS_MS = 5000;

interface NameRoomOptions extends Pick<LearnedNamesOptions, 'connected' | 'isInRules' | 'now'> {
  /** Time between the end of an entry's time to live and its `expires`. */
  graceMs: number;
}

export class NameRoom {
  readonly #options: NameRoomOptions;
  /** The end of the time to live by the last answer. An entry itself is not replaced for each answer. */
  readonly #validUntil = new WeakMap<LearnedName, number>();
  /** The ends of the pauses, by container. */
  readonly #paused = new Map<string | undefined, number>();
  /** Read in advance, because an answer cannot wait for it. */
  #connected: ReadonlySet<string> = new Set();
  #readAt = -Infinity;

  constructor(options: NameRoomOptions) {
    this.#options = options;
  }

  /** Records that an answer has repeated an address. */
  renew(entry: LearnedName, validUntil: number): void {
    this.#validUntil.set(entry, Math.max(validUntil, this.#endTime(entry)));
  }

  /** Returns the external addresses to which containers have connections. They make no room. */
  async readConnections(): Promise<ReadonlySet<string>> {
    this.#readAt = this.#options.now();
    return (this.#connected = await this.#options.connected());
  }

  /** Reads the connections in the background, unless that was done recently. */
  watchConnections(): void {
    // the periodic collection reports an error
    if (this.#options.now() - this.#readAt > CONNECTIONS_MS) this.readConnections().catch(() => {});
  }

  /**
   * Returns at least `count` entries of a container, or of all, if that many can be removed: first those of names in no
   * rule, then expired ones. Names with many addresses lose their oldest, so that others keep their only one.
   */
  choose(entries: Iterable<LearnedName>, count: number, container?: string): LearnedName[] {
    const now = this.#options.now();
    for (const [key, end] of this.#paused) if (end <= now) this.#paused.delete(key);
    if (this.#paused.has(container)) return [];
    const own = [...entries].filter((entry) => container === undefined || entry.container === container);
    const weights = this.#weighNames(own);
    const weightOf = ({ name }: LearnedName): number => weights.get(name) ?? 0;
    const found = own
      .filter((entry) => weightOf(entry) === Number.MAX_VALUE || this.#endTime(entry) < now)
      .filter(({ address }) => !this.#connected.has(address))
      .sort((a, b) => weightOf(b) - weightOf(a) || this.#endTime(a) - this.#endTime(b));
    if (found.length < BATCH) this.#paused.set(container, now + PAUSE_MS);
    return found.slice(0, Math.max(count, BATCH));
  }

  /** Returns the number of entries for each name; the largest number for names in no rule. */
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
