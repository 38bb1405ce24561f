/**
 * Records connections from and to containers of this host, so that rules can be suggested for them. Repeated
 * connections between the same ends, with the same protocol and port, are one entry. One that the server refuses or
 * never answers is not recorded, except with UDP, which needs no answer.
 */
import { CtState, EventType, PolicyDirection } from '../bpf/index.ts';
import { isOutside } from '../policy/index.ts';
import { type Answer, AwaitedAnswers, type Sockets } from './answers.ts';
import type { FlowEvent } from './event.ts';
import { ResolvedNames } from './flows/resolved-names.ts';
import { RequestLog, type RequestLogOptions } from './requests/request-log.ts';
import type { ConnectionEnds, Coverage, SeenConnection } from './seen-connection.ts';

export interface ConnectionLogOptions extends RequestLogOptions {
  /** Returns the names of both ends; undefined if no rule can contain one of them. */
  describe: (event: FlowEvent, direction: SeenConnection['direction']) => ConnectionEnds | undefined;
  answerOf: (sockets: Sockets) => Answer;
}

const CAPACITY = 10_000;
/** If the log is full, endpoints with more entries lose theirs first. */
const SHARE = 100;
/** Per second, without repeated connections. Further ones are skipped. */
const MAX_EVENTS = 2_000;
/** Repeated connections are skipped within this interval. Later, their address may belong to another container. */
const INTERVAL_MS = 200;
const SECOND = 1_000;
const UDP = 17;
const PORTS = new Set([6, UDP, 132]);

export class ConnectionLog {
  readonly requests: RequestLog;
  readonly resolved: ResolvedNames;
  readonly #options: ConnectionLogOptions;
  /** By endpoint, sorted by the last connection, oldest first. */
  readonly #seen = new Map<number, Map<string, SeenConnection>>();
  /** Kinds of connections, by address, that were added in the current interval. */
  readonly #recent = new Set<string>();
  readonly #awaited: AwaitedAnswers;
  #coverage: Coverage;
  #interval = 0;
  #size = 0;
  #second = 0;
  #events = 0;

  constructor(options: ConnectionLogOptions, resolved = new ResolvedNames()) {
    this.resolved = resolved;
    this.#options = options;
    this.requests = new RequestLog(options);
    this.#awaited = new AwaitedAnswers(options.answerOf);
    this.#coverage = { since: options.now(), reason: 'started' };
  }

  get coverage(): Coverage {
    const { evictedUntil } = this.requests;
    return evictedUntil > this.#coverage.since ? { since: evictedUntil, reason: 'evicted' } : this.#coverage;
  }

  /** Notes that events were lost or skipped. */
  missed(): void {
    this.#coverage = { since: this.#options.now(), reason: 'overload' };
  }

  /** Records the connections that their server has accepted in the meantime. Call it several times a second. */
  checkAnswers(): void {
    this.#awaited.check(this.#options.now());
  }

  add(event: FlowEvent): void {
    if (event.type !== EventType.EVENT_POLICY_VERDICT || event.ctState === CtState.CT_REPLY) return;
    const isDenied = event.reason !== 0 && event.audit === 0;
    if (isDenied || !PORTS.has(event.protocol)) return;
    const isEgress = event.direction === PolicyDirection.DIRECTION_EGRESS;
    const [subject, peer] = isEgress
      ? [event.sourceEndpoint, event.destination]
      : [event.destinationEndpoint, isOutside(event.sourceIdentity) ? 'world' : event.source];
    const kind = `${subject} ${peer} ${isEgress} ${event.protocol} ${event.destinationPort}`;
    if (this.#isRepeated(kind)) return;
    if (this.#countEvent()) this.#follow(event, subject, kind);
    else this.missed();
  }

  /** Stores a connection if its server has accepted it, or as soon as it does. */
  #follow(event: FlowEvent, subject: number, kind: string): void {
    const answer = event.protocol === UDP ? 'accepted' : this.#options.answerOf(event);
    if (answer === 'failed') return;
    if (answer === 'accepted') this.#recent.add(kind);
    const seen = this.#describe(event, event.direction === PolicyDirection.DIRECTION_EGRESS);
    if (seen === undefined) return;
    if (answer === 'accepted') this.store(subject, seen);
    else this.#awaited.add(event, seen.lastSeen, () => this.store(subject, seen));
  }

  /** Adds a connection without an event. It counts for the share of the endpoint with the number `subject`. */
  store(subject: number, seen: SeenConnection): void {
    const port = `${seen.direction} ${seen.protocol} ${seen.port}`;
    const peer = `${seen.peer} ${seen.other?.project} ${seen.other?.subject} ${seen.other?.isService} ${seen.isAway}`;
    const site = `${seen.resolved?.address} ${seen.resolved?.name}`;
    const key = `${seen.project} ${seen.subject} ${peer} ${site} ${port} ${seen.hasRequestRules}`;
    const own = this.#seen.get(subject) ?? new Map<string, SeenConnection>();
    if (!own.delete(key)) this.#size++;
    own.set(key, seen);
    this.#seen.delete(subject);
    this.#seen.set(subject, own);
    this.#trim();
  }

  /** Returns the connections observed since a time. Those with requests have a further entry for these. */
  since(time: number): SeenConnection[] {
    this.#awaited.check();
    const all = [...this.#seen.values()].flatMap((own) => [...own.values()]);
    return [...all.filter(({ lastSeen }) => lastSeen >= time), ...this.requests.since(time)];
  }

  #isRepeated(kind: string): boolean {
    const interval = Math.floor(this.#options.now() / INTERVAL_MS);
    if (interval !== this.#interval) this.#recent.clear();
    this.#interval = interval;
    return this.#recent.has(kind);
  }

  /** Returns whether the event is within the limit per second. */
  #countEvent(): boolean {
    const second = Math.floor(this.#options.now() / SECOND);
    if (second !== this.#second) [this.#second, this.#events] = [second, 0];
    return ++this.#events <= MAX_EVENTS;
  }

  /** Removes the oldest entry of an endpoint with many, or else of the one that has been silent the longest. */
  #trim(): void {
    if (this.#size <= CAPACITY) return;
    const all = [...this.#seen];
    const [endpoint, own] = all.find(([, { size }]) => size > SHARE) ?? all[0]!;
    const [oldest, { lastSeen }] = own.entries().next().value!;
    if (lastSeen >= this.#coverage.since) this.#coverage = { since: lastSeen, reason: 'evicted' };
    own.delete(oldest);
    if (own.size === 0) this.#seen.delete(endpoint);
    this.#size--;
  }

  #describe(event: FlowEvent, isEgress: boolean): SeenConnection | undefined {
    const direction = isEgress ? 'egress' : 'ingress';
    const ends = this.#options.describe(event, direction);
    const { protocol, destinationPort: port } = event;
    if (ends === undefined) return undefined;
    const seen: SeenConnection = { ...ends, direction, protocol, port, lastSeen: this.#options.now() };
    return isEgress && protocol === UDP && ends.other !== undefined ? { ...seen, isUnconfirmed: true } : seen;
  }
}
