/** The totals of edges in one period. Without room, an edge joins a less exact one, so sums stay right. */
import { edgeKey, endIn, endText, OTHER, parseEnd, parseKey, TAB } from './edge-key.ts';

/** The places of the numbers in a row. Files have them, so new ones go to the end. */
export const Column = {
  /** Milliseconds since 1970. */
  lastSeen: 0,
  maxLatencyMs: 1,
  opened: 2,
  accepted: 3,
  refused: 4,
  drops: 5,
  sent: 6,
  received: 7,
  requests: 8,
  errors: 9,
  /** Requests that have a latency, and its sum. */
  timed: 10,
  latencyMs: 11,
} as const;

export const COLUMNS = 12;
/** The columns before it have the largest value, the others the sum. */
const FIRST_SUM = Column.opened;

/** `flow` is the newest one as JSON, unless the edge is allowed. */
export type Row = [key: string, totals: number[], flow?: string];

/** Rows between one client and one server. A scan of ports or paths has no more. */
const MAX_CAUSES = 32;
const MAX_PORTS = 100;
/** One client gets this part of a table. */
const CLIENT_SHARE = 0.1;
/** All clients of another cluster get this part, because it chooses their names. */
const CLUSTER_SHARE = 0.25;
const OTHER_CONTAINERS = endText({ kind: 'container', name: 'other' });

export function addTotals(sum: number[], more: readonly number[]): void {
  for (let at = 0; at < FIRST_SUM; at++) sum[at] = Math.max(sum[at]!, more[at] ?? 0);
  for (let at = FIRST_SUM; at < COLUMNS; at++) sum[at]! += more[at] ?? 0;
}

export const noTotals = (): number[] => [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

export class EdgeTable {
  readonly #capacity: number;
  readonly #rows = new Map<string, Row>();
  /** Number of rows by client, and by client and server. */
  readonly #counts = new Map<string, number>();
  /** Number of rows by the other cluster of the client. */
  readonly #ofClusters = new Map<string, number>();

  /** The row that came after another one. Files are sorted, and comparing a key costs less than looking it up. */
  readonly #next = new Map<Row | undefined, Row>();

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#rows.size;
  }

  rows(): Row[] {
    return [...this.#rows.values()];
  }

  /** Returns the row in which an edge is counted. */
  rowOf(key: string): Row {
    return this.#rows.get(key) ?? this.#admit(this.#withinShare(key));
  }

  merge(rows: Iterable<Row>): void {
    let last: Row | undefined;
    for (const [key, totals, flow] of rows) {
      const likely = this.#next.get(last);
      const row = likely?.[0] === key ? likely : this.rowOf(key);
      if (row !== likely) this.#next.set(last, row);
      last = row;
      if (
        flow !== undefined &&
        (row[2] === undefined || totals[Column.lastSeen]! >= row[1][Column.lastSeen]!)
      )
        row[2] = flow;
      addTotals(row[1], totals);
    }
  }

  /** Returns the key without its ends if the cluster of the client has used up its share. */
  #withinShare(key: string): string {
    const { cluster } = parseEnd(key.slice(0, key.indexOf(TAB)));
    if (cluster === undefined) return key;
    if ((this.#ofClusters.get(cluster) ?? 0) < this.#capacity * CLUSTER_SHARE) return key;
    const client = endIn(OTHER_CONTAINERS, cluster);
    return edgeKey({ ...parseKey(key), client, server: OTHER, port: '', cause: '' });
  }

  #admit(wanted: string): Row {
    const afterClient = wanted.indexOf(TAB);
    const [client, pair] = [
      wanted.slice(0, afterClient),
      wanted.slice(0, wanted.indexOf(TAB, afterClient + 1)),
    ];
    const [ofClient, ofPair] = [this.#counts.get(client) ?? 0, this.#counts.get(pair) ?? 0];
    const key = this.#fitting(wanted, ofClient, ofPair);
    const known = this.#rows.get(key);
    if (known !== undefined) return known;
    const row: Row = [key, noTotals()];
    this.#rows.set(key, row);
    if (this.size <= this.#capacity) this.#counts.set(client, ofClient + 1);
    const { cluster } = parseEnd(client);
    if (cluster !== undefined) this.#ofClusters.set(cluster, (this.#ofClusters.get(cluster) ?? 0) + 1);
    if (key.startsWith(pair)) this.#counts.set(pair, ofPair + 1);
    return row;
  }

  #fitting(key: string, ofClient: number, ofPair: number): string {
    const [isFull, hasMany] = [this.size >= this.#capacity, ofClient >= this.#capacity * CLIENT_SHARE];
    if (!isFull && !hasMany && ofPair < MAX_CAUSES) return key;
    const edge = { ...parseKey(key), cause: '' };
    if (isFull) return edgeKey({ ...edge, client: OTHER, server: OTHER, port: '' });
    if (hasMany) return edgeKey({ ...edge, server: OTHER, port: '' });
    return edgeKey(ofPair < MAX_PORTS ? edge : { ...edge, port: '' });
  }
}
