/**
 * Applies the rules of one endpoint to its queries and their answers. The agent has decided which names the container may
 * resolve with which server (rules/dns-rules.ts), and has sent the result as lists of patterns.
 *
 * For example, a container has `weir.egress=example.com`. Its query for example.org is refused. The query for
 * example.com is forwarded, and the addresses in the answer are allowed before the container gets it. If that answer
 * has a CNAME record, the container may also resolve its target, whose addresses then count as those of example.com.
 */
import { monotonicClock } from '../../../base/core/index.ts';
import { findDenial, isPublicAddress } from '../../../policy/index.ts';
import { TYPE } from '../proxy/message.ts';
import type { ClientPort, NameRules } from '../proxy/name-rules.ts';
import { isSearch } from '../proxy/query.ts';
import { Aliases } from './aliases.ts';
import { Answers, type ResolverParts } from './answers.ts';
import { ProxiedAddresses } from './proxied-addresses.ts';
import { type Client, type LoggedQuery, pathKey, type QueryPath, type ServerRules } from './protocol.ts';

/** The use of a server is reported this often. */
const USE_MS = 1000;
const MAX_CACHED = 256;
/** The rules for the names that Docker or weir answers, where only denials apply. */
const LOCAL: ServerRules = { lists: [], isOpen: true, isTrusted: false };

export class ClientRules {
  /** The container's endpoint, as the agent has last described it. */
  client: Client;
  readonly answers: Answers;
  readonly #parts: ResolverParts;
  readonly #aliases = new Aliases(() => monotonicClock.now());
  readonly #proxied: ProxiedAddresses;
  #cache = { version: -1, rules: new Map<string, NameRules>() };
  /** Whether the container has asked for a mail server. */
  #sendsMail = false;

  constructor(parts: ResolverParts, client: Client) {
    this.#parts = parts;
    this.client = client;
    this.answers = new Answers(parts, () => this.client);
    this.#proxied = new ProxiedAddresses(parts, () => this.client);
  }

  /** Call it when the container's rules have changed. */
  forget(): void {
    this.answers.forget();
    this.#proxied.forget();
  }

  /** Returns the rules for the queries on a path; undefined if only the agent can find them. */
  on(path: QueryPath): NameRules | undefined {
    const key = pathKey(path);
    return this.#cached(key, path, () => this.client.paths.get(key) ?? this.#elsewhere(path));
  }

  /** Returns the rules for the names that Docker or weir answers at `server`. */
  local(server: string, protocol: number): NameRules | undefined {
    return this.#cached(`local ${protocol} ${server}`, { server, protocol, isOfDocker: true }, () => LOCAL);
  }

  #cached(key: string, path: QueryPath, find: () => ServerRules | undefined): NameRules | undefined {
    const { version } = this.#parts.state;
    if (this.#cache.version !== version || this.#cache.rules.size > MAX_CACHED)
      this.#cache = { version, rules: new Map() };
    const known = this.#cache.rules.get(key);
    const rules = known === undefined ? find() : undefined;
    return rules === undefined ? known : this.#cache.rules.set(key, this.#build(path, rules)).get(key);
  }

  /** Returns the rules for a server on the internet that the container has chosen itself. */
  #elsewhere({ server, protocol, isOfDocker }: QueryPath): ServerRules | undefined {
    const { state } = this.#parts;
    const grants = state.subject(this.client.identity)?.grants;
    if (grants === undefined || isOfDocker || !isPublicAddress(server) || state.host.isNameless(server))
      return undefined;
    return this.client.elsewhere
      .get(grants.table.ranges.get(grants.rangeOf(server) ?? '') ?? 0n)
      ?.get(protocol);
  }

  /**
   * A name is allowed if the server accepts the client, no deny rule matches the name, and the allow rules select the name
   * or one of its aliases.
   */
  #build(path: QueryPath, server: ServerRules): NameRules {
    const { state } = this.#parts;
    const { isOpen, isTrusted, movedTo } = server;
    const lists = server.lists.map((key) => state.selectors(key));
    const isListed = (name: string): boolean => lists.every((list) => list.selects(name));
    const isAudited = isOpen && this.client.isAudited;
    const denials = state.subject(this.client.identity)?.denials ?? [];
    const learns = isTrusted && !this.client.noWorld;
    const deny = (name: string, rule: number, { port }: Pick<ClientPort, 'port'>): void =>
      this.#parts.log({
        type: 'denied',
        rule,
        isListed: isListed(name),
        isAudited,
        ...this.#query(path, name, port),
      });
    const rules: NameRules = {
      searchDomains: () => this.client.searchDomains,
      isAllowed: (name) =>
        isOpen &&
        findDenial(denials, name, 'name') === 0 &&
        (isListed(name) || this.#aliases.of(name).some(isListed)),
      isAudited: () => isAudited,
      isTemporary: (name, type) => this.#isTemporary(name, type, rules),
      movedTo,
      ...(learns && { ownAddresses: (name) => this.#proxied.of(name, path.server, isListed) }),
      onAlias: (name, targets) => void (isTrusted && this.#aliases.add(name, targets)),
      onAnswer: (name, addresses, ttl) => {
        const aliases = this.#aliases.of(name);
        const names = aliases.length === 0 || isListed(name) ? [name, ...aliases] : aliases;
        return learns ? this.answers.allow(names, addresses, ttl) : undefined;
      },
      withholds: (name, addresses) => {
        const rule = findDenial(denials, name, 'address');
        if (rule === 0 || !addresses.some(state.host.isNameless)) return false;
        // Several queries can share one answer, so the event has no port of the client.
        deny(name, rule, { port: 0 });
        return !isAudited;
      },
      refusesLocal: (name, port) => {
        const rule = findDenial(denials, name, 'name') || findDenial(denials, name, 'address');
        if (rule !== 0) deny(name, rule, port);
        return rule !== 0 && !isAudited;
      },
      onDenied: (name, port) => deny(name, findDenial(denials, name, 'name'), port),
      onForwarded: this.#useReporter(path, server),
    };
    return rules;
  }

  #query(path: QueryPath, name: string, port: number): LoggedQuery {
    return {
      ...path,
      time: Number(process.hrtime.bigint()),
      client: this.client.addresses[0] ?? '',
      port,
      name,
    };
  }

  /** Returns a function that reports forwarded queries. The datapath cannot, because it sees the host as their client. */
  #useReporter(path: QueryPath, { isReported }: ServerRules): NonNullable<NameRules['onForwarded']> {
    let reportedAt = -Infinity;
    return (name, { port }, type) => {
      this.#sendsMail ||= type === TYPE.MX;
      if (isReported !== true && monotonicClock.now() - reportedAt < USE_MS) return;
      reportedAt = monotonicClock.now();
      this.#parts.log({ type: 'forwarded', ...this.#query(path, name, port) });
    };
  }

  /**
   * Whether a denied query gets a temporary error. A mail server returns a message for good if its domain, or the host in
   * that domain's MX record, does not exist. But such an error ends the search of some resolvers.
   */
  #isTemporary(name: string, type: number, rules: NameRules): boolean {
    const { temporary } = this.#parts.state.subject(this.client.identity) ?? {};
    this.#sendsMail ||= type === TYPE.MX;
    if (temporary !== 'always' && !(temporary === 'mail' && this.#sendsMail)) return false;
    if (type === TYPE.PTR || !name.includes('.')) return false;
    if ((type !== TYPE.A && type !== TYPE.AAAA) || !isSearch(name, rules)) return true;
    // The host of an MX record may be in a search domain, so here only a search that will succeed counts.
    return this.#sendsMail && !this.#searchSucceeds(name, rules);
  }

  #searchSucceeds(name: string, rules: NameRules): boolean {
    const {
      searchDomains,
      addresses: [address = ''],
    } = this.client;
    const resolves = (next: string): boolean =>
      rules.isAllowed(next) || this.#parts.state.isSibling(address, next);
    return searchDomains.some(
      (domain) =>
        resolves(`${name}.${domain}`) ||
        (name.endsWith(`.${domain}`) && resolves(name.slice(0, -domain.length - 1))),
    );
  }
}
