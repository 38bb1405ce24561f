/** The aliases (CNAME) that one container has resolved. Some clients follow an alias with a query of their own. */
import { setLatest } from '../../../base/core/index.ts';
import type { Target } from '../proxy/message.ts';

/** The least time for which an alias is allowed. A client needs a moment for its next query, also if the time to live is 0. */
const SHORTEST_TTL_SECONDS = 5;
const LONGEST_TTL_SECONDS = 86_400;
/** The limits of CNAME targets, and of aliases for each target. The oldest are evicted. */
const MAX_TARGETS = 8192;
const MAX_ALIASES = 16;
const COLLECT_MS = 60_000;

export class Aliases {
  readonly #now: () => number;
  /** The expiry times, by CNAME target and alias. */
  readonly #targets = new Map<string, Map<string, number>>();
  #collectedAt = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Returns the names that are aliases of `target`, according to the answers that are still valid. */
  of(target: string): string[] {
    return this.#valid(target).map(([name]) => name);
  }

  /** Records that a name is an alias of the targets. The name's own aliases then lead there too, as long as they are valid. */
  add(name: string, targets: readonly Target[]): void {
    this.#collect();
    const aliases = [...this.#valid(name), [name, Infinity] as const];
    for (const target of targets) {
      const seconds = Math.min(Math.max(target.ttl, SHORTEST_TTL_SECONDS), LONGEST_TTL_SECONDS);
      const expiries = this.#targets.get(target.name) ?? new Map<string, number>();
      for (const [alias, until] of aliases) {
        const expires = Math.max(Math.min(until, this.#now() + seconds * 1000), expiries.get(alias) ?? 0);
        if (alias !== target.name) setLatest(expiries, alias, expires, MAX_ALIASES);
      }
      setLatest(this.#targets, target.name, expiries, MAX_TARGETS);
    }
  }

  #valid(target: string): [string, number][] {
    const expiries = this.#targets.get(target);
    return expiries === undefined ? [] : [...expiries].filter(([, expires]) => expires > this.#now());
  }

  #collect(): void {
    if (this.#now() - this.#collectedAt < COLLECT_MS) return;
    this.#collectedAt = this.#now();
    for (const target of this.#targets.keys())
      if (this.#valid(target).length === 0) this.#targets.delete(target);
  }
}
