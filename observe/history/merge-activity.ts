/**
 * Joins what all hosts report about one container (host-activity.ts) into its edges and its chart.
 *
 * merge-edges.ts decides how much of the reported traffic counts, and the chart follows that decision. For example, if
 * the hosts of client and server each report 10 connections, the edge has 10. So half of each report counts, and the
 * chart gets half of each host's series. The points therefore add up to the totals of the edges.
 */
import { type api, eachInSteps, remembering, type Steps } from '../../base/core/index.ts';
import { ActivityChart } from './activity-chart.ts';
import { parseEnd, parseKey, TAB } from './edge-key.ts';
import type { Row } from './edge-table.ts';
import {
  type Amounts,
  hasName,
  type HostActivity,
  noAmounts,
  rowAmounts,
  seriesKey,
} from './host-activity.ts';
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

function add(a: Amounts, b: Amounts): Amounts {
  return a.map((value, at) => value + b[at]!) as Amounts;
}

function multiply(a: Amounts, b: Amounts): Amounts {
  return a.map((value, at) => value * b[at]!) as Amounts;
}

function divide(a: Amounts, b: Amounts): Amounts {
  return a.map((value, at) => (b[at] === 0 ? 0 : value / b[at]!)) as Amounts;
}

/** Returns the fraction of the amounts in the rows of an edge that the edge has. */
function edgeShare(edge: api.Edge, rows: readonly Row[]): Amounts {
  const denials = edge.verdict === 'denied' ? edge.drops + edge.requests : 0;
  const reported = rows.map(([key, totals]) => rowAmounts(parseKey(key), totals)).reduce(add);
  return divide([edge.sentBytes, edge.receivedBytes, edge.connections, denials], reported);
}

/** Adds the part of a host's series that counts to the chart. `isOwn` tells whether an end is the container. */
function* addSeries(
  chart: ActivityChart,
  host: HostActivity,
  shares: Shares,
  isOwn: (end: string) => boolean,
): Steps<void> {
  const sums = new Map<string, { reported: Amounts; counted: Amounts }>();
  yield* eachInSteps(host.rows, (row) => {
    const edge = parseKey(row[0]);
    const [key, amounts] = [seriesKey(edge), rowAmounts(edge, row[1])];
    const { reported = noAmounts(), counted = noAmounts() } = sums.get(key) ?? {};
    const part = multiply(amounts, shares.get(row) ?? noAmounts());
    sums.set(key, { reported: add(reported, amounts), counted: add(counted, part) });
  });
  for (const [key, samples] of host.series) {
    const { reported = noAmounts(), counted = noAmounts() } = sums.get(key) ?? {};
    const { client, server } = parseKey(key);
    // Between two replicas of a service, the service is both client and server.
    const [asClient, asServer] = [Number(isOwn(client)), Number(isOwn(server))];
    for (const [startAgo, endAgo, amounts] of samples) {
      const [sent, received, ...counts] = multiply(amounts, divide(counted, reported));
      const bytes = [asClient * sent + asServer * received, asClient * received + asServer * sent] as const;
      chart.add([startAgo, endAgo, [...bytes, ...counts]]);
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
    const first = Math.min(firstSeen.get(edgeName(rows[0]![0])) ?? Infinity, Date.parse(edge.lastSeen));
    addEdge({ ...edge, firstSeen: new Date(first).toISOString() });
  });
  const samples = hosts.flatMap(({ series }) => series.flatMap(([, each]) => each));
  const chart = new ActivityChart(samples.reduce((most, [ago]) => Math.max(most, ago / 1000), seconds));
  const isOwn = remembering((end: string) => hasName(parseEnd(join(end)), name));
  for (const host of hosts) yield* addSeries(chart, host, shares, isOwn);
  return { stepSeconds: chart.stepSeconds, points: chart.points(now) };
}
