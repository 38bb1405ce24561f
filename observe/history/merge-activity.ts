/**
 * Joins what all hosts report about one container (host-activity.ts) into its edges and its chart.
 *
 * merge-edges.ts decides how much of the reported traffic counts, and the chart follows that decision. For example, if
 * the hosts of client and server each report 10 connections, the edge has 10. So half of each report counts, and the
 * chart gets half of each host's series. The points therefore add up to the totals of the edges.
 */
import { type api, eachInSteps, remembering, type Steps } from '../../base/core/index.ts';
import { ActivityChart } from './activity-chart.ts';
import { add, type Amounts, divide, multiply, NO_AMOUNTS, rowAmounts } from './amounts.ts';
import { parseEnd, parseKey, TAB } from './edge-key.ts';
import type { Row } from './edge-table.ts';
import { hasName, type HostActivity, seriesKey, toPeriod } from './host-activity.ts';
import { endJoiner, linkKey, mergeEdges } from './merge-edges.ts';

export interface ActivityQuery {
  name: string;
  seconds: number;
}

export interface MergeOptions extends ActivityQuery {
  /** The names of the containers that still exist. */
  running: ReadonlySet<string>;
  now: number;
}

/** For each row, the fraction of each of its amounts that counts. */
type Shares = Map<Row, Amounts>;

/** Returns the fraction of the amounts in the rows of an edge that the edge has. */
function edgeShare(edge: api.Edge, rows: readonly Row[]): Amounts {
  const denials = edge.verdict === 'denied' ? edge.drops + edge.requests : 0;
  const reported = rows.map(([key, totals]) => rowAmounts(parseKey(key), totals)).reduce(add);
  const { sentBytes: sent, receivedBytes: received, connections } = edge;
  return divide({ sent, received, connections, denials }, reported);
}

/** Returns, for each series of a host, the fraction of its amounts that counts. */
function* seriesShares(host: HostActivity, shares: Shares): Steps<Map<string, Amounts>> {
  const sums = new Map<string, { reported: Amounts; counted: Amounts }>();
  yield* eachInSteps(host.rows, (row) => {
    const [key, totals] = row;
    const edge = parseKey(key);
    const series = seriesKey(edge);
    const amounts = rowAmounts(edge, totals);
    const { reported = NO_AMOUNTS, counted = NO_AMOUNTS } = sums.get(series) ?? {};
    const part = multiply(amounts, shares.get(row) ?? NO_AMOUNTS);
    sums.set(series, { reported: add(reported, amounts), counted: add(counted, part) });
  });
  return new Map(Array.from(sums, ([series, { reported, counted }]) => [series, divide(counted, reported)]));
}

/** Adds the part of a host's series that counts to the chart. `isOwn` tells whether an end is the container. */
function* addSeries(
  chart: ActivityChart,
  host: HostActivity,
  shares: Shares,
  isOwn: (end: string) => boolean,
): Steps<void> {
  const shareOfSeries = yield* seriesShares(host, shares);
  for (const [key, samples] of host.series) {
    const { client, server } = parseKey(key);
    // Between two replicas of a service, the service is both client and server.
    const asClient = Number(isOwn(client));
    const asServer = Number(isOwn(server));
    for (const period of samples.map(toPeriod)) {
      const counted = multiply(period.amounts, shareOfSeries.get(key) ?? NO_AMOUNTS);
      const sent = asClient * counted.sent + asServer * counted.received;
      const received = asClient * counted.received + asServer * counted.sent;
      chart.add({ ...period, amounts: { ...counted, sent, received } });
    }
    yield;
  }
}

/**
 * Passes the container's edges to `addEdge`, and returns its chart. The totals include whole periods, so the chart
 * begins with the oldest of these if that began before the asked time.
 */
export function* mergeActivity(
  hosts: readonly HostActivity[],
  { name, seconds, running, now }: MergeOptions,
  addEdge: (edge: api.Edge) => void,
): Steps<Pick<api.Activity, 'stepSeconds' | 'points'>> {
  const join = endJoiner(running);
  const edgeName = (key: string): string => {
    const edge = parseKey(key);
    return linkKey({ ...edge, client: join(edge.client), server: join(edge.server) }) + TAB + edge.verdict;
  };
  const firstSeen = new Map<string, number>();
  for (const host of hosts)
    yield* eachInSteps(host.firstSeen, ([key, time]) => {
      const edge = edgeName(key);
      firstSeen.set(edge, Math.min(time, firstSeen.get(edge) ?? time));
    });
  const shares: Shares = new Map();
  yield* mergeEdges(hosts, running, (edge, rows) => {
    if (!hasName(edge.client, name) && !hasName(edge.server, name)) return;
    const share = edgeShare(edge, rows);
    for (const row of rows) shares.set(row, share);
    const [key] = rows[0]!;
    const first = Math.min(firstSeen.get(edgeName(key)) ?? Infinity, Date.parse(edge.lastSeen));
    addEdge({ ...edge, firstSeen: new Date(first).toISOString() });
  });
  const periods = hosts.flatMap(({ series }) => series.flatMap(([_key, samples]) => samples.map(toPeriod)));
  const chart = new ActivityChart(
    periods.reduce((most, { startAgo }) => Math.max(most, startAgo / 1000), seconds),
  );
  const isOwn = remembering((end: string) => hasName(parseEnd(join(end)), name));
  for (const host of hosts) yield* addSeries(chart, host, shares, isOwn);
  return { stepSeconds: chart.stepSeconds, points: chart.points(now) };
}
