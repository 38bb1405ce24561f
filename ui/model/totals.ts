/** Sums of the history's numbers, and what they say about the health of an edge. */
import type { api } from '../../base/core/index.ts';

const COUNTS = [
  'connections',
  'refused',
  'unanswered',
  'drops',
  'sentBytes',
  'receivedBytes',
  'requests',
  'errors',
] as const;
/** That of the alert in examples/monitoring. */
const MAX_ERRORS = 0.05;
const MAX_FAILED_CONNECTIONS = 0.5;

export type Totals = Pick<api.Edge, (typeof COUNTS)[number] | 'meanLatencyMs' | 'maxLatencyMs'>;

export function sumTotals(all: readonly Totals[]): Totals {
  const sum = {} as Totals;
  for (const name of COUNTS) sum[name] = all.reduce((total, each) => total + each[name], 0);
  let [weights, weighted] = [0, 0];
  for (const { meanLatencyMs, maxLatencyMs = 0, requests } of all) {
    if (meanLatencyMs === undefined) continue;
    weights += requests || 1;
    weighted += meanLatencyMs * (requests || 1);
    sum.meanLatencyMs = weighted / weights;
    sum.maxLatencyMs = Math.max(sum.maxLatencyMs ?? 0, maxLatencyMs);
  }
  return sum;
}

/** Brings the totals of a long time up to those of its last part, which were read later. */
export function atLeast(long: api.Edge | undefined, recent: api.Edge): api.Edge {
  if (long === undefined) return recent;
  const edge = { ...recent, ...long, lastSeen: recent.lastSeen };
  for (const name of COUNTS) edge[name] = Math.max(long[name], recent[name]);
  return edge;
}

const countAttempts = ({ connections, refused, unanswered }: Totals): number =>
  connections + refused + unanswered;

/** Requests or connections, whichever are more, and drops. A request is not counted again as its connection. */
export const countEvents = (totals: Totals): number =>
  Math.max(countAttempts(totals), totals.requests) + totals.drops;

/** Returns a short text if too many requests or connections fail. UDP needs no answer. */
export function troubleText(totals: Totals & { protocol?: string }): string | undefined {
  const { errors, requests, refused } = totals;
  const unanswered = totals.protocol === 'UDP' ? 0 : totals.unanswered;
  if (refused + unanswered > countAttempts(totals) * MAX_FAILED_CONNECTIONS)
    return refused >= unanswered ? 'refused' : 'unanswered';
  if (errors > requests * MAX_ERRORS) return `${Math.round((errors / requests) * 100)}% errors`;
  return undefined;
}
