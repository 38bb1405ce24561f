/**
 * Converts filters to texts, so that callers can compare them or use them as keys. A filter holds the HTTP, Kafka or
 * TLS rules that the proxy applies to one side of a connection (filter.ts). It has one "layer" for each source of
 * rules, and each layer lists "clauses", the alternatives that it allows.
 *
 * `filterText` differs if anything differs. `filterContent` is equal for filters that allow the same with other rule
 * numbers, so that removing an unrelated rule does not make a filter look changed.
 */
import type { RequestFilter } from './filter.ts';

/** Returns a function that computes a text once for each filter. */
function cached(compute: (filter: RequestFilter) => string): (filter: RequestFilter) => string {
  const texts = new WeakMap<RequestFilter, string>();
  return (filter) => {
    const text = texts.get(filter) ?? compute(filter);
    texts.set(filter, text);
    return text;
  };
}

/** Returns the whole filter as JSON, with the numbers of its rules. */
export const filterText = cached((filter) => JSON.stringify(filter));

/**
 * Returns what a filter allows, without the numbers of its rules, which change when other rules are removed. Each kind of
 * clause gets another shape, so that different kinds never have the same text.
 */
export const filterContent = cached(({ kind, layers, limits: _, denied = [], ...others }) => {
  const clauses = layers.map((layer) =>
    layer.map((clause) => {
      if ('isLearning' in clause) return { ...clause, rule: 0 };
      if ('inside' in clause) return [clause.match, clause.inside];
      return 'isTlsOnly' in clause ? [clause.match] : clause.match;
    }),
  );
  return JSON.stringify([kind, clauses, ...Object.entries(others), ...denied.map(({ match }) => match)]);
});
