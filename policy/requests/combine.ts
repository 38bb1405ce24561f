/**
 * Combines the L7 rules of all rules that allow a connection into one "filter", which the proxy applies to its requests
 * (filter.ts). resolve/resolve-requests.ts calls this for each peer and port.
 *
 * A "grant" is what one item of a rule allows on the connection. Grants from one source add up, and form a layer of the
 * filter (`uniteGrants`). A source that only restricts, such as a network's option, adds a layer of its own, and a
 * request must pass every layer (`intersectFilters`). For example, grants for `GET /a` and for `POST /b` allow both
 * requests. A third grant for the whole port allows every request, so no filter is needed.
 */
import { TLS_PORTS } from '../../base/core/index.ts';
import type { DeniedName, HttpRule } from '../rule.ts';
import { type Denials, hasRequest } from './denials.ts';
import type { Clause, HttpFilter, NameClause, RequestFilter, TlsFilter } from './filter.ts';
import { isHttp, type PortPart } from './port-rule.ts';
import { hasEffect, hasMismatch, passesOtherProtocols } from './server-name.ts';

/** The fields of a TLS filter that come from the client's label `weir.secrets`. */
export type LabelSecrets = Pick<TlsFilter, 'secrets' | 'secretPort' | 'missing'>;

/** What one item of a rule allows on a connection. */
export interface Grant {
  rule: number;
  /** The item's L7 rules; undefined if it allows all requests. */
  requests: PortPart | undefined;
  /** The DNS names of the item. */
  names: readonly string[];
  /** Whether `names` are allowed only at public addresses, as with the item `*`. */
  isOnlyPublic?: boolean;
  /** Set if the rule is for the item `* learn`. */
  isLearning?: true | undefined;
}

/**
 * Returns a filter with one layer, which allows whatever one of the grants allows; undefined if no proxy is needed. A
 * port carries only one protocol, so the first kind that is present wins: HTTP inside TLS, plain HTTP, Kafka, server
 * names.
 *
 * A plain grant, one without L7 rules, lifts all restrictions. It does not turn off the proxy's other work: the proxy
 * still terminates and originates TLS with a rule's certificates, and still changes headers.
 */
export function uniteGrants(grants: readonly Grant[]): RequestFilter | undefined {
  const intercepted = grants.flatMap(({ rule, requests, isLearning }) =>
    (requests?.intercepted ?? []).map((clause) => ({ rule, ...clause, ...(isLearning && { isLearning }) })),
  );
  if (intercepted.length > 0) return withIntercepted(grants, intercepted);
  const plain = grants.find(({ requests }) => requests === undefined);
  const http = uniteHttp(grants);
  if (plain !== undefined) return withAllAllowed(http, plain.rule);
  if (http.layers.flat().length > 0) return http;
  const kafka = grantClauses(grants, ({ requests }) => requests?.rules?.kafka);
  if (kafka.length > 0) return { kind: 'kafka', layers: [kafka] };
  return { kind: 'tls', layers: [grants.flatMap(nameClauses)] };
}

function nameClauses({ rule, requests, isLearning }: Grant): NameClause[] {
  const { serverNames = [], otherProtocols } = requests ?? {};
  const flags: Partial<NameClause> = {
    ...(!otherProtocols && { isTlsOnly: true }),
    ...(isLearning && { isLearning }),
  };
  return serverNames.map((match) => ({ ...flags, rule, match }));
}

/**
 * Unites grants of which some intercept TLS. A plain grant for DNS names applies only to its own names, because the
 * intercepted names may merely share an address with them.
 */
function withIntercepted(grants: readonly Grant[], intercepted: NameClause[]): TlsFilter | undefined {
  // A plain grant without DNS names, such as one for `world`, allows every server name. The empty pattern stands for that.
  const open = grants.find(({ requests, names }) => requests === undefined && names.length === 0);
  if (open !== undefined) {
    const kept = intercepted.filter(hasEffect);
    return kept.length === 0
      ? undefined
      : { kind: 'tls', layers: [[...kept, { rule: open.rule, match: '' }]] };
  }
  const plain = grants.flatMap((grant) => {
    if (grant.requests === undefined) return grantClauses([grant], ({ names }) => names);
    return isHttp(grant.requests) ? [] : nameClauses(grant);
  });
  return { kind: 'tls', layers: [[...intercepted, ...plain]] };
}

function uniteHttp(grants: readonly Grant[]): HttpFilter {
  const clauses = grantClauses<HttpRule>(grants, ({ requests }) => {
    if (requests === undefined || !isHttp(requests)) return [];
    return requests.rules?.http?.length ? requests.rules.http : [{}];
  });
  const [originatingTLS] = grants.flatMap(({ requests }) => requests?.originatingTLS?.secret ?? []);
  return { kind: 'http', layers: [clauses], ...(originatingTLS && { originatingTLS }) };
}

/**
 * Adds a clause that allows every request, for the plain grant of `rule`. Returns undefined if the proxy then has nothing
 * left to do: no header to change or log, and no TLS to originate.
 */
function withAllAllowed(filter: HttpFilter, rule: number): HttpFilter | undefined {
  const kept = filter.layers.flat().filter(({ match }) => hasMismatch(match));
  if (kept.length === 0 && filter.originatingTLS === undefined) return undefined;
  return { ...filter, layers: [[...kept, { rule, match: {} }]] };
}

function grantClauses<Match>(
  grants: readonly Grant[],
  listOf: (grant: Grant) => readonly Match[] | undefined,
): Clause<Match>[] {
  return grants.flatMap((grant) => (listOf(grant) ?? []).map((match) => ({ rule: grant.rule, match })));
}

/**
 * Returns a filter that allows only what all filters allow; undefined for an empty list. Filters of different kinds
 * together allow nothing, because no request is of two kinds.
 */
export function intersectFilters(filters: readonly RequestFilter[]): RequestFilter | undefined {
  const first = filters.find(({ kind }) => kind !== 'tls') ?? filters[0];
  if (first === undefined) return undefined;
  if (filters.some(({ kind }) => kind !== first.kind)) return { kind: first.kind, layers: [[]] };
  const layers = filters.flatMap((filter): unknown[] => filter.layers);
  return { ...(filters.find((filter) => 'originatingTLS' in filter) ?? first), layers } as RequestFilter;
}

/** Adds the secrets of the client's label to a TLS filter. A filter for another protocol is returned unchanged. */
export function withSecrets(filter: RequestFilter | undefined, label: LabelSecrets): RequestFilter {
  if (filter === undefined) return { kind: 'tls', layers: [], ...label };
  return filter.kind === 'tls' ? { ...filter, ...label } : filter;
}

/**
 * Adds the entries of the client's `weir.egress-deny`. Without a filter, ports 443 and 8443 get one for TLS, others for
 * HTTP.
 */
export function withDenials(
  filter: RequestFilter | undefined,
  denied: Denials,
  port: number,
): RequestFilter | undefined {
  if (denied.length === 0) return filter;
  if (filter && liftsDenials(filter, denied, port)) return { ...filter, layers: [[]], limits: 1 };
  if (filter?.kind === 'kafka') return filter;
  const base: RequestFilter = filter ?? { kind: TLS_PORTS.includes(port) ? 'tls' : 'http', layers: [] };
  return { ...base, denied: denied.map(({ rule, match }) => ({ rule, match: siteIn(base, match) })) };
}

/**
 * Whether a filter's proxy would pass what a denial refuses. The one for Kafka cannot check names, so it must not serve a
 * denied port of the name's server. Nor may sources that only restrict replace the proxy that enforces a denial: the one
 * for HTTP, too, would accept what the one for TLS refuses at that server.
 */
function liftsDenials({ kind, limits, layers }: RequestFilter, denied: Denials, port: number): boolean {
  const atServer = denied.filter(({ match }) => match.anyHost);
  const isTlsOnly = TLS_PORTS.includes(port) && atServer.length > 0;
  const isReplaced = limits === layers.length;
  if (kind === 'kafka') return isReplaced || isTlsOnly || atServer.some(({ match }) => !hasRequest(match));
  return kind === 'http' && isReplaced && isTlsOnly;
}

/** Keeps `anyHost` only for operations and to refuse other protocols, because it gives an address a filter of its own. */
function siteIn(filter: RequestFilter, { anyHost, ...site }: DeniedName): DeniedName {
  const isNeeded = filter.kind === 'tls' ? passesOtherProtocols(filter) : site.body !== undefined;
  return anyHost && isNeeded ? { ...site, anyHost } : site;
}
