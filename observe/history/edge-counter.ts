/** Counts the datapath's connections and bytes, and the requests and denials among the flows, for their edges. */
import { ABSENCE_DROP_REASONS, type api } from '../../base/core/index.ts';
import { CtState } from '../../bpf/index.ts';
import type { EventEnds } from '../event.ts';
import { type FlowNames, toFlowPeer } from '../flow.ts';
import { type FlowKind, assembleFlow, type Occurrence } from '../occurrence.ts';
import { protocolName } from '../protocol.ts';
import { type EdgeKey, edgeKey, endOfPeer, endText, isContainer, outside, plain } from './edge-key.ts';
import { Column, type EdgeTable, type Row } from './edge-table.ts';

/** What has grown since the last report. `source` is empty for clients outside. */
export interface Traffic extends Omit<EventEnds, 'sourcePort'> {
  protocol: number;
  isAudited: boolean;
  opened: number;
  accepted: number;
  refused: number;
  sent: number;
  received: number;
}

export interface EdgeCounterOptions {
  names: FlowNames;
  /** Name of this host. */
  node: string;
  /** Returns the name of the host with an address. */
  nodeAt: (address: string) => string | undefined;
}

type Verdict = api.Edge['verdict'];
type Ends = Pick<FlowKind, 'source' | 'destination' | 'protocol'>;

const WORLD = outside('world');
const GROUP_ADDRESS = /^(ff|2(2[4-9]|3\d)\.|::$|$)/;
/** Of the proxies: HTTP's status, and Kafka's codes for topics, groups and the cluster. */
const REFUSALS = new Set([403, 29, 30, 31]);

function edgeVerdict({ verdict, egress, reasonCode }: FlowKind): Verdict {
  if (verdict === 'dropped' && ABSENCE_DROP_REASONS.has(reasonCode)) return 'allowed';
  if (verdict === 'dropped' || verdict === 'denied') return 'denied';
  return verdict === 'audited' || egress?.verdict === 'audited' ? 'audited' : 'allowed';
}

function responseCode(request: api.FlowRequest | undefined): number | undefined {
  if (request?.kind === 'http') return request.status;
  return request?.kind === 'kafka' ? request.errorCode : undefined;
}

const hasRequest = ({ request }: FlowKind): boolean => request !== undefined && request.kind !== 'tls';

function isError({ request }: FlowKind): boolean {
  const code = responseCode(request) ?? 0;
  return request?.kind === 'http' ? code >= 500 : code !== 0;
}

/** Requests that differ only in numbers and in the query have one cause. */
function denialCause({ reasonCode, direction, request }: FlowKind, path = ''): string {
  const packet = `${reasonCode} ${direction}`;
  if (request?.kind === 'kafka') return plain(`${packet} ${request.apiKey} ${request.topics.join()}`);
  if (request?.kind !== 'http') return packet;
  return plain(`${packet} ${request.method} ${path.replace(/\?.*/s, '').replace(/\d+/g, '0')}`);
}

const siteName = ({ dnsNames, ip }: api.FlowPeer): string => dnsNames?.[0] ?? ip;

/** Whether it is on another host of this cluster, which counts too. */
function isElsewhere(peer: api.FlowPeer): boolean {
  if (peer.cluster !== undefined) return false;
  return peer.endpointId === undefined && (isContainer(peer) || peer.labels.includes('reserved:remote-node'));
}

export class EdgeCounter {
  readonly #options: EdgeCounterOptions;
  readonly #tableOf: (verdict: Verdict) => EdgeTable;
  /** Similar flows share their kind. Undefined if it is not counted. */
  #rows = new WeakMap<FlowKind, Row | undefined>();
  /** A flow is put together only when its row is read. */
  readonly #newest = new Map<Row, [FlowKind, Occurrence]>();

  constructor(options: EdgeCounterOptions, tableOf: (verdict: Verdict) => EdgeTable) {
    this.#options = options;
    this.#tableOf = tableOf;
  }

  addTraffic(traffic: Traffic, now: number): void {
    const { names } = this.#options;
    const packet = { ...traffic, sourcePort: 0, ctState: CtState.CT_NEW, service: '::' };
    const [source, destination] = [
      toFlowPeer(packet, 'source', names),
      toFlowPeer(packet, 'destination', names),
    ];
    const ends = { source, destination, protocol: protocolName(traffic.protocol) };
    const totals = this.#findRow(this.#findEdge(ends, traffic.isAudited ? 'audited' : 'allowed'))?.[1];
    if (totals === undefined) return;
    totals[Column.lastSeen] = now;
    for (const name of ['opened', 'accepted', 'refused', 'sent', 'received'] as const)
      totals[Column[name]]! += traffic[name];
  }

  /** Called for each flow. The datapath counts allowed connections itself. */
  addFlow(kind: FlowKind, occurrence: Occurrence): void {
    const verdict = edgeVerdict(kind);
    if (verdict === 'allowed' && kind.type !== 'drop' && !hasRequest(kind)) return;
    const hasOwnCause = verdict !== 'allowed' && occurrence.path !== undefined;
    let row = this.#rows.get(kind);
    if (hasOwnCause || (row === undefined && !this.#rows.has(kind)))
      this.#rows.set(kind, (row = this.#findRow(this.#edgeOfFlow(kind, verdict, occurrence.path))));
    if (row === undefined) return;
    if (verdict !== 'allowed') this.#newest.set(row, [kind, occurrence]);
    count(row[1], kind, verdict, occurrence);
  }

  /** Completes the rows. Call it before the tables are read or replaced. */
  settle(): void {
    for (const [row, [kind, occurrence]] of this.#newest)
      row[2] = JSON.stringify(assembleFlow(kind, occurrence));
    this.#newest.clear();
    this.#rows = new WeakMap();
  }

  #findRow(edge: EdgeKey | undefined): Row | undefined {
    return edge && this.#tableOf(edge.verdict).rowOf(edgeKey(edge));
  }

  #edgeOfFlow(kind: FlowKind, verdict: Verdict, path: string | undefined): EdgeKey | undefined {
    const { request, dnsName, ctState } = kind;
    if (ctState === 'reply' || ctState === 'related') return undefined;
    const edge = this.#findEdge(kind, verdict, request?.kind === 'kafka' ? '' : request?.serverName);
    if (edge === undefined) return undefined;
    // the server's host has the last word
    if (verdict === 'allowed')
      return edge.side === 'client' && REFUSALS.has(responseCode(request) ?? 0) ? undefined : edge;
    return {
      ...edge,
      cause: denialCause(kind, path),
      ...(dnsName !== undefined && { server: outside(dnsName) }),
    };
  }

  #findEdge({ source, destination, protocol }: Ends, verdict: Verdict, site = ''): EdgeKey | undefined {
    if (GROUP_ADDRESS.test(destination.ip)) return undefined;
    const client = this.#endKey(source) ?? WORLD;
    const server = this.#endKey(destination) ?? outside(site || siteName(destination));
    const edge = { client, server, verdict, protocol, port: String(destination.port ?? ''), cause: '' };
    // only one host gets to deny it
    if (verdict === 'denied') return { ...edge, side: '' };
    if (!isElsewhere(destination)) return { ...edge, side: isElsewhere(source) ? 'server' : '' };
    // the host of the backend counts the clients that this one relays
    return client === WORLD ? undefined : { ...edge, side: 'client' };
  }

  #endKey(peer: api.FlowPeer): string | undefined {
    const { node, nodeAt } = this.#options;
    if (peer.labels.includes('reserved:host')) return endText({ kind: 'host', name: node });
    if (!peer.labels.includes('reserved:remote-node')) return endOfPeer(peer);
    return endText({ kind: 'host', name: nodeAt(peer.ip) ?? peer.ip });
  }
}

function count(totals: number[], kind: FlowKind, verdict: Verdict, { time, latencyMs }: Occurrence): void {
  totals[Column.lastSeen] = Math.max(totals[Column.lastSeen]!, Math.floor(Number(time) / 1e6));
  if (!hasRequest(kind)) {
    if (verdict !== 'audited') totals[Column.drops]!++;
    else if (kind.dnsName !== undefined) totals[Column.requests]!++;
    // to the client, a server that is not there has not answered
    if (verdict === 'allowed' && kind.ctState === 'new') totals[Column.opened]!++;
    return;
  }
  totals[Column.requests]!++;
  if (verdict === 'denied') return;
  if (isError(kind)) totals[Column.errors]!++;
  if (latencyMs === undefined) return;
  totals[Column.timed]!++;
  totals[Column.latencyMs]! += latencyMs;
  totals[Column.maxLatencyMs] = Math.max(totals[Column.maxLatencyMs]!, latencyMs);
}
