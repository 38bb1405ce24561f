/**
 * Remembers, for one client, what the agent has replied about the names of containers on other hosts. The resolver has to
 * ask, because only the agent knows all addresses of such a name (../replicas.ts).
 *
 * A later query for the name asks again, but uses the remembered reply if the agent is stopped or busy. So a reply does not
 * expire. The resolver forgets it when the agent reports that its name or one of its addresses has changed, and forgets
 * all replies when a new agent connects.
 *
 * If there is no reply at all, the client gets the single address that weir's BPF map of names has. If the map lacks the
 * name, Docker's DNS server answers, which knows only the containers of this host.
 */
import { monotonicClock, setLatest } from '../../../base/core/index.ts';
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
