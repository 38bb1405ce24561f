/** The rules on requests that a port rule contains. */
import type { PortRule } from '../rule.ts';
import type { Clause, RequestFilter } from './filter.ts';

/** Whether a port rule allows only certain requests. An empty list does not restrict. */
export function hasRequestRules({ rules, serverNames }: PortRule): boolean {
  return [rules?.http, rules?.kafka, serverNames].some((list = []) => list.length > 0);
}

/**
 * Returns the filter that lets pass what one of the port rules allows, as one layer. A port speaks one protocol, so HTTP
 * wins over Kafka, and Kafka over TLS.
 */
export function unionOf(allowing: readonly Clause<PortRule>[]): RequestFilter {
  const clauses = <Match>(listOf: (rule: PortRule) => Match[] | undefined): Clause<Match>[] =>
    allowing.flatMap(({ rule, match }) => (listOf(match) ?? []).map((each) => ({ rule, match: each })));
  const http = clauses(({ rules }) => rules?.http);
  if (http.length > 0) return { kind: 'http', layers: [http] };
  const kafka = clauses(({ rules }) => rules?.kafka);
  if (kafka.length > 0) return { kind: 'kafka', layers: [kafka] };
  return { kind: 'tls', layers: [clauses(({ serverNames }) => serverNames)] };
}

/** Returns the filter that lets pass what all filters allow; undefined for none. No request is of two kinds. */
export function intersectionOf(filters: readonly RequestFilter[]): RequestFilter | undefined {
  // Server names restrict only TLS, so a filter of that kind cannot deny everything.
  const first = filters.find(({ kind }) => kind !== 'tls') ?? filters[0];
  if (first === undefined) return undefined;
  if (filters.some(({ kind }) => kind !== first.kind)) return { kind: first.kind, layers: [[]] };
  return { kind: first.kind, layers: filters.flatMap(({ layers }): unknown[] => layers) } as RequestFilter;
}
