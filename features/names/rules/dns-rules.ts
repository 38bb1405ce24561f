/**
 * Enforces egress rules with DNS names: decides which names a container may resolve with which DNS server, and which
 * answers allow connections to their addresses.
 *
 * The agent forwards these queries from the host, so the datapath cannot apply the container's policy to them. This
 * file does that instead: the container's egress rules must allow the name and the server, and a server in a container
 * must accept the client. An answer allows its addresses only if the server is "trusted", which means that it is one of
 * the container's configured servers. Otherwise a container could pick a server that answers with any address.
 *
 * For example, a container has `weir.egress=example.com`. Its query for example.org is refused. The query for
 * example.com is forwarded, and the addresses in the answer are allowed before the container gets it. If that answer
 * has a CNAME record, the container may also resolve its target, whose addresses then count as those of example.com.
 *
 * `noWorld` means that the container is only on internal networks. In audit mode, denials are reported but not
 * enforced.
 */
import { monotonicClock, pairText } from '../../../base/core/index.ts';
import { isMeshIdentity } from '../../../base/identity/index.ts';
import type { Datapath, Endpoint, Owner, RequestRedirect } from '../../../network/datapath/index.ts';
import type { Endpoints, PolicyLabels, Runtime } from '../../../network/endpoint/index.ts';
import {
  acceptsQuery,
  type CompiledPolicy,
  isResolvable,
  nameDenials,
  addressDenials,
  resolvableNames,
  RuleIndex,
  verdictWithoutSecrets,
  withRules,
} from '../../../policy/index.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import type { Resolvers } from '../options.ts';
import type { ClientPort, NameRules } from '../proxy/name-rules.ts';
import type { DeniedQuery, RefusedAnswer } from './denied-query.ts';
import { type DnsServer, serversAt } from './dns-server.ts';
import { isNameless } from './nameless-address.ts';
import type { ProxiedNames } from './proxied-names.ts';

const DNS_PORT = 53;
const MAX_CACHED = 10_000;
/** How long rules stay cached. The server can be a container that starts, ends or changes its labels. */
const MAX_AGE_MS = 1000;
/**
 * The least time for which an alias is allowed. A client needs a moment for its next query, also if the time to live is
 * 0.
 */
const SHORTEST_TTL_SECONDS = 5;
const LONGEST_TTL_SECONDS = 86_400;
/** The limits of CNAME targets for each client, and of aliases for each target. The oldest are evicted. */
const MAX_TARGETS = 8192;
const MAX_ALIASES = 16;
const COLLECT_MS = 60_000;

export interface DnsRulesOptions {
  datapath: Datapath;
  redirect: Pick<RequestRedirect, 'loading'>;
  runtime: Pick<Runtime, 'dnsServersOf' | 'searchDomainsOf'>;
  files: Pick<Resolvers, 'dnsServers'>;
  endpoints: Pick<Endpoints, 'isMixed'>;
  learnedNames: LearnedNames;
  policyLabels: Pick<PolicyLabels, 'rulesOf'>;
  /** The names that are reached through a company's HTTP proxy. Absent if the host uses none. */
  proxiedNames?: ProxiedNames | undefined;
  /** Called for each query that is not allowed. */
  onDenied: (query: DeniedQuery) => void;
  /** Called with the first address of an answer that a limit keeps from being allowed. */
  onLimit?: (answer: RefusedAnswer) => void;
  /** Called about once a second while queries of a client are forwarded to a server. */
  onUsed: (client: Endpoint, server: DnsServer, protocol: number) => void;
}

/**
 * The rules of an endpoint for a server. They are valid for a short time, as long as the endpoint exists, and its owner
 * and the policy are the same.
 */
interface Cached {
  endpoint: Endpoint;
  owner: Owner;
  policy: CompiledPolicy;
  resolvedAt: number;
  rules: NameRules;
}

interface QueryPath {
  client: string;
  server: string;
  /** The IANA number of the protocol. */
  protocol: number;
  /** Whether Docker would forward the query to this server, which makes it trusted. */
  isOfDocker: boolean;
}

type Query = QueryPath & Omit<Cached, 'resolvedAt' | 'rules'>;

export class DnsRules {
  readonly #options: DnsRulesOptions;
  readonly #aliases = new Aliases(() => monotonicClock.now());
  readonly #cache = new Map<string, Cached>();

  constructor(options: DnsRulesOptions) {
    this.#options = options;
  }

  /**
   * Returns the rules for a query that a container has sent to `server` itself. Returns undefined if the container has
   * neither secrets nor rules with DNS names.
   */
  of(client: string, server: string, protocol: number): NameRules | undefined {
    const { owner, rules } = this.#find({ client, server, protocol, isOfDocker: false }) ?? {};
    return owner && this.#options.datapath.enforcement.hasNames(owner.identity) ? rules : undefined;
  }

  /**
   * Returns the rules for a query that a container has sent to Docker's DNS server or to its gateway, and that the
   * agent forwards to `server`, which is then trusted. Returns undefined if the container does not exist.
   */
  ofForwarded(client: string, server: string, protocol: number): NameRules | undefined {
    return this.#find({ client, server, protocol, isOfDocker: true })?.rules;
  }

  #find(path: QueryPath): Pick<Cached, 'owner' | 'rules'> | undefined {
    const { client, server, protocol, isOfDocker } = path;
    const { endpoints, enforcement } = this.#options.datapath;
    const transport = pairText(String(protocol), String(isOfDocker));
    const key = pairText(transport, pairText(server, client));
    const cached = this.#cache.get(key);
    if (cached !== undefined && this.#isValid(cached)) return cached;
    const endpoint = endpoints.list().find(({ addresses }) => addresses.includes(client));
    const owner = endpoint?.owner;
    if (endpoint === undefined || owner === undefined) return undefined;
    if (this.#cache.size >= MAX_CACHED) this.#cache.clear();
    const subject = { endpoint, owner, policy: enforcement.compiled };
    const rules = this.#buildRules({ ...path, ...subject });
    this.#cache.set(key, { ...subject, resolvedAt: monotonicClock.now(), rules });
    return { owner, rules };
  }

  #isValid({ endpoint, owner, policy, resolvedAt }: Cached): boolean {
    const { endpoints, enforcement } = this.#options.datapath;
    return (
      monotonicClock.now() - resolvedAt < MAX_AGE_MS &&
      endpoints.get(endpoint.key) === endpoint &&
      endpoint.owner === owner &&
      enforcement.compiled === policy
    );
  }

  /**
   * Computes the rules for one client, server and protocol. A name is allowed if the server accepts the client, no deny
   * rule matches the name, and the allow rules select the name or one of its aliases.
   */
  #buildRules(query: Query): NameRules {
    const { client, endpoint, owner, protocol, server } = query;
    const { datapath, runtime, onDenied } = this.#options;
    const isTrusted = query.isOfDocker || runtime.dnsServersOf(owner.containerId).includes(server);
    const [address = ''] = server.split('%'); // This removes the interface from a link-local address.
    // Any backend of a service can get the query, so the rules must allow all of them.
    const servers = serversAt(datapath, address, protocol);
    const decisions = servers.map((each) => this.#decide(each, query, isTrusted));
    // These are lists of name patterns, and a name must match each list. So if there is no list, every name is allowed,
    // and an empty list allows none.
    const lists = decisions.flatMap((each) => each.lists);
    // A query that the server would not accept from this client is refused, even in audit mode.
    const isOpen = decisions.every((each) => each.isOpen);
    const isListed = (name: string): boolean => isResolvable(lists, name);
    const aliasesOf = (name: string): string[] => this.#aliases.of(endpoint.key, name);
    const isAudited = (): boolean => isOpen && (owner.audit === true || datapath.audit);
    const subject = { id: owner.identity, labels: owner.labels };
    const denyingRule = nameDenials(query.policy, subject, datapath.enforcement.context);
    const addressRule = addressDenials(query.policy, subject, datapath.enforcement.context);
    const deny = (name: string, rule: number, port: ClientPort): void =>
      onDenied({
        name,
        rule,
        isAudited: isAudited(),
        client: { ...port, address: client, endpoint },
        ...this.#denier(query, servers, isListed(name) && rule === 0),
      });
    let domains: string[] | undefined;
    return {
      searchDomains: () => (domains ??= [...runtime.searchDomainsOf(owner.containerId)]),
      isAllowed: (name) =>
        isOpen && denyingRule(name) === 0 && (isListed(name) || aliasesOf(name).some(isListed)),
      isAudited,
      movedTo: isTrusted ? this.#options.files.dnsServers.movedServer(owner.containerId, server) : undefined,
      ...(isTrusted && !owner.noWorld && this.#throughProxy(query, isListed)),
      onAlias: (name, targets) => {
        if (isTrusted) this.#aliases.add(endpoint.key, name, targets);
      },
      onAnswer: (name, addresses, ttl) => {
        // With `noWorld`, the container is only on internal networks, where no answer may allow an address.
        if (!isTrusted || owner.noWorld) return;
        const aliases = aliasesOf(name);
        if (aliases.length === 0 || isListed(name)) this.#learn(query, name, addresses, ttl);
        for (const each of aliases) this.#learn(query, each, addresses, ttl);
      },
      withholds: (name, addresses) => {
        const rule = addressRule(name);
        if (rule === 0 || !addresses.some((each) => isNameless(datapath, each))) return false;
        // Several queries can share one answer, so the event has no port of the client.
        deny(name, rule, { port: 0, protocol });
        return !isAudited();
      },
      refusesLocal: (name, port) => {
        const rule = denyingRule(name) || addressRule(name);
        if (rule !== 0) deny(name, rule, port);
        return rule !== 0 && !isAudited();
      },
      pending: (name) => this.#pending(name, aliasesOf(name)),
      onDenied: (name, port) => deny(name, denyingRule(name), port),
      onForwarded: this.#denialReporter(servers, query),
    };
  }

  /** Returns whose rules refuse a query: those of a server in a container if the client's allow it, else the client's. */
  #denier(
    query: Query,
    servers: readonly DnsServer[],
    isAllowed: boolean,
  ): Pick<DeniedQuery, 'direction' | 'server'> {
    const closed = isAllowed && servers.find((each) => each.container && !this.#isAllowedBy(each, query));
    if (closed)
      return {
        direction: 'ingress',
        server: { address: closed.address, port: closed.port, identity: closed.peer.id },
      };
    const [address = ''] = query.server.split('%');
    return { direction: 'egress', server: { address, port: DNS_PORT, identity: servers[0]!.peer.id } };
  }

  /**
   * If the host uses a company's HTTP proxy, returns the function that gives names synthetic addresses, whose
   * connections go through that proxy (proxied-names.ts).
   */
  #throughProxy(
    { owner, policy, server }: Query,
    isListed: (name: string) => boolean,
  ): Pick<NameRules, 'ownAddresses'> {
    const { proxiedNames, runtime } = this.#options;
    if (proxiedNames === undefined) return {};
    const rules = RuleIndex.of(policy.rules).selecting({ id: owner.identity, labels: owner.labels });
    const isSearch = (name: string): boolean =>
      runtime.searchDomainsOf(owner.containerId).some((domain) => name.endsWith(`.${domain}`));
    const isAudited = (name: string): boolean =>
      (owner.audit === true || this.#options.datapath.audit) && !isListed(name) && !isSearch(name);
    return {
      ownAddresses: (name) => proxiedNames.addressesOf(name, { rules, server, isAudited: isAudited(name) }),
    };
  }

  /**
   * Returns the lists of name patterns that restrict the client's queries to a server, and whether that server accepts
   * the client (`isOpen`).
   */
  #decide(server: DnsServer, query: Query, isTrusted: boolean): { lists: string[][]; isOpen: boolean } {
    const { client, isOfDocker, owner, policy, protocol } = query;
    const { datapath, endpoints } = this.#options;
    const { context } = datapath.enforcement;
    const { peer, port, published, isAuthenticated } = server;
    const subject = { id: owner.identity, labels: owner.labels };
    const asked = {
      server: peer,
      sameNetwork: isOnNetwork(owner, server),
      protocol,
      port,
      published,
      isForeign: !isTrusted,
      isAuthenticated,
      isOfDocker,
      isMixed: endpoints.isMixed(client),
    };
    // This is set if the agent sees the query only because the container has secrets. It then gets the verdict that it
    // would have had without the agent.
    const verdict = verdictWithoutSecrets(policy, subject, asked, context);
    const isOpen = (verdict === 'forwarded' && !owner.noWorld) || this.#accepts(server, query, isTrusted);
    if (verdict === undefined) return { lists: resolvableNames(policy, subject, asked, context), isOpen };
    return { lists: verdict === 'deny' ? [[]] : [], isOpen };
  }

  /** Allows the addresses of a name for a container, and reports the first one that a limit keeps out. */
  #learn({ client, endpoint, owner }: Query, name: string, addresses: string[], ttl: number): void {
    const { learnedNames, onLimit } = this.#options;
    const [address] = learnedNames.add(name, addresses, ttl, owner.containerId);
    if (address !== undefined) onLimit?.({ name, address, client: { address: client, endpoint } });
  }

  /**
   * Returns a promise if the answer for a name must be delayed. weir's proxy for HTTP and TLS rules may still have to
   * load new rules, or to prepare for intercepting the name or its aliases.
   */
  #pending(name: string, aliases: readonly string[]): Promise<void> | undefined {
    const { redirect, learnedNames } = this.#options;
    const { loading } = redirect;
    const ofNames = learnedNames.onAnswer.emit(name);
    for (const alias of aliases) ofNames.push(...learnedNames.onAnswer.emit(alias));
    if (loading === undefined && ofNames.every((each) => each === undefined)) return undefined;
    return Promise.all([loading, ...ofNames].filter((each) => each !== undefined)).then(() => {});
  }

  /**
   * Returns a function that reports forwarded queries, and those that a server in audit mode would deny. The datapath
   * cannot, because it sees only the host as their client.
   */
  #denialReporter(servers: readonly DnsServer[], query: Query): (name: string, port: ClientPort) => void {
    const { onDenied, onUsed } = this.#options;
    const { client: address, endpoint, protocol } = query;
    const audited = servers.filter((each) => this.#isServerAudited(each) && !this.#isAllowedBy(each, query));
    let isReported = false;
    return (name, port) => {
      if (!isReported) for (const server of servers) onUsed(endpoint, server, protocol);
      isReported = true;
      for (const each of audited) {
        const [client, server] = [
          { ...port, address, endpoint },
          { ...each, identity: each.peer.id },
        ];
        onDenied({ name, direction: 'ingress', isAudited: true, client, server });
      }
    };
  }

  #isServerAudited({ container }: DnsServer): boolean {
    return container !== undefined && (container.audit === true || this.#options.datapath.audit);
  }

  /**
   * Returns whether a server would accept the client itself. The agent forwards queries as the host, which reaches more
   * servers.
   */
  #accepts(server: DnsServer, query: Query, isTrusted: boolean): boolean {
    if (isMeshIdentity(server.peer.id)) return false; // No packet of a host reaches a container of another cluster.
    // Such a query takes the container's own way, where Docker and the host's firewall decide.
    const isAtPort = query.endpoint.isBridged === true && !query.isOfDocker;
    if (!isAtPort && !this.#mayAskAsHost(server, query, isTrusted)) return false;
    return (
      server.container === undefined || this.#isServerAudited(server) || this.#isAllowedBy(server, query)
    );
  }

  #mayAskAsHost(server: DnsServer, query: Query, isTrusted: boolean): boolean {
    if (query.owner.noWorld && !isNeighbour(query.owner, server)) return false;
    if (server.container === undefined)
      return isTrusted || !this.#options.datapath.uplinks.leadsInside(server.address);
    // The rules of a container on a bridge leave the isolation of its network to Docker.
    return isTrusted || server.isBridged !== true;
  }

  /** Whether the ingress policy of a container allows the client. */
  #isAllowedBy(server: DnsServer, { owner, policy, protocol }: Query): boolean {
    const { datapath, policyLabels } = this.#options;
    const { peer, port, published } = server;
    // This host's policy lacks the rules in the labels of containers on other hosts, so they are added here.
    const known = new Set(policy.rules.flatMap(({ rule, isRetired }) => (isRetired ? [] : rule)));
    const missing = policyLabels.rulesOf(peer.labels).filter((rule) => !known.has(rule));
    const complete = missing.length === 0 ? policy : withRules(policy, missing);
    const from = {
      peer: { id: owner.identity, labels: owner.labels },
      sameNetwork: isOnNetwork(owner, server),
      isAuthenticated: server.isAuthenticated,
    };
    return acceptsQuery(complete, peer, { ...from, protocol, port, published }, datapath.enforcement.context);
  }
}

/**
 * Whether a client is on the network of a server's address. `network` is 0 while the server's container is unknown, and
 * `groups` leaves out the networks that turn off communication between their containers.
 */
function isOnNetwork({ groups }: Owner, { container }: DnsServer): boolean {
  return container !== undefined && container.network !== 0 && groups.includes(container.network);
}

/** Whether a client reaches a container over a network of both, and not through a port of the host. */
function isNeighbour({ groups }: Owner, { container, published }: DnsServer): boolean {
  return !published && container?.groups.some((group) => group !== 0 && groups.includes(group)) === true;
}

/** The times at which the aliases of one target expire, by their names. */
type Expiries = Map<string, number>;

/** The aliases (CNAME) that containers have resolved. Some clients follow an alias with a query of their own. */
export class Aliases {
  readonly #now: () => number;
  /** The expiry times, by client and CNAME target. */
  readonly #clients = new Map<string, Map<string, Expiries>>();
  #collectedAt = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Returns the names that are aliases of `target`, according to the client's answers that are still valid. */
  of(client: string, target: string): string[] {
    return this.#clients.has(client) ? this.#valid(client, target).map(([name]) => name) : [];
  }

  /**
   * Records that a name is an alias of the targets. The name's own aliases then lead there too, as long as they are
   * valid.
   */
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
    const expiries = this.#clients.get(client)?.get(target);
    return expiries === undefined ? [] : [...expiries].filter(([, expires]) => expires > this.#now());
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
