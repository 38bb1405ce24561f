/** The newest flows, and the edges of the map: those of the history, of these flows and of open connections. */
// past the index: the index needs Node.js
import { ABSENCE_DROP_REASONS } from '../../base/core/drop-reasons.ts';
import type { api } from '../../base/core/index.ts';
import { Edge, keep, type Link, type Row } from './edge.ts';
import { DNS_PORT, flowOutcome } from './flow-text.ts';
import { OTHER_SITES, outside, flowParties, type Party, partyOfEnd } from './party.ts';

const MAX_ROWS = 10_000;
/** Edges that keep flows. */
const MAX_EDGES = 3000;
/** Further outside destinations of one client share a box. */
const MAX_SITES = 24;

export interface OpenLink {
  from: Party;
  to: Party;
  port: string;
}

const isAllowedQuery = ({ to, outcome }: Link, port: number | undefined): boolean =>
  outcome === 'allowed' && port === DNS_PORT && (to.kind === 'outside' || to.kind === 'host');

/** Answered DNS queries, late replies and the neighbor traffic of starting containers would only clutter the map. */
function isOnMap(row: Row): boolean {
  const { flow, outcome } = row;
  const { node = flow.node, port, ip } = flow.destination;
  // the host of the server has the last word
  if (outcome === 'allowed' && (node !== flow.node || flow.type === 'dns')) return false;
  if (ABSENCE_DROP_REASONS.has(flow.reasonCode) && flow.type === 'drop') return false; // the history has it as unanswered
  const isGroup = /^(ff|2(2[4-9]|3\d)\.|::$|$)/.test(ip);
  return !isAllowedQuery(row, port) && flow.ctState !== 'reply' && flow.ctState !== 'related' && !isGroup;
}

const sitesKey = ({ from, outcome }: Link): string => `${from.id} ${outcome}`;
const edgeBytes = ({ sentBytes, receivedBytes }: api.Edge): number => sentBytes + receivedBytes;

export class Traffic {
  /** The oldest first. */
  rows: Row[] = [];
  readonly edges = new Map<string, Edge>();
  /** The time that the recent totals of the edges cover. */
  recentSeconds = 1;
  #count = 0;
  #recent: readonly api.Edge[] = [];
  readonly #withFlows = new Map<string, Edge>();
  /** The number of outside destinations of each client. */
  readonly #sites = new Map<string, number>();
  /** The outside site that a client has last reached at an address. */
  readonly #siteAt = new Map<string, Party>();
  /** The names of hosts by their address. */
  #hosts = new Map<string, string>();

  add(flow: api.Flow): void {
    const [from, to] = flowParties(flow);
    const row = { id: ++this.#count, ms: Date.parse(flow.time), flow, from, to, outcome: flowOutcome(flow) };
    if (this.rows.push(row) > MAX_ROWS * 1.1) this.rows = this.rows.slice(-MAX_ROWS);
    if (!isOnMap(row)) return;
    if (to.kind === 'outside' && row.outcome === 'allowed')
      keep(this.#siteAt, `${from.id} ${flow.destination.ip}`, to, MAX_EDGES);
    this.#addToEdge(row);
  }

  #addToEdge(row: Row): void {
    const edge = this.#findEdge(row);
    edge.addRow(row);
    const oldest = keep(this.#withFlows, edge.id, edge, MAX_EDGES);
    if (oldest !== undefined) this.#forget('flows', [oldest]);
  }

  /** Replaces the history of the chosen time. The busiest sites of a client get the boxes. */
  setTotals(parts: readonly api.Edge[]): void {
    this.#forget('recent');
    this.#forget('totals');
    for (const part of parts.toSorted((a, b) => edgeBytes(b) - edgeBytes(a)))
      this.#edgeOfPart(part)?.addTotals(part);
    for (const part of this.#recent) this.#edgeOfPart(part)?.addRecent(part);
  }

  /** Replaces the history of the last minute. Its edges stay until the next totals come. */
  setRecent({ edges, hosts }: Pick<api.History, 'edges' | 'hosts'>): void {
    this.#recent = edges;
    this.recentSeconds = Math.max(1, ...hosts.map(({ seconds = 0 }) => seconds));
    this.#forget('recent');
    for (const part of edges) this.#edgeOfPart(part)?.addRecent(part);
  }

  /** Flows know other hosts by their address, and the history by their name. */
  setHosts(nodes: readonly Pick<api.Node, 'name' | 'address'>[]): void {
    this.#hosts = new Map(nodes.map(({ address, name }) => [address, name]));
    const isRenamed = ({ from, to }: Edge): boolean => this.#named(from) !== from || this.#named(to) !== to;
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
      const named = to.kind === 'outside' ? this.#siteAt.get(`${from.id} ${to.name}`) : undefined;
      const ends = { from, to: named ?? to };
      // a connection that only audit mode lets through must not look allowed
      const audited = this.edges.get(`${from.id} ${ends.to.id} audited`);
      const isAudited = audited?.summary.ports.includes(port) === true;
      (isAudited ? audited : this.#findEdge({ ...ends, outcome: 'allowed' })).addOpen(port);
    }
  }

  #forget(what: Parameters<Edge['forget']>[0], edges: Iterable<Edge> = this.edges.values()): void {
    for (const edge of edges) {
      edge.forget(what);
      if (!edge.isEmpty || this.edges.get(edge.id) !== edge) continue;
      this.edges.delete(edge.id);
      this.#countSite(edge, -1);
    }
  }

  #countSite(edge: Edge, change: number): void {
    if (edge.to.kind !== 'outside') return;
    const count = (this.#sites.get(sitesKey(edge)) ?? 0) + change;
    if (count > 0) this.#sites.set(sitesKey(edge), count);
    else this.#sites.delete(sitesKey(edge));
  }

  #edgeOfPart({ client, server, verdict, port }: api.Edge): Edge | undefined {
    const to =
      server.kind === 'outside' && server.name === 'other' ? outside(OTHER_SITES) : partyOfEnd(server);
    const link = { from: partyOfEnd(client), to, outcome: verdict };
    return isAllowedQuery(link, port) ? undefined : this.#findEdge(link);
  }

  #named(party: Party): Party {
    const name = party.kind === 'host' ? this.#hosts.get(party.name) : undefined;
    return name === undefined || name === party.name ? party : partyOfEnd({ kind: 'host', name });
  }

  #findEdge({ from, to, outcome }: Link): Edge {
    const link = { from: this.#named(from), to: this.#named(to), outcome };
    const id = `${link.from.id} ${link.to.id} ${link.outcome}`;
    const known = this.edges.get(id);
    if (known !== undefined) return known;
    const isSite = link.to.kind === 'outside' && link.to.name !== OTHER_SITES;
    if (isSite && (this.#sites.get(sitesKey(link)) ?? 0) >= MAX_SITES)
      return this.#findEdge({ from: link.from, to: outside(OTHER_SITES), outcome: link.outcome });
    const edge = new Edge(id, link);
    this.edges.set(id, edge);
    this.#countSite(edge, 1);
    return edge;
  }
}
