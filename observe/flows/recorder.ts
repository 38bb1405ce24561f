/** Records one flow for each new connection, dropped packet, DNS query and request. */
import { CtState, DropReason, EventType, PolicyDirection } from '../../bpf/index.ts';
import type { DnsEvent, FlowEvent, RequestEvent } from '../event.ts';
import {
  encryptionField,
  endsAt,
  eventDecision,
  type FlowNames,
  packetKind,
  packetOccurrence,
  toFlowPeer,
} from '../flow.ts';
import { type FlowKind, occurrenceAt } from '../occurrence.ts';
import { protocolName } from '../protocol.ts';
import { requestKind, requestOccurrence } from '../request-flow.ts';
import type { FlowLog } from './flow-log.ts';
import { RecentKinds } from './recent-kinds.ts';
import { isSamePacketKind, isSameRequestKind, packetHash, requestHash } from './same-kind.ts';

const TCP = 6;
const SYN = 0x02;
const ACK = 0x10;
/** The limit of verdicts that wait for the second one. Each CPU can be between the two verdicts of a packet. */
const MAX_WAITING = 256;
const MAX_REFUSED = 4_096;

export interface FlowRecorderOptions {
  log: FlowLog;
  names: FlowNames;
  /** Name of this host. */
  node: string;
  /** Returns the name of this cluster in a mesh. */
  cluster?: () => string | undefined;
  /** Returns the policy revision in force. */
  revision: () => number;
  /** Called for each query, before its flow is recorded. */
  onQuery: (event: DnsEvent) => void;
}

/**
 * Whether a verdict is that on a new connection. The datapath also decides on open ones again, after a change of
 * policy.
 */
function isNewConnection({ ctState, protocol, tcpFlags }: FlowEvent): boolean {
  return ctState === CtState.CT_NEW && (protocol !== TCP || (tcpFlags & (SYN | ACK)) === SYN);
}

function isSamePacket(a: FlowEvent, b: FlowEvent): boolean {
  return (
    a.sourcePort === b.sourcePort &&
    a.destinationPort === b.destinationPort &&
    a.protocol === b.protocol &&
    a.source === b.source &&
    a.destination === b.destination
  );
}

export class FlowRecorder {
  readonly #options: FlowRecorderOptions;
  /** Verdicts of clients whose server is on this host, until its verdict follows. */
  #waiting: FlowEvent[] = [];
  /** The verdicts that were waiting at the last `tick`. */
  #overdue = new Set<FlowEvent>();
  /** Clients with the names that were refused to them, since the last `tick` and before it. */
  #refused = [new Set<string>(), new Set<string>()] as const;
  readonly #packets: RecentKinds<FlowEvent>;
  readonly #requests: RecentKinds<RequestEvent>;

  constructor(options: FlowRecorderOptions) {
    const { names } = (this.#options = options);
    this.#requests = new RecentKinds({
      hash: requestHash,
      isSame: isSameRequestKind,
      describe: (event) => this.#withNode(requestKind(event, names)),
    });
    this.#packets = new RecentKinds({
      hash: packetHash,
      isSame: isSamePacketKind,
      describe: (event, egress) => {
        const kind = this.#withNode(packetKind(event, names));
        if (egress !== undefined) kind.egress = eventDecision(egress, names);
        return kind;
      },
    });
  }

  add(event: FlowEvent | RequestEvent): void {
    if ('request' in event) this.#options.log.add(this.#requests.kindOf(event), requestOccurrence(event));
    else if (event.dnsName !== undefined) this.#addDeniedQuery(event);
    else if (event.type === EventType.EVENT_DROP) this.#addPacket(event);
    else if (event.type === EventType.EVENT_POLICY_VERDICT) this.#addVerdict(event);
  }

  addQuery(event: DnsEvent): void {
    const { log, names, revision, onQuery } = this.#options;
    const { query, addresses } = event.dns;
    const key = `${event.client.address} ${query}`;
    if (addresses.length === 0 && this.#refused.some((keys) => keys.has(key))) return;
    onQuery(event);
    this.#packets.endBatch();
    this.#requests.endBatch();
    log.add(this.#withNode(dnsKind(event, revision(), names)), occurrenceAt(event.time, event.client.port));
  }

  lost(count: number): void {
    this.#options.log.lost += count;
  }

  /** Records the verdicts of clients after which that of the server was lost. Call it about once a second. */
  tick(): void {
    const overdue = this.#waiting.filter((event) => this.#overdue.has(event));
    this.#waiting = this.#waiting.filter((event) => !this.#overdue.has(event));
    this.#overdue = new Set(this.#waiting);
    this.#refused = [new Set(), this.#refused[0]];
    for (const event of overdue) this.#record(event);
  }

  #addDeniedQuery(event: FlowEvent): void {
    const isRefused = event.type === EventType.EVENT_DROP && event.reason === DropReason.DROP_DNS_NAME;
    if (isRefused && this.#refused[0].size < MAX_REFUSED)
      this.#refused[0].add(`${event.source} ${event.dnsName}`);
    this.#record(event);
  }

  #addVerdict(event: FlowEvent): void {
    const isDenied = event.reason !== 0 && event.audit === 0; // its drop follows
    if (isDenied || !isNewConnection(event)) return;
    if (event.direction !== PolicyDirection.DIRECTION_EGRESS || event.destinationEndpoint === 0)
      this.#addPacket(event);
    else if (this.#waiting.push(event) > MAX_WAITING) this.#record(this.#waiting.shift()!);
  }

  /** Records the last event of a packet. */
  #addPacket(event: FlowEvent): void {
    const at = this.#waiting.findLastIndex((each) => isSamePacket(each, event));
    this.#record(event, at < 0 ? undefined : this.#waiting.splice(at, 1)[0]);
  }

  #record(event: FlowEvent, egress?: FlowEvent): void {
    const { log, names } = this.#options;
    log.add(this.#packets.kindOf(event, egress), packetOccurrence(event, names));
  }

  #withNode(kind: FlowKind): FlowKind {
    kind.node = this.#options.node;
    const cluster = this.#options.cluster?.();
    if (cluster !== undefined) kind.cluster = cluster;
    return kind;
  }
}

/** Turns a DNS query with its answer into the kind of a flow. */
export function dnsKind(event: DnsEvent, revision: number, names: FlowNames): FlowKind {
  const { client, server, protocol, dns } = event;
  const packet = {
    ...endsAt(client, server, names),
    protocol,
    ctState: CtState.CT_ESTABLISHED,
    service: '::',
  };
  const destination = toFlowPeer(packet, 'destination', names);
  return {
    type: 'dns',
    verdict: 'allowed',
    reason: 'DNS',
    reasonCode: 0,
    direction: 'egress',
    source: toFlowPeer(packet, 'source', names),
    destination,
    ...encryptionField([destination], names),
    protocol: protocolName(protocol),
    dns,
    ctState: 'established',
    rule: 0,
    ruleLabels: [],
    policyRevision: revision,
    length: 0,
    interface: '',
  };
}
