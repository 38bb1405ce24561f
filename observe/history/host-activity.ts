/**
 * Collects one host's part of a container's activity: its edges in a time, when each was first used, and how much
 * traffic each period has. merge-activity.ts joins the parts of all hosts.
 *
 * A container can have thousands of edges to the outside, and a number for each edge and period would make the answer
 * large. So edges share a "series", which is a list of periods with their amounts. Only edges that a second host may
 * count too have a series for each peer.
 */
import { type api, eachInSteps, inTurns, remembering } from '../../base/core/index.ts';
import { isGeneratedName } from '../../base/identity/index.ts';
import { inCluster } from '../peer-names.ts';
import { add, type Amounts, NO_AMOUNTS, rowAmounts } from './amounts.ts';
import { type EdgeKey, OTHER, parseEnd, parseKey, TAB } from './edge-key.ts';
import { Column, EdgeTable, type Row } from './edge-table.ts';
import type { HostHistory } from './host-history.ts';
import { UNNAMED_NAME } from './merge-edges.ts';
import type { Span } from './period-files.ts';

/** The most rows for which the first use is found. The rows that were used last come first. */
const MAX_FIRST_SEEN = 100_000;

/**
 * The amounts of one period, in the short form in which hosts send them. Its times are in ms before the answer, because
 * the clocks of hosts may differ.
 */
type Sample = [
  startAgo: number,
  endAgo: number,
  amounts: [sent: number, received: number, connections: number, denials: number],
];

export interface Period {
  startAgo: number;
  endAgo: number;
  amounts: Amounts;
}

export interface HostActivity extends HostHistory {
  /** For the key of each row in the whole history, the start of its oldest period in ms since 1970. */
  firstSeen: [key: string, time: number][];
  /** The samples of each series, by `seriesKey`. */
  series: [key: string, samples: Sample[]][];
}

export function toPeriod([startAgo, endAgo, [sent, received, connections, denials]]: Sample): Period {
  return { startAgo, endAgo, amounts: { sent, received, connections, denials } };
}

/** Returns the key of the series that has the amounts of a row. It begins with a client and a server, as a row's key. */
export function seriesKey({ client, server, verdict, side }: EdgeKey): string {
  const shared = (end: string): string => (end.startsWith('outside\n') ? OTHER : end);
  return [shared(client), shared(server), verdict, side].join(TAB);
}

/** Returns whether an end is the service or container with this name, which is PROJECT/SERVICE or a container's. */
export function hasName(end: api.EdgeEnd, name: string): boolean {
  if (end.kind !== 'service' && end.kind !== 'container') return false;
  return name === inCluster(end.project === undefined ? end.name : `${end.project}/${end.name}`, end.cluster);
}

/** Adds up the periods of one container. Add the periods of a verdict from the newest to the oldest. */
export class ActivityCollector {
  /** A text that the key of each of the container's rows contains. */
  readonly keyPart: string;
  readonly #time: Span;
  readonly #isOwnEnd: (end: string) => boolean;
  readonly #table: EdgeTable;
  /** The keys of the rows that were used in the time. */
  readonly #used = new Set<string>();
  readonly #firstSeen = new Map<string, number>();
  readonly #series = new Map<string, Sample[]>();

  /** `time` ends now. `capacity` is the most rows in the result. */
  constructor(name: string, time: Span, capacity: number) {
    // Only the host that merges the answers can tell which containers with generated names have stopped.
    const isUnnamed = name.startsWith(UNNAMED_NAME);
    this.keyPart = isUnnamed ? 'container\n' : `\n${name.split('@')[0]!.split('/').toReversed().join('\n')}`;
    this.#isOwnEnd = remembering((text: string) => {
      const end = parseEnd(text);
      return isUnnamed ? end.kind === 'container' && isGeneratedName(end.name) : hasName(end, name);
    });
    [this.#time, this.#table] = [time, new EdgeTable(capacity)];
  }

  /** Returns whether the container is the client or the server in the key of a row or of a link. */
  isOwn(key: string): boolean {
    const { client, server } = parseKey(key);
    return this.#isOwnEnd(client) || this.#isOwnEnd(server);
  }

  /** Adds the container's rows among those of a period. */
  async add(period: Span, rows: readonly Row[]): Promise<void> {
    const samples = new Map<string, Amounts>();
    await inTurns(
      eachInSteps(rows, (row) => {
        const [key, totals] = row;
        if (!this.isOwn(key)) return;
        this.#noteUse(key, period);
        if (period.end < this.#time.start) return;
        if (totals[Column.lastSeen]! < this.#time.start && !this.#used.has(key)) return;
        this.#used.add(key);
        this.#table.merge([row]);
        // A full table counts the row under a less specific key.
        const [counted] = this.#table.rowOf(key);
        this.#noteUse(counted, period);
        const edge = parseKey(counted);
        const series = seriesKey(edge);
        samples.set(series, add(samples.get(series) ?? NO_AMOUNTS, rowAmounts(edge, totals)));
      }),
    );
    const ago = (time: number): number => Math.max(0, this.#time.end - time);
    for (const [key, { sent, received, connections, denials }] of samples) {
      const series = this.#series.get(key) ?? [];
      series.push([ago(period.start), ago(period.end), [sent, received, connections, denials]]);
      this.#series.set(key, series);
    }
  }

  result(): Pick<HostActivity, 'rows' | 'firstSeen' | 'series'> {
    return { rows: this.#table.rows(), firstSeen: [...this.#firstSeen], series: [...this.#series] };
  }

  #noteUse(key: string, { start }: Span): void {
    const known = this.#firstSeen.get(key);
    if (known === undefined ? this.#firstSeen.size < MAX_FIRST_SEEN : start < known)
      this.#firstSeen.set(key, start);
  }
}
