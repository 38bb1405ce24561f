/** The aliases (CNAME) that containers have resolved. Some clients follow an alias with a query of their own. */

/** A client needs a moment for its next query, also if the time to live is 0. */
const SHORTEST_TTL_SECONDS = 5;
const LONGEST_TTL_SECONDS = 86_400;
/** Limits of targets for each client, and of aliases for each target. The oldest ones make room. */
const MAX_TARGETS = 8192;
const MAX_ALIASES = 16;
const COLLECT_MS = 60_000;

/** The times at which the aliases of one target expire, by their names. */
type Expiries = Map<string, number>;

export class Aliases {
  readonly #now: () => number;
  /** By client and target. */
  readonly #clients = new Map<string, Map<string, Expiries>>();
  #collectedAt = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Returns the names that lead to `target` by answers which the client has got, and which are still valid. */
  of(client: string, target: string): string[] {
    return this.#valid(client, target).map(([name]) => name);
  }

  /** Records that a name leads to the targets. So do its own aliases, as long as these are valid. */
  add(client: string, name: string, targets: readonly { name: string; ttl: number }[]): void {
    this.#collect();
    const aliases = [...this.#valid(client, name), [name, Infinity] as const];
    const known = this.#clients.get(client) ?? new Map<string, Expiries>();
    this.#clients.set(client, known);
    for (const target of targets) {
      const seconds = Math.min(Math.max(target.ttl, SHORTEST_TTL_SECONDS), LONGEST_TTL_SECONDS);
      const expiries = known.get(target.name) ?? new Map<string, number>();
      for (const [alias, until] of aliases) {
        const expires = Math.max(Math.min(until, this.#now() + seconds * 1000), expiries.get(alias) ?? 0);
        if (alias !== target.name) setLatest(expiries, alias, expires, MAX_ALIASES);
      }
      setLatest(known, target.name, expiries, MAX_TARGETS);
    }
  }

  #valid(client: string, target: string): [string, number][] {
    const expiries = this.#clients.get(client)?.get(target) ?? [];
    return [...expiries].filter(([, expires]) => expires > this.#now());
  }

  #collect(): void {
    if (this.#now() - this.#collectedAt < COLLECT_MS) return;
    this.#collectedAt = this.#now();
    for (const [client, targets] of this.#clients) {
      for (const target of targets.keys())
        if (this.#valid(client, target).length === 0) targets.delete(target);
      if (targets.size === 0) this.#clients.delete(client);
    }
  }
}

/** Sets an entry as the latest one, and removes the oldest if there are too many. */
function setLatest<Value>(map: Map<string, Value>, key: string, value: Value, limit: number): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > limit) map.delete(map.keys().next().value!);
}
