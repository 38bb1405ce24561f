/**
 * Decides which events become flows, and adds these to the log: one for each new connection, dropped packet, DNS query
 * and request.
 *
 * The datapath can report one packet twice, but the user should see it once. A connection between two containers of
 * this host has the verdict of the client's egress rules, and then the verdict of the server's ingress rules or a drop.
 * So the first event waits for the second, and both become one flow.
 *
 * Similar flows share their "kind", the part with all names, which is cached (recent-kinds.ts).
 */
import { TCP } from '../../base/core/index.ts';
import { CtState, DropReason, EventType, PolicyDirection } from '../../bpf/index.ts';
import type { DnsEvent, FlowEvent, RequestEvent } from '../event.ts';
import { eventDecision, type FlowNames, packetKind, packetOccurrence } from '../flow.ts';
import { type FlowKind, occurrenceAt } from '../occurrence.ts';
import { requestKind, requestOccurrence } from '../request-flow.ts';
import type { FlowLog } from './flow-log.ts';
import { dnsKind, QueryKinds } from './query-kinds.ts';
import { RecentKinds } from './recent-kinds.ts';
import { isSamePacketKind, isSameRequestKind, packetHash, requestHash } from './same-kind.ts';

const SYN = 0x02;
const ACK = 0x10;
/** The most egress verdicts that wait for their second event. Each CPU can be between the two events of one packet. */
const MAX_WAITING = 256;
/** The most refused DNS queries that are remembered in one interval of `tick`. */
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

/** Whether a verdict is for a new connection. After a policy change, the datapath also reports verdicts on open ones. */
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
  /** The egress verdicts of clients whose server is on this host, until the server's verdict arrives. */
  #waiting: FlowEvent[] = [];
  /** The verdicts that were waiting at the last `tick`. */
  #overdue = new Set<FlowEvent>();
  /** The refused queries as "client name": one set since the last `tick`, and one for the interval before. */
  #refused = [new Set<string>(), new Set<string>()] as const;
  readonly #packets: RecentKinds<FlowEvent>;
  readonly #requests: RecentKinds<RequestEvent>;
  readonly #queries: QueryKinds;

  constructor(options: FlowRecorderOptions) {
    const { names, revision } = (this.#options = options);
    this.#queries = new QueryKinds(names, (event) => this.#withNode(dnsKind(event, revision(), names)));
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

  /** Records a DNS query with its answer. It skips the empty answer to a refused query, which has its flow already. */
  addQuery(event: DnsEvent): void {
    const { log, onQuery } = this.#options;
    const { query, addresses } = event.dns;
    if (addresses.length === 0 && this.#refused.some((keys) => keys.has(`${event.client.address} ${query}`)))
      return;
    onQuery(event);
    // The answer may give an address a new name, so cached names must be looked up again.
    this.#packets.endBatch();
    this.#requests.endBatch();
    log.add(this.#queries.kindOf(event), occurrenceAt(event.time, event.client.port));
  }

  /** Counts events that were lost before they could be recorded. */
  lost(count: number): void {
    this.#options.log.lost += count;
  }

  /** Records the egress verdicts whose second event was lost. Call it about once a second. */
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
    const isDenied = event.reason !== 0 && event.audit === 0; // A drop event follows, which is recorded instead.
    if (isDenied || !isNewConnection(event)) return;
    if (event.direction !== PolicyDirection.DIRECTION_EGRESS || event.destinationEndpoint === 0)
      this.#addPacket(event);
    else if (this.#waiting.push(event) > MAX_WAITING) this.#record(this.#waiting.shift()!);
  }

  /** Records the last event of a packet, together with its egress verdict if one is waiting. */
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
