/** The newest flows, and their sum for each pair of parties. */
import type { api } from '../../base/index.ts';
import { DNS_PORT, type Outcome, outcomeOf, portOf, requestOf } from './flow-text.ts';
import { outside, partiesOf, type Party } from './party.ts';
import { type Answers, answersOf, Tally } from './tally.ts';

const MAX_ROWS = 10_000;
const MAX_EDGES = 3000;
/** Further outside destinations of one client share a box. */
const MAX_SITES = 24;
const ROWS_OF_EDGE = 20;
const MAX_CASES = 12;
/** Of the proxies: HTTP's status, and Kafka's codes for topics, groups and the cluster. */
const REFUSALS = new Set([403, 29, 30, 31]);

export interface Row {
  id: number;
  ms: number;
  flow: api.Flow;
  from: Party;
  to: Party;
  outcome: Outcome;
}

export interface OpenLink {
  from: Party;
  to: Party;
  port: string;
}

type Link = Pick<Row, 'from' | 'to' | 'outcome'>;

/** Sets a key as the newest one, and removes the oldest if there are too many. */
function keep<T>(map: Map<string, T>, key: string, value: T, limit: number): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > limit) map.delete(map.keys().next().value!);
}

/** Whether it is a container of another host than the one that has recorded the flow. */
const isRemote = ({ node }: api.FlowPeer, flow: api.Flow): boolean =>
  node !== undefined && node !== flow.node;

/** Between two hosts, both may report the same connection or request. */
type Reports = [byServer: Tally, byClient: Tally];

const reports = (): Reports => [new Tally(), new Tally()];

function sum(tallies: readonly Tally[], valueOf: (tally: Tally) => number): number {
  return tallies.reduce((total, tally) => total + valueOf(tally), 0);
}

/** The flows from one party to another with one outcome. */
export class Edge {
  readonly id: string;
  readonly from: Party;
  readonly to: Party;
  readonly outcome: Outcome;
  lastMs = 0;
  /** The newest flows, the oldest first. */
  readonly rows: Row[] = [];
  /** The newest flow for each decision: port, rule and, if it was not allowed, request. */
  readonly cases = new Map<string, Row>();
  /** The ports of its open connections, which may be older than all flows. */
  readonly openPorts = new Set<string>();
  /** Connections, or dropped packets. */
  readonly #connections = reports();
  /** By port, because each has its own rules. */
  readonly #requests = new Map<string, Reports>();

  constructor(id: string, { from, to, outcome }: Link) {
    this.id = id;
    this.from = from;
    this.to = to;
    this.outcome = outcome;
  }

  get isOpen(): boolean {
    return this.openPorts.size > 0;
  }

  get ports(): string[] {
    const ports = new Set([...[...this.cases.values()].map(({ flow }) => portOf(flow)), ...this.openPorts]);
    return [...ports].toSorted((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
  }

  add(row: Row): void {
    const { flow, ms } = row;
    if (this.rows.push(row) > ROWS_OF_EDGE) this.rows.shift();
    const request = this.outcome === 'allowed' ? '' : `${flow.reasonCode} ${requestOf(flow)}`;
    const key = `${portOf(flow)} ${flow.direction} ${request}`;
    if (!this.cases.has(key) && this.cases.size >= MAX_CASES)
      this.cases.delete(this.cases.keys().next().value!);
    this.cases.set(key, row);
    this.lastMs = Math.max(this.lastMs, ms);
    // the host of the client has counted this connection
    const isCounted = isRemote(flow.source, flow) && flow.destination.node === undefined;
    if (this.outcome === 'allowed' && flow.type !== 'l7' && isCounted) return;
    // only one host gets to deny it
    const isOfClient = this.outcome !== 'denied' && isRemote(flow.destination, flow);
    this.#reportsOf(flow)[isOfClient ? 1 : 0].add(ms, flow.request);
  }

  get connections(): number {
    return this.#fuller(this.#connections).count;
  }

  get requests(): number {
    return sum(this.#requestTallies(), ({ count }) => count);
  }

  get count(): number {
    return this.#total(({ count }) => count);
  }

  /** Per second. */
  rate(now: number): number {
    return this.#total((tally) => tally.rate(now));
  }

  /** Describes the newest answers of the server. */
  answers(sinceMs: number): Answers | undefined {
    return this.outcome === 'denied' ? undefined : answersOf(this.#requestTallies(), sinceMs);
  }

  /** A request that passes is not counted again as its connection. */
  #total(valueOf: (tally: Tally) => number): number {
    const [connections, requests] = [
      valueOf(this.#fuller(this.#connections)),
      sum(this.#requestTallies(), valueOf),
    ];
    return this.outcome === 'denied' ? connections + requests : Math.max(connections, requests);
  }

  #fuller([byServer, byClient]: Reports): Tally {
    return byClient.count > byServer.count ? byClient : byServer;
  }

  #requestTallies(): Tally[] {
    return [...this.#requests.values()].map((each) => this.#fuller(each));
  }

  #reportsOf(flow: api.Flow): Reports {
    if (flow.request === undefined) return this.#connections;
    const found = this.#requests.get(portOf(flow)) ?? reports();
    keep(this.#requests, portOf(flow), found, MAX_CASES);
    return found;
  }
}

/** Whether a request has got an answer that is not the refusal of a proxy. */
function isAnswered({ request }: api.Flow): boolean {
  if (request === undefined || request.kind === 'tls') return false;
  const code = request.kind === 'http' ? request.status : (request.errorCode ?? 0);
  return code !== undefined && !REFUSALS.has(code);
}

/** Answered DNS queries, late replies and the neighbor traffic of starting containers would only clutter the map. */
function isOnMap({ flow, outcome, to }: Row): boolean {
  // the host of the server has the last word, but sees requests only if the server has rules on them
  if (outcome === 'allowed' && isRemote(flow.destination, flow)) return isAnswered(flow);
  const isQuery = flow.destination.port === DNS_PORT && (to.kind === 'outside' || to.kind === 'host');
  if (flow.type === 'dns' || isQuery) return outcome !== 'allowed';
  const isGroup = /^(ff|2(2[4-9]|3\d)\.|::$|$)/.test(flow.destination.ip);
  return flow.ctState !== 'reply' && flow.ctState !== 'related' && !isGroup;
}

export class Traffic {
  /** The oldest first. */
  rows: Row[] = [];
  readonly edges = new Map<string, Edge>();
  /** Number of all flows so far. */
  count = 0;
  readonly #sites = new Map<string, Set<string>>();
  /** The outside site that a client has last reached at an address. */
  readonly #siteAt = new Map<string, Party>();

  add(flow: api.Flow): void {
    const [from, to] = partiesOf(flow);
    const row = { id: ++this.count, ms: Date.parse(flow.time), flow, from, to, outcome: outcomeOf(flow) };
    if (this.rows.push(row) > MAX_ROWS * 1.1) this.rows = this.rows.slice(-MAX_ROWS);
    if (!isOnMap(row)) return;
    if (to.kind === 'outside' && row.outcome === 'allowed')
      keep(this.#siteAt, `${from.id} ${flow.destination.ip}`, to, MAX_EDGES);
    this.#edgeOf(row).add(row);
  }

  /** Replaces the open connections. */
  setOpen(links: readonly OpenLink[]): void {
    for (const edge of this.edges.values()) edge.openPorts.clear();
    for (const { from, to, port } of links) {
      const named = to.kind === 'outside' ? this.#siteAt.get(`${from.id} ${to.name}`) : undefined;
      const ends = { from, to: named ?? to };
      // a connection that only audit mode lets through must not look allowed
      const audited = this.edges.get(`${from.id} ${ends.to.id} audited`);
      const edge = audited?.ports.includes(port) ? audited : this.#edgeOf({ ...ends, outcome: 'allowed' });
      edge.openPorts.add(port);
    }
    for (const [id, { isOpen, rows }] of this.edges) if (!isOpen && rows.length === 0) this.edges.delete(id);
  }

  #edgeOf(link: Link): Edge {
    const to = this.#destinationOf(link);
    const id = `${link.from.id} ${to.id} ${link.outcome}`;
    const edge = this.edges.get(id) ?? new Edge(id, { ...link, to });
    keep(this.edges, id, edge, MAX_EDGES);
    return edge;
  }

  #destinationOf({ from, to, outcome }: Link): Party {
    if (to.kind !== 'outside') return to;
    const key = `${from.id} ${outcome}`;
    const sites = this.#sites.get(key) ?? new Set<string>();
    keep(this.#sites, key, sites, MAX_EDGES);
    if (sites.size < MAX_SITES) sites.add(to.id);
    return sites.has(to.id) ? to : outside('other sites');
  }
}
