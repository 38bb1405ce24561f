/**
 * On a host that reaches the internet only through a company's HTTP proxy, decides which DNS names containers reach
 * through that proxy. The containers need no proxy settings: weir answers the query for such a name with a "synthetic"
 * address, an otherwise unused one that stands for the name, and passes connections to it to the proxy
 * (features/l7/upstream/upstream-proxy.ts).
 *
 * The real addresses of the name are still looked up, and the container gets them instead in two cases:
 * - They must be reached directly: they are local, inside the cluster, or among the configured `ProxyExceptions`.
 * - The container's rules forbid them. Connections to them are then dropped as usual, whereas a synthetic address would
 *   let the proxy bypass the rules.
 */
import { Resolver } from 'node:dns/promises';
import {
  type Cidr,
  cidrContains,
  monotonicClock,
  parseAddress,
  parseCidr,
} from '../../../base/core/index.ts';
import {
  type CompiledRule,
  isOnInternet,
  siteRanges,
  METADATA,
  PUBLIC_NAMES,
  selectsName,
} from '../../../policy/index.ts';
import { isProxyable } from './proxyable.ts';

/** The time limit of a lookup. Clients repeat their query after two seconds or more. */
const TIMEOUT_MS = 1_500;
/** How long the real addresses of a name are cached. */
const KEEP_MS = 30_000;
const MAX_KEPT = 10_000;
/** The limit of concurrent lookups. Each has a socket. */
const MAX_RUNNING = 512;

/** The ranges that never go through the proxy, because there they would mean the proxy's own machine or link. */
const LOCAL = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '::/127', 'fe80::/10', ...METADATA].map(
  parseCidr,
);

/** The destinations that are reached without the proxy. */
export interface ProxyExceptions {
  /** Domains, each with the names below it. `*` stands for all names. */
  domains: string[];
  cidrs: string[];
}

export interface ProxiedNamesOptions {
  exceptions: ProxyExceptions;
  /** Whether an address is that of a container or of a host of the cluster. */
  isInside(address: string): boolean;
  /** Returns the addresses of this host. */
  hostAddresses?(): readonly string[];
  /** Returns the synthetic address of a name; undefined if none is left. */
  addressOf(name: string): string | undefined;
  /** Looks up the real addresses of a name. By default, it queries the container's DNS server. */
  real?: Pick<RealAddresses, 'of'>;
}

export interface NameClient {
  /** The rules that select the container. */
  rules: readonly CompiledRule[];
  /** The container's DNS server. */
  server: string;
  /** Whether the container may resolve the name only because of audit mode. */
  isAudited: boolean;
}

export class ProxiedNames {
  readonly #options: ProxiedNamesOptions;
  readonly #real: Pick<RealAddresses, 'of'>;
  readonly directDomains: readonly string[];
  readonly #directRanges: Cidr[];

  constructor(options: ProxiedNamesOptions) {
    this.#options = options;
    this.#real = options.real ?? new RealAddresses();
    this.directDomains = options.exceptions.domains;
    this.#directRanges = [...LOCAL, ...options.exceptions.cidrs.map(parseCidr)];
  }

  /**
   * Returns the addresses with which weir answers a container's query (`NameRules.ownAddresses`). Returns undefined if
   * the DNS server answers as usual: the name is excepted from the proxy, or no rule has it. The promise resolves to
   * undefined if no synthetic address is left.
   */
  addressesOf(name: string, client: NameClient): Promise<string[] | undefined> | undefined {
    if (!isProxyable(name, this.directDomains)) return undefined;
    return client.isAudited || isNameAllowed(name, allowedNames(client.rules))
      ? this.#choose(name, client)
      : undefined;
  }

  /**
   * Returns the real addresses of a name that must not go through the proxy, if there are any, or else a synthetic one.
   */
  async #choose(name: string, { rules, server }: NameClient): Promise<string[] | undefined> {
    const { isInside, addressOf: syntheticAddressOf } = this.#options;
    const site = siteRanges(this.#options.hostAddresses?.() ?? []);
    const unproxied = (await this.#real.of(name, server)).filter(
      (address) =>
        this.#directRanges.some((cidr) => cidrContains(cidr, address)) ||
        isInside(address) ||
        // The Docker label `weir.egress=*` allows all names, but only their public addresses. So a private address
        // needs another rule for the name.
        (!isOnInternet(address, site) &&
          !isNameAllowed(name, allowedNames(rules, { forPrivateAddress: true }))) ||
        isDenied(address, rules),
    );
    if (unproxied.length > 0) return unproxied;
    const synthetic = syntheticAddressOf(name);
    return synthetic === undefined ? undefined : [synthetic];
  }
}

/**
 * Returns the selectors of the names that rules allow, or have a secret for: a credential that weir inserts into requests
 * to that name. With `forPrivateAddress`, rules that allow only public addresses do not count, such as `weir.egress=*`
 * (`PUBLIC_NAMES`).
 */
export function allowedNames(rules: readonly CompiledRule[], { forPrivateAddress = false } = {}): string[] {
  const selectors = rules.flatMap(({ items, rule }) => [
    ...items.egress.flatMap(({ verdict, peers }) =>
      verdict === 'allow' && !(forPrivateAddress && peers.isOnlyPublic) ? peers.names : [],
    ),
    ...(rule.secret?.names ?? []),
  ]);
  return selectors.filter((selector) => !(forPrivateAddress && selector === PUBLIC_NAMES));
}

function isNameAllowed(name: string, selectors: readonly string[]): boolean {
  return selectors.some((selector) => selectsName(selector, name));
}

/**
 * Returns whether a rule denies an address, but would not deny a synthetic one. That is a deny rule for a range other
 * than /0, or an allow rule for /0 that has the address in its `except` list.
 */
function isDenied(address: string, rules: readonly CompiledRule[]): boolean {
  const contains = (cidr: string): boolean => cidrContains(parseCidr(cidr), address);
  return rules
    .flatMap(({ items }) => items.egress)
    .some(({ verdict, peers }) =>
      peers.ranges.some(({ cidr, except }) =>
        cidr.endsWith('/0')
          ? verdict === 'allow' && except.some(contains)
          : verdict === 'deny' && contains(cidr) && !except.some(contains),
      ),
    );
}

/**
 * Looks up the real addresses of names, with a cache. Behind an upstream proxy, DNS often has no answer for external
 * names.
 */
export class RealAddresses {
  /** The cached results, by server and name. */
  readonly #cache = new Map<string, { addresses: string[]; until: number }>();
  readonly #running = new Map<string, Promise<string[]>>();

  /** Resolves to no addresses if the server fails or is silent. Rejects if too many lookups are in progress. */
  async of(name: string, server: string): Promise<string[]> {
    const key = `${server} ${name}`;
    const cached = this.#cache.get(key);
    if (cached !== undefined && monotonicClock.now() < cached.until) return cached.addresses;
    if (!this.#running.has(key) && this.#running.size >= MAX_RUNNING) throw new Error('too many lookups');
    const running = this.#running.get(key) ?? this.#start(key, name, server);
    // If the last lookup found nothing, do not wait for the new one. So a silent server delays only the first query for
    // a name.
    return cached?.addresses.length === 0 ? [] : running;
  }

  #start(key: string, name: string, server: string): Promise<string[]> {
    const running = lookUp(name, server).then((addresses) => {
      this.#running.delete(key);
      if (this.#cache.size >= MAX_KEPT) this.#cache.clear();
      this.#cache.set(key, { addresses, until: monotonicClock.now() + KEEP_MS });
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
    return []; // Node.js does not accept this address as a server.
  } finally {
    clearTimeout(timer);
  }
}
