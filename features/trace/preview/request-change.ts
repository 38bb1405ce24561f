/** Compares the rules on requests of two policies. */
import { decideFilter, filterContent, type RequestFilter, TCP } from '../../../policy/index.ts';
import { type Flow, isAllowed, type SideEntries } from './entry-index.ts';
import { isAdjacent, type Port, type PortRange, splitPorts } from './port-ranges.ts';

export interface RequestDifference {
  /** "added" also stands for rules of another protocol than before. Both reset open connections. */
  change: 'added' | 'changed' | 'removed';
  /** Labels of the rules on requests that apply, in the old policy and in the new one. */
  ruleLabels: string[];
}

/** Returns how the rules on requests change for a connection; undefined if they do not, or the new policy denies it. */
export function compareRequests(
  before: SideEntries[],
  after: SideEntries[],
  flow: Flow,
): RequestDifference | undefined {
  const [old, next] = [requestFilters(before, flow), requestFilters(after, flow)];
  const changes = next.map((filter, side) => filterChange(old[side], filter));
  if (changes.every((change) => change === undefined) || !isAllowed(after, flow)) return undefined;
  const isKept = next.some((filter) => filter !== undefined);
  const change = changes.includes('added') ? 'added' : isKept ? 'changed' : 'removed';
  return { change, ruleLabels: [...new Set([...filterLabels(before, old), ...filterLabels(after, next)])] };
}

/** Returns the TCP ports on which the rules on requests between two peers change. */
export function compareRequestPorts(
  before: SideEntries[],
  after: SideEntries[],
  published: readonly Port[],
): (PortRange & RequestDifference)[] {
  const sides = [...before, ...after];
  const restricted = sides.flatMap(({ requests }) => requests.map((entry) => ({ ...entry, protocol: TCP })));
  const open = published
    .filter(({ protocol }) => protocol === TCP)
    .map((port) => ({ ...port, portBits: 16 }));
  const ranges = splitPorts([...restricted, ...open, ...sides.flatMap(({ entries }) => entries)]);
  const changes: (PortRange & RequestDifference)[] = [];
  for (const range of ranges.filter(({ protocol }) => protocol === TCP)) {
    const flow = {
      protocol: TCP,
      port: range.first,
      published: open.some(({ port }) => port === range.first),
    };
    const found = compareRequests(before, after, flow);
    const previous = changes.at(-1);
    if (found === undefined) continue;
    if (previous?.change === found.change && isAdjacent(previous, range)) {
      previous.last = range.last;
      previous.ruleLabels = [...new Set([...previous.ruleLabels, ...found.ruleLabels])];
    } else changes.push({ ...range, ...found });
  }
  return changes;
}

type Filter = RequestFilter | undefined;

function requestFilters(sides: SideEntries[], flow: Flow): Filter[] {
  return sides.map(({ requests, direction, peer, sameNetwork }) =>
    decideFilter(requests, { direction, peer, sameNetwork, ...flow }),
  );
}

function filterChange(before: Filter, after: Filter): RequestDifference['change'] | undefined {
  if (after === undefined) return before && 'removed';
  if (before?.kind !== after.kind) return 'added';
  return filterContent(before) === filterContent(after) ? undefined : 'changed';
}

function filterLabels(sides: SideEntries[], filters: Filter[]): string[] {
  return sides.flatMap(({ rules }, side) =>
    (filters[side]?.layers ?? []).flatMap((layer) =>
      layer.flatMap(({ rule }) => rules[rule - 1]?.rule.labels ?? []),
    ),
  );
}
