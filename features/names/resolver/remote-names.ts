/**
 * Finds the addresses of containers on other hosts for one client. Only the agent knows them all (replicas.ts), and only it
 * hears of their changes. It says which of its replies a change has outdated, so the others serve while it is silent.
 * Without a reply, the query gets the one address in weir's map of names, or else the containers of this host from Docker.
 */
import { monotonicClock } from '../../../base/core/index.ts';
import { setLatest } from './aliases.ts';
import type { RemoteName } from './protocol.ts';
import { type Ask, BRIEF_MS } from './questions.ts';

const MAX_KEPT = 1024;
/** For this time, a reply is used without a further question. */
const FRESH_MS = 100;
/** Patience for the first question about a name, without whose reply the answer lacks addresses. */
const FIRST_MS = 1000;

export class RemoteNames {
  readonly #ask: Ask;
  readonly #known = new Map<string, RemoteName & { at: number }>();

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  of(name: string): RemoteName | undefined {
    return this.#known.get(name);
  }

  /** Forgets the replies that are for one of these names, or contain one of these names or addresses. Default: all. */
  forget(keys?: ReadonlySet<string>): void {
    for (const [name, { replicas, container = '' }] of this.#known) {
      const parts = [name, container.toLowerCase(), ...(replicas ?? [])];
      if (keys === undefined || parts.some((part) => keys.has(part))) this.#known.delete(name);
    }
  }

  /** Returns a promise if the agent should be asked about a name first. `isLikely` says that another host may have it. */
  prepare(client: string, name: string, isLikely: boolean): Promise<unknown> | undefined {
    const known = this.#known.get(name);
    if (known !== undefined && monotonicClock.now() - known.at < FRESH_MS) return undefined;
    if (known === undefined && !isLikely) return undefined;
    return this.#ask('remote', { client, name }, known === undefined ? FIRST_MS : BRIEF_MS)?.then((reply) => {
      if (reply !== undefined) setLatest(this.#known, name, { ...reply, at: monotonicClock.now() }, MAX_KEPT);
    });
  }
}
