/**
 * Decides which DNS names a container may resolve, for the agent's DNS proxy. If a container's rules contain DNS names,
 * the datapath redirects its queries to the agent, which forwards only those for allowed names. The "subject" is the
 * container's endpoint, to which the rules apply.
 */
import { mayLeadInside } from '../declared/egress-deny.ts';
import { isProtectRule } from '../protected-rules.ts';
import { passesOtherProtocols } from '../requests/server-name.ts';
import { listClaims, highest, satisfies } from './authentication.ts';
import type { CompiledPolicy } from './compiled-policy.ts';
import { allowsDns, decide, type Query } from './decide.ts';
import { selectsName } from './dns-name.ts';
import { DNS_PORT, entryCovers, PEER_ANY, PEER_DNS } from './entry.ts';
import { type Peer, type PolicyContext, classifyPeer } from './isolation.ts';
import type { LookupDenial } from './lookup-denial.ts';
import { decideFilter } from './request-entry.ts';
import { resolve, SubjectPolicy } from './resolve.ts';

export interface NameQuery {
  /** The DNS server, and whether it is on a network of the subject. */
  server: Peer;
  sameNetwork: boolean;
  /** Whether this is not one of the DNS servers that Docker has configured for the subject, as with `dig @SERVER`. */
  isForeign?: boolean;
  /** Whether the server is on this host or on an encrypted path. Default: no. */
  isAuthenticated?: boolean;
  /** The IANA protocol number. */
  protocol: number;
  /** The server's port, if port 53 of the host or of a service is translated to another one. Rules for both ports apply. */
  port?: number;
}

/**
 * Returns the selectors of the names that an endpoint may resolve with a server: one list for each source of rules that
 * turns on default deny, all of which must select the name. An empty list selects none.
 */
export function resolvableNames(
  policy: CompiledPolicy,
  subject: Peer,
  { server, sameNetwork, isForeign = false, isAuthenticated = false, protocol, port }: NameQuery,
  context: PolicyContext,
): string[][] {
  const subjectPolicy = new SubjectPolicy(policy, subject, [server], context);
  const ids = [server.id, classifyPeer(server, sameNetwork), PEER_ANY];
  if (!isForeign) ids.push(PEER_DNS);
  const claims = listClaims('egress', subjectPolicy).filter(({ peer }) => ids.includes(peer));
  for (const each of [DNS_PORT, port ?? DNS_PORT]) {
    const claim = highest(claims.filter((set) => entryCovers(set, { protocol, port: each, portBits: 16 })));
    // One empty list means that no name may be resolved, whereas no list at all would allow every name.
    if (!satisfies(claim?.authentication, isAuthenticated)) return [[]];
  }
  const lists = subjectPolicy.namesAt(ids, protocol, port);
  // A rule with names excludes foreign servers, but only under default deny: without it, `lists` is empty.
  const isExcluded = isForeign && lists.length > 0 && subjectPolicy.listsNames;
  return isExcluded && !hasLearnedServer(subjectPolicy, server) ? [[]] : lists;
}

/**
 * Whether `weir protect` allows port 53 of this very server, as for a client that checks a DNS challenge. Its answers allow
 * no address.
 */
function hasLearnedServer(policy: SubjectPolicy, server: Peer): boolean {
  return policy.rules.some(
    (rule) =>
      isProtectRule(rule.rule) &&
      rule.items.egress.some(
        (item) =>
          item.verdict === 'allow' &&
          item.dns === undefined &&
          item.ports.some(({ port }) => port === DNS_PORT) &&
          policy.peersOf('egress', item, rule).has(server.id),
      ),
  );
}

/** A query as it reaches the agent. */
export interface SeenQuery extends NameQuery {
  /** Whether Docker would forward it from the host. Otherwise it has passed the container's device. */
  isOfDocker: boolean;
  /** Whether it is sent to a published port of the host. */
  published: boolean;
  /** Whether the container is also on a network of another driver. */
  isMixed: boolean;
}

/**
 * A container with secrets has its DNS queries sent to the agent even if its rules contain no DNS names, because the
 * agent must see the answers. That must not change what the container may do, so this returns the verdict that the
 * query would get without the agent. `forwarded` means that Docker would send the query from the host, where no rule
 * applies. Returns undefined if `resolvableNames` decides instead.
 */
export function verdictWithoutSecrets(
  policy: CompiledPolicy,
  subject: Peer,
  query: SeenQuery,
  context: PolicyContext,
): 'allow' | 'deny' | 'forwarded' | undefined {
  const { hasNames, hasSecrets } = new SubjectPolicy(policy, subject, [], context);
  if (hasNames || !hasSecrets) return undefined;
  const resolution = resolve(policy, subject, [query.server], context);
  const entries = resolution.entries.filter(({ peer }) => peer !== PEER_DNS);
  if (query.isOfDocker) return query.isMixed || allowsDns(() => entries) ? 'forwarded' : undefined;
  const { server: peer, port = DNS_PORT, isAuthenticated = false } = query;
  const connection = { ...query, direction: 'egress', peer, port, isAuthenticated } as const;
  const filter = decideFilter(resolution.requests, connection);
  const passesProxy = filter === undefined || (filter.kind === 'tls' && passesOtherProtocols(filter));
  return passesProxy ? decide(entries, connection).verdict : 'deny';
}

/** Whether the lists of `resolvableNames` allow a name. */
export function isResolvable(lists: readonly string[][], name: string): boolean {
  return lists.every((selectors) => selectors.some((selector) => selectsName(selector, name)));
}

/** Whether the ingress policy of a server allows a query of `peer`, as if the agent did not forward it. */
export function acceptsQuery(
  policy: CompiledPolicy,
  server: Peer,
  query: Omit<Query, 'direction'>,
  context: PolicyContext,
): boolean {
  const { entries } = resolve(policy, server, [query.peer], context);
  return decide(entries, { ...query, direction: 'ingress' }).verdict === 'allow';
}

/** Returns the denials in an endpoint's rules that refuse its queries, or keep answers from it. */
export function lookupDenials({ rules }: SubjectPolicy): LookupDenial[] {
  return rules.flatMap(({ rule, number }) => {
    if (rule.denies === undefined) return [];
    const { site, isWhole, needsAddress } = rule.denies;
    const denial = { selector: site.name, rule: number };
    return [
      ...(isWhole ? [{ ...denial, of: 'name' as const }] : []),
      ...(needsAddress && mayLeadInside(rule) ? [{ ...denial, of: 'address' as const }] : []),
    ];
  });
}
