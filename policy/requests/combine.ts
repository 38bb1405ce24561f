/** Combines the rules that allow a connection into its filter. */
import type { HttpRule } from '../rule.ts';
import type { Denials } from './denials.ts';
import type { Clause, HttpFilter, NameClause, RequestFilter, TlsFilter } from './filter.ts';
import { isHttp, type PortPart } from './port-rule.ts';
import { hasEffect, hasMismatch } from './server-name.ts';

const TLS_PORTS = [443, 8443];

export type LabelSecrets = Pick<TlsFilter, 'secrets' | 'secretPort' | 'missing'>;

/** What one item allows on a connection. */
export interface Grant {
  rule: number;
  /** Undefined if it allows all requests. */
  requests: PortPart | undefined;
  /** The DNS names of the item. */
  names: readonly string[];
}

/**
 * Returns the filter that lets pass what one of the grants allows, as one layer; undefined if no proxy is needed. A port
 * speaks one protocol, so HTTP inside TLS wins over plain HTTP, that over Kafka, and Kafka over server names.
 *
 * A plain grant lifts all restrictions, but not what else the proxy does: it still ends and opens TLS with the secrets of
 * a rule, and acts on headers.
 */
export function uniteGrants(grants: readonly Grant[]): RequestFilter | undefined {
  const opened = grants.flatMap(({ rule, requests }) =>
    (requests?.opened ?? []).map((clause) => ({ rule, ...clause })),
  );
  if (opened.length > 0) return withOpened(grants, opened);
  const plain = grants.find(({ requests }) => requests === undefined);
  const http = uniteHttp(grants);
  if (plain !== undefined) return lifted(http, plain.rule);
  if (http.layers.flat().length > 0) return http;
  const kafka = grantClauses(grants, ({ requests }) => requests?.rules?.kafka);
  if (kafka.length > 0) return { kind: 'kafka', layers: [kafka] };
  return { kind: 'tls', layers: [grants.flatMap(nameClauses)] };
}

function nameClauses({ rule, requests }: Grant): NameClause[] {
  const { serverNames = [], otherProtocols } = requests ?? {};
  return serverNames.map((match) => ({ rule, match, ...(!otherProtocols && { isTlsOnly: true }) }));
}

/** A plain grant for DNS names counts for these names only: the opened ones may merely share an address with them. */
function withOpened(grants: readonly Grant[], opened: NameClause[]): TlsFilter | undefined {
  const open = grants.find(({ requests, names }) => requests === undefined && names.length === 0);
  if (open !== undefined) {
    const kept = opened.filter(hasEffect);
    return kept.length === 0
      ? undefined
      : { kind: 'tls', layers: [[...kept, { rule: open.rule, match: '' }]] };
  }
  const plain = grants.flatMap((grant) => {
    if (grant.requests === undefined) return grantClauses([grant], ({ names }) => names);
    return isHttp(grant.requests) ? [] : nameClauses(grant);
  });
  return { kind: 'tls', layers: [[...opened, ...plain]] };
}

function uniteHttp(grants: readonly Grant[]): HttpFilter {
  const clauses = grantClauses<HttpRule>(grants, ({ requests }) => {
    if (requests === undefined || !isHttp(requests)) return [];
    return requests.rules?.http?.length ? requests.rules.http : [{}];
  });
  const [originatingTLS] = grants.flatMap(({ requests }) => requests?.originatingTLS?.secret ?? []);
  return { kind: 'http', layers: [clauses], ...(originatingTLS && { originatingTLS }) };
}

function lifted(filter: HttpFilter, rule: number): HttpFilter | undefined {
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

/** Returns the filter that lets pass what all filters allow; undefined for none. No request is of two kinds. */
export function intersectFilters(filters: readonly RequestFilter[]): RequestFilter | undefined {
  const first = filters.find(({ kind }) => kind !== 'tls') ?? filters[0];
  if (first === undefined) return undefined;
  if (filters.some(({ kind }) => kind !== first.kind)) return { kind: first.kind, layers: [[]] };
  const layers = filters.flatMap((filter): unknown[] => filter.layers);
  return { ...(filters.find((filter) => 'originatingTLS' in filter) ?? first), layers } as RequestFilter;
}

/** Adds the secrets of the client's label. Rules for another protocol on the port leave no TLS to put them into. */
export function withSecrets(filter: RequestFilter | undefined, label: LabelSecrets): RequestFilter {
  if (filter === undefined) return { kind: 'tls', layers: [], ...label };
  return filter.kind === 'tls' ? { ...filter, ...label } : filter;
}

/** Adds the entries of the client's `weir.egress-deny`. Without other rules, the port says which protocol it has. */
export function withDenials(
  filter: RequestFilter | undefined,
  denied: Denials,
  port: number,
): RequestFilter | undefined {
  if (denied.length === 0 || filter?.kind === 'kafka') return filter;
  return { ...(filter ?? { kind: TLS_PORTS.includes(port) ? 'tls' : 'http', layers: [] }), denied };
}
