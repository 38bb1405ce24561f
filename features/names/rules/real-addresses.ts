/** Asks a DNS server for the addresses of a name. Behind an upstream proxy, it often has no answer for outside names. */
import { Resolver } from 'node:dns/promises';
import { monotonicClock, parseAddress } from '../../../base/core/index.ts';

/** Clients repeat their query after two seconds or more. */
const TIMEOUT_MS = 1_500;
const KEEP_MS = 30_000;
const MAX_KEPT = 10_000;
/** Each lookup has a socket. */
const MAX_RUNNING = 512;

export class RealAddresses {
  /** By server and name. */
  readonly #kept = new Map<string, { addresses: string[]; until: number }>();
  readonly #running = new Map<string, Promise<string[]>>();

  /** Resolves to no addresses if the server fails or is silent. Rejects if too many lookups are in progress. */
  async of(name: string, server: string): Promise<string[]> {
    const key = `${server} ${name}`;
    const kept = this.#kept.get(key);
    if (kept !== undefined && monotonicClock.now() < kept.until) return kept.addresses;
    if (!this.#running.has(key) && this.#running.size >= MAX_RUNNING) throw new Error('too many lookups');
    const running = this.#running.get(key) ?? this.#start(key, name, server);
    // a silent server delays only the first query for a name
    return kept?.addresses.length === 0 ? [] : running;
  }

  #start(key: string, name: string, server: string): Promise<string[]> {
    const running = lookUp(name, server).then((addresses) => {
      this.#running.delete(key);
      if (this.#kept.size >= MAX_KEPT) this.#kept.clear();
      this.#kept.set(key, { addresses, until: monotonicClock.now() + KEEP_MS });
      return addresses;
    });
    this.#running.set(key, running);
    return running;
  }
}

async function lookUp(name: string, server: string): Promise<string[]> {
  const resolver = new Resolver({ timeout: TIMEOUT_MS / 3, tries: 3 });
  const timer = setTimeout(() => resolver.cancel(), TIMEOUT_MS);
  try {
    resolver.setServers([server]);
    const results = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    return results.flatMap((result) => (result.status === 'fulfilled' ? result.value.map(parseAddress) : []));
  } catch {
    return []; // Node.js does not take this server
  } finally {
    clearTimeout(timer);
  }
}
