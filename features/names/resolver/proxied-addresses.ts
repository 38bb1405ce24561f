/**
 * Finds the addresses of the names that one container reaches through an upstream proxy. The agent chooses them
 * (rules/proxied-names.ts). A name that the container has resolved before keeps its addresses while the agent is silent.
 */
import { monotonicClock, setLatest } from '../../../base/core/index.ts';
import { isProxyable } from '../rules/proxyable.ts';
import type { ResolverParts } from './answers.ts';
import type { Client } from './protocol.ts';
import { BRIEF_MS, LONG_MS } from './questions.ts';

const MAX_KEPT = 8192;
/** For this time, the addresses are used without a question. */
const FRESH_MS = 1000;

export class ProxiedAddresses {
  readonly #parts: ResolverParts;
  readonly #client: () => Client;
  readonly #known = new Map<string, { addresses: string[]; at: number }>();

  constructor(parts: ResolverParts, client: () => Client) {
    this.#parts = parts;
    this.#client = client;
  }

  /** Call it when the container's rules have changed, which decide between real and synthetic addresses. */
  forget(): void {
    for (const known of this.#known.values()) known.at = -Infinity;
  }

  /** Implements `NameRules.ownAddresses`. `isListed` says whether the rules let the container resolve a name. */
  of(
    name: string,
    server: string,
    isListed: (name: string) => boolean,
  ): Promise<string[] | undefined> | undefined {
    const { state, ask } = this.#parts;
    const {
      identity,
      searchDomains,
      addresses: [client = ''],
      ...own
    } = this.#client();
    const { proxied } = state.subject(identity) ?? {};
    if (proxied === undefined || !isProxyable(name, state.host.directDomains)) return undefined;
    const isAudited =
      own.isAudited && !isListed(name) && !searchDomains.some((domain) => name.endsWith(`.${domain}`));
    if (!isAudited && !state.selectors(proxied).selects(name)) return undefined;
    const known = this.#known.get(name);
    if (known !== undefined && monotonicClock.now() - known.at < FRESH_MS)
      return Promise.resolve(known.addresses);
    const reply = ask(
      'proxied',
      { client, name, server, isAudited },
      known === undefined ? LONG_MS : BRIEF_MS,
    );
    return Promise.resolve(reply).then((addresses) => {
      if (addresses) setLatest(this.#known, name, { addresses, at: monotonicClock.now() }, MAX_KEPT);
      return addresses === undefined ? known?.addresses : (addresses ?? undefined);
    });
  }
}
