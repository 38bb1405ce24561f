/**
 * Records connections from and to containers of this host, so that rules can be suggested for them. Repeated
 * connections between the same ends, with the same protocol and port, are one entry.
 */
import { CtState, EventType, PolicyDirection } from '../bpf/index.ts';
import { isOutside } from '../policy/index.ts';
import type { FlowEvent } from './event.ts';
import { ResolvedNames } from './flows/resolved-names.ts';
import { RequestLog, type RequestLogOptions } from './requests/request-log.ts';
import type { ConnectionEnds, SeenConnection } from './seen-connection.ts';

export interface ConnectionLogOptions extends RequestLogOptions {
  /** Returns the names of both ends; undefined if no rule can contain one of them. */
  describe: (event: FlowEvent, direction: SeenConnection['direction']) => ConnectionEnds | undefined;
}

const CAPACITY = 10_000;
/** If the log is full, endpoints with more entries lose theirs first. */
const SHARE = 100;
/**
 * Maximum number of events per second. Further ones are skipped, because frequent connections cause more events later.
 */
const MAX_EVENTS = 2_000;
/** Repeated connections are skipped within this interval. Later, their address may belong to another container. */
const INTERVAL_MS = 200;
const SECOND = 1_000;
const PORTS = new Set([6, 17, 132]);

export class ConnectionLog {
  readonly requests: RequestLog;
  readonly resolved: ResolvedNames;
  readonly #options: ConnectionLogOptions;
  /** By endpoint, sorted by the last connection, oldest first. */
  readonly #seen = new Map<number, Map<string, SeenConnection>>();
  /** Kinds of connections, by address, that were added in the current interval. */
  readonly #recent = new Set<string>();
  #interval = 0;
  #size = 0;
  #second = 0;
  #events = 0;

  constructor(options: ConnectionLogOptions, resolved = new ResolvedNames()) {
    this.resolved = resolved;
    this.#options = options;
    this.requests = new RequestLog(options);
  }

  /** Counts an event. Returns whether it is within the limit per second, so that it should be added. */
  countEvent(): boolean {
    const second = Math.floor(this.#options.now() / SECOND);
    if (second !== this.#second) [this.#second, this.#events] = [second, 0];
    return ++this.#events <= MAX_EVENTS;
  }

  add(event: FlowEvent): void {
    if (event.type !== EventType.EVENT_POLICY_VERDICT || event.ctState === CtState.CT_REPLY) return;
    const isDenied = event.reason !== 0 && event.audit === 0;
    if (isDenied || !PORTS.has(event.protocol)) return;
    const isEgress = event.direction === PolicyDirection.DIRECTION_EGRESS;
    const [subject, peer] = isEgress
      ? [event.sourceEndpoint, event.destination]
      : [event.destinationEndpoint, isOutside(event.sourceIdentity) ? 'world' : event.source];
    const port = `${isEgress} ${event.protocol} ${event.destinationPort}`;
    const seen = this.#isRepeated(`${subject} ${peer} ${port}`) ? undefined : this.#describe(event, isEgress);
    if (seen !== undefined) this.store(subject, seen);
  }

  /** Adds a connection without an event. It counts for the share of the endpoint with the number `subject`. */
  store(subject: number, seen: SeenConnection): void {
    const port = `${seen.direction} ${seen.protocol} ${seen.port}`;
    const key = `${seen.subject} ${seen.peer} ${seen.resolved?.address} ${seen.resolved?.name} ${port}`;
    const own = this.#seen.get(subject) ?? new Map<string, SeenConnection>();
    if (!own.delete(key)) this.#size++;
    own.set(key, seen);
    this.#seen.delete(subject);
    this.#seen.set(subject, own);
    this.#trim();
  }

  /** Returns the connections observed since a time. Those with requests have a further entry for these. */
  since(time: number): SeenConnection[] {
    const all = [...this.#seen.values()].flatMap((own) => [...own.values()]);
    return [...all.filter(({ lastSeen }) => lastSeen >= time), ...this.requests.since(time)];
  }

  #isRepeated(kind: string): boolean {
    const interval = Math.floor(this.#options.now() / INTERVAL_MS);
    if (interval !== this.#interval) this.#recent.clear();
    this.#interval = interval;
    const isRepeated = this.#recent.has(kind);
    this.#recent.add(kind);
    return isRepeated;
  }

  /** Removes the oldest entry of an endpoint with many, or else of the one that has been silent the longest. */
  #trim(): void {
    if (this.#size <= CAPACITY) return;
    const all = [...this.#seen];
    const [endpoint, own] = all.find(([, { size }]) => size > SHARE) ?? all[0]!;
    const [oldest = ''] = own.keys();
    own.delete(oldest);
    if (own.size === 0) this.#seen.delete(endpoint);
    this.#size--;
  }

  #describe(event: FlowEvent, isEgress: boolean): SeenConnection | undefined {
    const direction = isEgress ? 'egress' : 'ingress';
    const ends = this.#options.describe(event, direction);
    const { protocol, destinationPort: port } = event;
    return ends && { ...ends, direction, protocol, port, lastSeen: this.#options.now() };
  }
}
