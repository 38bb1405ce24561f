/** Chooses the resolved names that get a certificate. A container can resolve any number of names under a wildcard. */
import { selectsName } from '../../../policy/index.ts';

/**
 * @limit L7 | intercepted names, each with its certificate, for one wildcard | A further name replaces one that was
 * idle for a minute; otherwise its handshakes are refused.
 */
export const MAX_NAMES = 256;
/** A name makes room for another only after this time without use. That also limits the rate of signing. */
export const IDLE_MS = 60_000;

export class OpenedNames {
  readonly #now: () => number;
  /** For each pattern, when its names were used last, the oldest first. */
  readonly #patterns = new Map<string, Map<string, number>>();
  /** When each pattern had no room for a name last. */
  readonly #refusedAt = new Map<string, number>();
  #isOpened: (name: string) => boolean = () => false;

  constructor(now: () => number) {
    this.#now = now;
  }

  get all(): string[] {
    return [...new Set([...this.#patterns.values()].flatMap((names) => [...names.keys()]))].toSorted();
  }

  /** The patterns that have recently had no room for a name. */
  get full(): string[] {
    const since = this.#now() - IDLE_MS;
    return [...this.#refusedAt].flatMap(([pattern, time]) => (time > since ? pattern : []));
  }

  /** Takes the patterns in force. `resolved` are all names with addresses, the latest first. */
  follow(
    patterns: ReadonlySet<string>,
    resolved: ReadonlySet<string>,
    isOpened: (name: string) => boolean,
  ): void {
    this.#isOpened = isOpened;
    for (const map of [this.#patterns, this.#refusedAt])
      for (const pattern of map.keys()) if (!patterns.has(pattern)) map.delete(pattern);
    for (const pattern of patterns) {
      const known = this.#patterns.get(pattern) ?? new Map<string, number>();
      const kept = [...known].filter(([name]) => resolved.has(name) && isOpened(name));
      const others = (pattern.includes('*') ? [...resolved] : [pattern])
        .filter(
          (name) => selectsName(pattern, name) && resolved.has(name) && !known.has(name) && isOpened(name),
        )
        .slice(0, MAX_NAMES - kept.length)
        .map((name): [string, number] => [name, this.#now()]);
      this.#patterns.set(pattern, new Map([...kept, ...others.toReversed()]));
    }
  }

  /** Records that a name was resolved or requested. Returns whether it is one of `all` afterwards. */
  use(name: string): boolean {
    let isKept = false;
    for (const [pattern, names] of this.#patterns) {
      if (!names.delete(name) && !(selectsName(pattern, name) && this.#admits(pattern, names, name)))
        continue;
      names.set(name, this.#now());
      isKept = true;
    }
    return isKept;
  }

  #admits(pattern: string, names: Map<string, number>, name: string): boolean {
    if (!this.#isOpened(name)) return false;
    const [oldest] = names;
    if (oldest === undefined || names.size < MAX_NAMES) return true;
    if (this.#now() - oldest[1] >= IDLE_MS) return names.delete(oldest[0]);
    this.#refusedAt.set(pattern, this.#now());
    return false;
  }
}
