/**
 * Turns a query, such as that of `weir observe --verdict DROPPED --since 5m`, into a function that tests whether a flow
 * matches. Queries come as JSON from clients of the API or from other hosts, so their shape is checked too.
 *
 * A query has lists of filters, such as `{ verdict: ['DROPPED'], destinationPort: ['80', '443'] }`. A flow matches a
 * filter if it matches every field, and a field if it matches one of its values (fields.ts).
 */
import { type api, UserError } from '../../base/core/index.ts';
import { type FieldName, FIELDS, type FlowTest } from './fields.ts';
import { invalidValue } from './text-match.ts';

export interface FlowFilters {
  allow?: readonly api.FlowFilter[] | undefined;
  deny?: readonly api.FlowFilter[] | undefined;
}

const MAX_ITEMS = 256;
const MAX_VALUE_LENGTH = 1024;
const QUERY_FIELDS = ['allow', 'deny', 'since', 'until', 'last', 'first', 'follow', 'scope'];
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.(\d{1,9}))?(?:Z|[+-]\d\d:\d\d)$/i;

function invalid(message: string, hint?: string): UserError {
  return new UserError('REQUEST_INVALID', message, hint === undefined ? {} : { hint });
}

/** Checks that a value is a list within the limit, and returns it. A missing list becomes an empty one. */
function checkedList<T>(list: readonly T[] | undefined, name: string): readonly T[] {
  if (list === undefined) return [];
  if (Array.isArray(list) && list.length <= MAX_ITEMS) return list as T[];
  throw invalid(`${name} must be a list of at most ${MAX_ITEMS} entries`);
}

function checkFields(value: unknown, name: string, known: readonly string[]): void {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw invalid(`${name} must be an object`);
  const extra = Object.keys(value).find((key) => !known.includes(key));
  if (extra !== undefined) throw invalidValue(extra, `a field of ${name}`, `known: ${known.join(', ')}`);
}

/**
 * Returns tests that limit names to containers of this cluster, unless the filter has a cluster for the same end. So
 * `web` does not match a container of that name in another cluster.
 */
function ownClusterTests(filter: api.FlowFilter): FlowTest[][] {
  const has = (field: FieldName): boolean => (filter[field]?.length ?? 0) > 0;
  return (['source', 'destination'] as const)
    .filter((end) => (has(`${end}Pod`) || has(`${end}Workload`)) && !has(`${end}ClusterName`))
    .map((end) => [(flow) => flow[end].cluster === undefined]);
}

function filterTest(filter: api.FlowFilter): FlowTest {
  checkFields(filter, 'a filter', Object.keys(FIELDS));
  const fields = Object.entries(filter)
    .map(([name, values]) =>
      checkedList<unknown>(values, name).map((value) => {
        if (typeof value !== 'string' || value === '' || value.length > MAX_VALUE_LENGTH)
          throw invalid(`a value of ${name} must be a text of 1 to ${MAX_VALUE_LENGTH} characters`);
        return FIELDS[name as FieldName](value);
      }),
    )
    .filter((tests) => tests.length > 0)
    .concat(ownClusterTests(filter));
  return (flow) => fields.every((tests) => tests.some((test) => test(flow)));
}

/**
 * Returns a test that a flow passes if it matches one of `allow` (or `allow` is empty) and none of `deny`. Throws
 * UserError for a bad value.
 */
export function compileFlowFilters({ allow, deny }: FlowFilters): FlowTest {
  const allowed = checkedList(allow, 'allow').map(filterTest);
  const denied = checkedList(deny, 'deny').map(filterTest);
  return (flow) =>
    (allowed.length === 0 || allowed.some((test) => test(flow))) && !denied.some((test) => test(flow));
}

/** Returns a time as flows have it, in UTC with nanoseconds, so that times compare as texts. */
export function flowTime(text: string): string {
  const [found, fraction = ''] = (typeof text === 'string' && TIME.exec(text)) || [];
  const date = new Date(found ?? Number.NaN);
  if (Number.isNaN(date.getTime())) throw invalidValue(text, 'a time', 'write 2026-01-31T12:00:00Z');
  return `${date.toISOString().slice(0, -4)}${fraction.padEnd(9, '0')}Z`;
}

function checkOptions(query: api.FlowQuery): void {
  checkFields(query, 'the query', QUERY_FIELDS);
  for (const name of ['first', 'last'] as const) {
    const count = query[name];
    if (count !== undefined && !(Number.isInteger(count) && count >= 0))
      throw invalid(`${name} must be a whole number, 0 or more`);
  }
  if (query.first !== undefined && query.last !== undefined) throw invalid('give first or last, not both');
  if (![undefined, true, false].includes(query.follow)) throw invalid('follow must be true or false');
  if (![undefined, 'cluster', 'local'].includes(query.scope)) throw invalid('scope must be cluster or local');
}

/** Checks a whole query, and returns the test for its filters and times. */
export function compileFlowQuery(query: api.FlowQuery): FlowTest {
  checkOptions(query);
  const passes = compileFlowFilters(query);
  const since = query.since === undefined ? '' : flowTime(query.since);
  const until = query.until === undefined ? undefined : flowTime(query.until);
  return (flow) => flow.time >= since && (until === undefined || flow.time <= until) && passes(flow);
}
