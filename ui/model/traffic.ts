/**
 * Holds all that the web page of `weir ui` knows about traffic: the rows of its table of flows, and the edges of its
 * map. A "row" is a flow with its two ends. An "edge" is the line from one box of the map (a "party") to another, for
 * one outcome: allowed, denied or audited (edge.ts).
 *
 * Three sources arrive at different times, and are merged into the same edges: the stream of flows, the list of open
 * connections, and the history. A "part" is one entry of the history (`api.Edge`): one client, server, port and
 * verdict. An edge is removed when no source has it any more. Rows and edges with flows are limited, because the page
 * may stay open for any time. Each answer of the other two sources replaces the last one.
 */
// past the index: the index needs Node.js
import { ABSENCE_DROP_REASONS } from '../../base/core/drop-reasons.ts';
import type { api } from '../../base/core/index.ts';
import { AllowedSince } from './allowed-since.ts';
import { ConnectionRows } from './connection-rows.ts';
import { Edge, type Link, type Row } from './edge.ts';
import { DNS_PORT, flowOutcome } from './flow-text.ts';
import { keep } from './keep.ts';
import { OTHER_SERVERS, outside, flowParties, type Party, partyOfEnd } from './party.ts';

const MAX_ROWS = 10_000;
/** The maximum number of edges that keep their flows. */
const MAX_EDGES = 3000;

export interface OpenLink {
  from: Party;
  to: Party;
  port: string;
}

/** Whether this is an allowed DNS query to the host or to an external server. The map leaves these out. */
const isAllowedQuery = ({ to, outcome }: Link, port: number | undefined): boolean =>
  outcome === 'allowed' && port === DNS_PORT && (to.kind === 'outside' || to.kind === 'host');

/**
 * Returns whether the map shows a flow. Answered DNS queries, late replies and the neighbor traffic of starting
 * containers would only clutter it.
 */
function isOnMap(row: Row): boolean {
  const { flow, outcome } = row;
  const { node = flow.node, port, ip } = flow.destination;
  // an allowed flow counts only on the server's host, which makes the final decision
  if (outcome === 'allowed' && (node !== flow.node || flow.type === 'dns')) return false;
  if (ABSENCE_DROP_REASONS.has(flow.reasonCode) && flow.type === 'drop') return false; // the history has it as unanswered
  // a multicast address, or no address at all
  const isMulticastOrEmpty = /^(ff|2(2[4-9]|3\d)\.|::$|$)/.test(ip);
  return (
    !isAllowedQuery(row, port) &&
    flow.ctState !== 'reply' &&
    flow.ctState !== 'related' &&
    !isMulticastOrEmpty
  );
}

export class Traffic {
  /** The newest flows, the oldest first. */
  rows: Row[] = [];
  /** The same flows, joined into one row for each connection. */
  readonly connections = new ConnectionRows();
  readonly allowedSince = new AllowedSince();
  readonly edges = new Map<string, Edge>();
  /** The time that the recent totals of the edges cover. */
  recentSeconds = 1;
  #count = 0;
  #recent: readonly api.Edge[] = [];
  /** The edges that have flows, the least recently used first. */
  readonly #withFlows = new Map<string, Edge>();
  /** The external server that a client has last reached at an address, by client and address. */
  readonly #serverAt = new Map<string, Party>();
  /** The names of hosts by their address. */
  #hosts = new Map<string, string>();

  add(flow: api.Flow): void {
    const [from, to] = flowParties(flow);
    const row = { id: ++this.#count, ms: Date.parse(flow.time), flow, from, to, outcome: flowOutcome(flow) };
    this.connections.add(row);
    this.allowedSince.add(flow);
    if (this.rows.push(row) > MAX_ROWS * 1.1) {
      this.rows = this.rows.slice(-MAX_ROWS);
      this.connections.dropBefore(this.rows[0]!.id);
    }
    if (!isOnMap(row)) return;
    if (to.kind === 'outside' && row.outcome === 'allowed')
      keep(this.#serverAt, `${from.id} ${flow.destination.ip}`, to, MAX_EDGES);
    this.#addToEdge(row);
  }

  /** Returns the denials on the map that are older than today's rules, and that have not been traced under them. */
  untraced(): api.Flow[] {
    return [...this.edges.values()]
      .filter(({ outcome, from }) => outcome !== 'allowed' && from.kind !== 'outside')
      .flatMap(({ cases }) => [...cases.values()].filter((flow) => this.allowedSince.needsTrace(flow)));
  }

  #addToEdge(row: Row): void {
    const edge = this.#findEdge(row);
    edge.addRow(row);
    const oldest = keep(this.#withFlows, edge.id, edge, MAX_EDGES);
    if (oldest !== undefined) this.#forget('flows', [oldest]);
  }

  /** Replaces the history of the chosen period. */
  setTotals(parts: readonly api.Edge[]): void {
    this.#forget('recent');
    this.#forget('totals');
    for (const part of parts) this.#edgeOfPart(part)?.addTotals(part);
    for (const part of this.#recent) this.#edgeOfPart(part)?.addRecent(part);
  }

  /** Replaces the history of the last minute. Its edges stay until the next totals come. */
  setRecent({ edges, hosts }: Pick<api.History, 'edges' | 'hosts'>): void {
    this.#recent = edges;
    this.recentSeconds = Math.max(1, ...hosts.map(({ seconds = 0 }) => seconds));
    this.#forget('recent');
    for (const part of edges) this.#edgeOfPart(part)?.addRecent(part);
  }

  /** Sets the names of the hosts, and merges their edges: flows identify other hosts by address, and the history by name. */
  setHosts(nodes: readonly Pick<api.Node, 'name' | 'address'>[]): void {
    this.#hosts = new Map(nodes.map(({ address, name }) => [address, name]));
    const isRenamed = ({ from, to }: Edge): boolean =>
      this.#withHostName(from) !== from || this.#withHostName(to) !== to;
    for (const edge of [...this.edges.values()].filter(isRenamed)) {
      const { rows } = edge;
      this.#forget('flows', [edge]);
      for (const row of rows) this.#addToEdge(row);
    }
  }

  /** Replaces the open connections. */
  setOpen(links: readonly OpenLink[]): void {
    this.#forget('open');
    for (const { from, to, port } of links) {
      // an open connection has only an address; use the name under which the client has reached that address
      const named = to.kind === 'outside' ? this.#serverAt.get(`${from.id} ${to.name}`) : undefined;
      const ends = { from, to: named ?? to };
      // a connection that only audit mode lets through must not look allowed
      const audited = this.edges.get(`${from.id} ${ends.to.id} audited`);
      const isAudited = audited?.summary.ports.includes(port) === true;
      (isAudited ? audited : this.#findEdge({ ...ends, outcome: 'allowed' })).addOpen(port);
    }
  }

  /** Clears one kind of data from the edges, and removes those that are then empty. */
  #forget(what: Parameters<Edge['forget']>[0], edges: Iterable<Edge> = this.edges.values()): void {
    for (const edge of edges) {
      edge.forget(what);
      if (edge.isEmpty && this.edges.get(edge.id) === edge) this.edges.delete(edge.id);
    }
  }

  #edgeOfPart({ client, server, verdict, port, flows = [] }: api.Edge): Edge | undefined {
    for (const flow of flows) this.allowedSince.add(flow);
    const to =
      // "other" is the history's name for the external servers that it does not keep apart
      server.kind === 'outside' && server.name === 'other' ? outside(OTHER_SERVERS) : partyOfEnd(server);
    const link = { from: partyOfEnd(client), to, outcome: verdict };
    return isAllowedQuery(link, port) ? undefined : this.#findEdge(link);
  }

  /** Returns a host under its name if it is given by its address. Returns other parties unchanged. */
  #withHostName(party: Party): Party {
    const name = party.kind === 'host' ? this.#hosts.get(party.name) : undefined;
    return name === undefined || name === party.name ? party : partyOfEnd({ kind: 'host', name });
  }

  /** Returns the edge of a link, and creates it if necessary. */
  #findEdge({ from, to, outcome }: Link): Edge {
    const link = { from: this.#withHostName(from), to: this.#withHostName(to), outcome };
    const id = `${link.from.id} ${link.to.id} ${link.outcome}`;
    const known = this.edges.get(id);
    if (known !== undefined) return known;
    const edge = new Edge(id, link, this.allowedSince);
    this.edges.set(id, edge);
    return edge;
  }
}
