/**
 * A table of traffic totals for one span of time (a period), from which `weir top` and `weir ui` show who has talked to
 * whom. It has one row for each edge, and for a denial also for each cause. The row's key encodes these (edge-key.ts).
 *
 * Containers can cause any number of edges, so the rows are limited. When a limit is reached, traffic is not discarded,
 * but counted in a less specific row: without its cause, port, server or client. So the sums stay correct. For example,
 * a port scan gets rows for its first 100 ports, and one row without a port for all the rest.
 */
import { clusterOfEnd, edgeKey, endIn, endText, OTHER, parseKey, TAB } from './edge-key.ts';

/** The positions of the numbers in a row. Files use the same positions, so add new columns at the end. */
export const Column = {
  /** The time in milliseconds since 1970. */
  lastSeen: 0,
  maxLatencyMs: 1,
  /** Attempts to connect, and how many of them the server has accepted or refused. */
  opened: 2,
  accepted: 3,
  refused: 4,
  drops: 5,
  /** Bytes that the client has sent and received. */
  sent: 6,
  received: 7,
  requests: 8,
  errors: 9,
  /** The number of requests that have a latency, and the sum of these latencies. */
  timed: 10,
  latencyMs: 11,
} as const;

export const COLUMNS = 12;
/** When rows are merged, the columns before this one keep the larger value, and the others are added. */
export const FIRST_SUM = Column.opened;

/** An edge with its totals. For a denied or audited edge, `flow` is its newest flow as JSON. */
export type Row = [key: string, totals: number[], flow?: string];

/**
 * With MAX_CAUSES rows between one client and one server, new rows omit the cause of a denial, and with MAX_PORTS also
 * the port. So a port scan cannot fill the table.
 */
const MAX_CAUSES = 32;
const MAX_PORTS = 100;
/** The fraction of a table's rows that one client can use. */
const CLIENT_SHARE = 0.1;
/** The fraction that all clients of another cluster can use together. That cluster could invent any number of names. */
const CLUSTER_SHARE = 0.25;
const OTHER_CONTAINERS = endText({ kind: 'container', name: 'other' });

/** Merges the totals `added` into `sum`. */
export function addTotals(sum: number[], added: readonly number[]): void {
  for (let at = 0; at < FIRST_SUM; at++) sum[at] = Math.max(sum[at]!, added[at] ?? 0);
  for (let at = FIRST_SUM; at < COLUMNS; at++) sum[at]! += added[at] ?? 0;
}

/** Stores a flow in a row if it is the newest. Call it before the totals of the flow's period are added. */
function keepNewerFlow(row: Row, flow: string, lastSeen: number): void {
  if (row[2] === undefined || lastSeen >= row[1][Column.lastSeen]!) row[2] = flow;
}

export const noTotals = (): number[] => [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

export class EdgeTable {
  readonly #capacity: number;
  readonly #rows = new Map<string, Row>();
  /** The number of rows of each client, in all and by server. */
  readonly #counts = new Map<string, { rows: number; servers: Map<string, number> }>();
  /** Number of rows by the other cluster of the client. */
  readonly #ofClusters = new Map<string, number>();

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
    return (
      this.#rows.get(key) ?? this.#admit(this.#ofClusters.size === 0 ? key : this.#withinClusterLimit(key))
    );
  }

  /** Adds the rows of another table or file to this one. */
  merge(rows: Iterable<Row>): void {
    for (const [key, totals, flow] of rows) {
      const row = this.rowOf(key);
      if (flow !== undefined) keepNewerFlow(row, flow, totals[Column.lastSeen]!);
      addTotals(row[1], totals);
    }
  }

  /**
   * If the client is in another cluster that has used up `CLUSTER_SHARE`, returns the key of that cluster's row for all
   * other traffic. Otherwise returns the key unchanged.
   */
  #withinClusterLimit(key: string): string {
    const cluster = clusterOfEnd(key.slice(0, key.indexOf(TAB)));
    if (cluster === undefined) return key;
    if ((this.#ofClusters.get(cluster) ?? 0) < this.#capacity * CLUSTER_SHARE) return key;
    const client = endIn(OTHER_CONTAINERS, cluster);
    return edgeKey({ ...parseKey(key), client, server: OTHER, port: '', cause: '' });
  }

  /** Returns the row for a key that has none: a new row, or a less specific one if a limit is reached. */
  #admit(wanted: string): Row {
    const afterClient = wanted.indexOf(TAB);
    const pair = wanted.slice(0, wanted.indexOf(TAB, afterClient + 1));
    const [client, server] = [wanted.slice(0, afterClient), pair.slice(afterClient + 1)];
    const counts = this.#counts.get(client) ?? { rows: 0, servers: new Map<string, number>() };
    const pairRows = counts.servers.get(server) ?? 0;
    const key = this.#keyWithinLimits(wanted, counts.rows, pairRows);
    const known = this.#rows.get(key);
    if (known !== undefined) return known;
    const row: Row = [key, noTotals()];
    this.#rows.set(key, row);
    if (counts.rows++ === 0 && this.size <= this.#capacity) this.#counts.set(client, counts);
    const cluster = clusterOfEnd(client);
    if (cluster !== undefined) this.#ofClusters.set(cluster, (this.#ofClusters.get(cluster) ?? 0) + 1);
    if (key.startsWith(pair)) counts.servers.set(server, pairRows + 1);
    return row;
  }

  /**
   * Returns the key, made less specific as the limits require. `clientRows` is the number of rows that its client has,
   * and `pairRows` the number between that client and its server.
   */
  #keyWithinLimits(key: string, clientRows: number, pairRows: number): string {
    const [isFull, isClientFull] = [this.size >= this.#capacity, clientRows >= this.#capacity * CLIENT_SHARE];
    if (!isFull && !isClientFull && pairRows < MAX_CAUSES) return key;
    const edge = { ...parseKey(key), cause: '' };
    if (isFull) return edgeKey({ ...edge, client: OTHER, server: OTHER, port: '' });
    if (isClientFull) return edgeKey({ ...edge, server: OTHER, port: '' });
    return edgeKey(pairRows < MAX_PORTS ? edge : { ...edge, port: '' });
  }
}
