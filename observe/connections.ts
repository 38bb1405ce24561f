/**
 * Records connections from and to containers of this host, so that rules can be suggested for them. Repeated
 * connections between the same ends, with the same protocol and port, are one entry. One that the server refuses or
 * never answers is not recorded. UDP needs no answer.
 */
import { Listeners } from '../base/core/index.ts';
import { CtState, EventType, PolicyDirection } from '../bpf/index.ts';
import { isOutside } from '../policy/index.ts';
import type { FlowEvent } from './event.ts';
import { ResolvedNames } from './flows/resolved-names.ts';
import { type HostClient, HostClients } from './host-clients.ts';
import { RequestLog, type RequestLogOptions, type SavedRequests } from './requests/request-log.ts';
import type { ConnectionEnds, SeenConnection, WithNames } from './seen-connection.ts';

/** The limit of attempts that wait for an answer. Beyond it, the oldest one is given up. */
const MAX_ANSWERS = 2_000;
/**
 * The longest pause between two checks for an answer. It is less than the time for which the datapath keeps a closed
 * connection.
 */
const LONGEST_PAUSE_MS = 4_000;
/** The time without a refusal after which a datagram counts as accepted. UDP needs no answer. */
const UDP_MS = 1_000;

export interface ConnectionLogOptions extends RequestLogOptions {
  /** Returns the names of both ends; undefined if no rule can contain one of them. */
  describe: (event: FlowEvent, direction: SeenConnection['direction']) => ConnectionEnds | undefined;
  answerOf: (sockets: Sockets) => Answer;
  /** Number of entries. */
  capacity?: number;
}

/** The content of the history's file of connections. */
export interface SavedConnections {
  connections: SeenConnection[];
  requests: SavedRequests[];
  evictedUntil: number;
  hostClients?: HostClient[];
}

const CAPACITY = 10_000;
/** The entries that each container keeps if the log is full. Those with more lose theirs first. */
const SHARE = 100;
/** The limit of events per second, without repeated connections. Further ones are skipped. */
const MAX_EVENTS = 2_000;
/** The interval within which repeated connections are skipped. Later, their address may belong to another container. */
const INTERVAL_MS = 200;
/** The time for which datagrams without an ICMP error count as refused too, because Linux limits those errors. */
const REFUSED_MS = 30_000;
const SECOND = 1_000;
const UDP = 17;
const PORTS = new Set([6, UDP, 132]);

function connectionKey(seen: SeenConnection): string {
  const { other, resolved } = seen;
  const port = `${seen.direction} ${seen.protocol} ${seen.port}`;
  const peer = `${seen.peer} ${other?.project} ${other?.subject} ${other?.isService} ${seen.isAway}`;
  return `${peer} ${resolved?.address} ${resolved?.name} ${port} ${seen.hasRequestRules}`;
}

const subjectKey = ({ project, subject, isService }: SeenConnection): string =>
  `${project} ${subject} ${isService}`;

function peerAddress({ direction, source, sourceIdentity, destination }: FlowEvent): string {
  if (direction === PolicyDirection.DIRECTION_EGRESS) return destination;
  return isOutside(sourceIdentity) ? 'world' : source;
}

/** Returns endpoint, direction, protocol and port in one number, which costs less than a text for each event. */
function kindNumber(event: FlowEvent): number {
  const isEgress = event.direction === PolicyDirection.DIRECTION_EGRESS;
  const side = isEgress ? 2 * event.sourceEndpoint + 1 : 2 * event.destinationEndpoint;
  return (side * 0x100 + event.protocol) * 0x1_0000 + event.destinationPort;
}

export class ConnectionLog {
  /** Called about once a second while events are lost or skipped. */
  readonly onMissed = new Listeners();
  /** Called when a connection begins to wait for its answer, and no other one does. */
  readonly onWaiting = new Listeners();
  readonly requests: RequestLog;
  readonly resolved: ResolvedNames;
  readonly hostClients = new HostClients();
  readonly #options: ConnectionLogOptions;
  /** By container or service, sorted by the last connection, oldest first. */
  readonly #seen = new Map<string, Map<string, SeenConnection>>();
  /** Connections that were added in the current interval: their `kindNumber` by `peerAddress`. */
  readonly #recent = new Map<string, Set<number>>();
  /** Kinds of UDP, with the time of their last refusal. */
  readonly #refused = new Map<string, number>();
  readonly #awaited: AwaitedAnswers;
  #evictedUntil = 0;
  #changes = 0;
  #interval = 0;
  #size = 0;
  #second = 0;
  #events = 0;

  constructor(options: ConnectionLogOptions, resolved = new ResolvedNames()) {
    this.resolved = resolved;
    this.#options = options;
    this.requests = new RequestLog(options);
    this.#awaited = new AwaitedAnswers(options.answerOf);
  }

  /** Time of the last connection or request that was removed for lack of room. */
  get evictedUntil(): number {
    return Math.max(this.#evictedUntil, this.requests.evictedUntil, this.hostClients.evictedUntil);
  }

  get size(): number {
    return this.#size + this.requests.size;
  }

  /** A number that grows with each change. */
  get changes(): number {
    return this.#changes + this.requests.changes + this.hostClients.changes;
  }

  /**
   * Records the connections that their server has accepted in the meantime, and returns whether others still wait. Call
   * it several times a second after `onWaiting`.
   */
  checkAnswers(): boolean {
    this.#awaited.check(this.#options.now());
    return this.#awaited.size > 0;
  }

  /** Does the same for all of them, before some are deleted. */
  settle(): void {
    this.#awaited.check();
  }

  add(event: FlowEvent): void {
    if (event.type !== EventType.EVENT_POLICY_VERDICT || event.ctState === CtState.CT_REPLY) return;
    const isDenied = event.reason !== 0 && event.audit === 0;
    if (isDenied || !PORTS.has(event.protocol)) return;
    const now = this.#options.now();
    if (this.#isRepeated(event, now)) return;
    if (this.#countEvent(now)) this.#follow(event);
    else if (this.#events === MAX_EVENTS + 1) this.onMissed.emit();
  }

  /** Stores a connection if its server has accepted it, or as soon as it does. */
  #follow(event: FlowEvent): void {
    const [peer, number] = [peerAddress(event), kindNumber(event)];
    const kind = `${peer} ${number}`;
    const answer = this.#options.answerOf(event);
    const isUdp = event.protocol === UDP;
    if (answer === 'accepted' || isUdp)
      this.#recent.set(peer, (this.#recent.get(peer) ?? new Set<number>()).add(number));
    if (answer === 'failed') return isUdp ? this.#noteRefusal(kind) : undefined;
    const seen = this.#describe(event, event.direction === PolicyDirection.DIRECTION_EGRESS);
    if (seen === undefined) return;
    if (answer === 'accepted') return this.store(seen);
    this.#awaited.add(event, seen.lastSeen, (isAccepted) => {
      if (isUdp && !isAccepted) this.#noteRefusal(kind);
      if (isAccepted && !this.#isRefused(kind)) this.store(seen);
    });
    if (this.#awaited.size === 1) this.onWaiting.emit();
  }

  #noteRefusal(kind: string): void {
    this.#refused.delete(kind);
    this.#refused.set(kind, this.#options.now());
    if (this.#refused.size > MAX_EVENTS) this.#refused.delete(this.#refused.keys().next().value!);
  }

  #isRefused(kind: string): boolean {
    return this.#options.now() - (this.#refused.get(kind) ?? -Infinity) < REFUSED_MS;
  }

  /** Adds a connection without an event. */
  store(seen: SeenConnection): void {
    const [subject, key] = [subjectKey(seen), connectionKey(seen)];
    const own = this.#seen.get(subject) ?? new Map<string, SeenConnection>();
    if ((own.get(key)?.lastSeen ?? 0) > seen.lastSeen) return;
    if (!own.delete(key)) this.#size++;
    own.set(key, seen);
    this.#seen.delete(subject);
    this.#seen.set(subject, own);
    this.#changes++;
    if (this.#size > (this.#options.capacity ?? CAPACITY)) this.#evict(subject);
  }

  saved(withNames: WithNames): SavedConnections {
    this.#awaited.check();
    const all = this.#all()
      .flatMap(withNames)
      .toSorted((a, b) => a.lastSeen - b.lastSeen);
    // a name can have many addresses
    const connections = [
      ...new Map(all.map((seen) => [`${subjectKey(seen)} ${connectionKey(seen)}`, seen])).values(),
    ];
    const hostClients = this.hostClients.since(0);
    return {
      connections,
      requests: this.requests.saved(withNames),
      evictedUntil: this.evictedUntil,
      ...(hostClients.length > 0 && { hostClients }),
    };
  }

  restore({ connections, requests, evictedUntil, hostClients = [] }: SavedConnections): void {
    for (const seen of connections.toSorted((a, b) => a.lastSeen - b.lastSeen)) this.store(seen);
    this.requests.restore(requests);
    for (const client of hostClients) this.hostClients.add(client);
    this.#evictedUntil = Math.max(this.#evictedUntil, evictedUntil);
  }

  /** Forgets the connections and requests before a time. */
  expire(before: number): void {
    for (const [subject, own] of this.#seen)
      for (const [key, { lastSeen }] of own) {
        if (lastSeen >= before) break;
        this.#remove(subject, key);
      }
    this.requests.expire(before);
    this.hostClients.expire(before);
  }

  /** Returns the connections observed since a time. Those with requests have a further entry for these. */
  since(time: number): SeenConnection[] {
    this.#awaited.check();
    return [...this.#all().filter(({ lastSeen }) => lastSeen >= time), ...this.requests.since(time)];
  }

  #all(): SeenConnection[] {
    return [...this.#seen.values()].flatMap((own) => [...own.values()]);
  }

  #isRepeated(event: FlowEvent, now: number): boolean {
    const interval = Math.floor(now / INTERVAL_MS);
    if (interval !== this.#interval) this.#recent.clear();
    this.#interval = interval;
    return this.#recent.get(peerAddress(event))?.has(kindNumber(event)) === true;
  }

  /** Returns whether the event is within the limit per second. */
  #countEvent(now: number): boolean {
    const second = Math.floor(now / SECOND);
    if (second !== this.#second) [this.#second, this.#events] = [second, 0];
    return ++this.#events <= MAX_EVENTS;
  }

  /** Removes the oldest entry of a container with many, or else of the one that has been silent the longest. */
  #evict(newest: string): void {
    const hasMany = (subject: string): boolean => this.#seen.get(subject)!.size > SHARE;
    const subjects = hasMany(newest) ? [newest] : [...this.#seen.keys()];
    const subject = subjects.find(hasMany) ?? subjects[0]!;
    const [oldest, { lastSeen }] = this.#seen.get(subject)!.entries().next().value!;
    this.#evictedUntil = Math.max(this.#evictedUntil, lastSeen);
    this.#remove(subject, oldest);
  }

  #remove(subject: string, key: string): void {
    const own = this.#seen.get(subject)!;
    own.delete(key);
    if (own.size === 0) this.#seen.delete(subject);
    this.#size--;
    this.#changes++;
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

export type Sockets = Pick<FlowEvent, `${'source' | 'destination'}${'' | 'Port'}` | 'protocol'>;

/** What the server has done with a connection. `failed` includes one that no longer exists, except with UDP. */
export type Answer = 'accepted' | 'waiting' | 'failed';

interface Waiting {
  sockets: Sockets;
  start: number;
  nextCheck: number;
  onEnd: (isAccepted: boolean) => void;
}

/** Follows new connections until their server has accepted or refused them. */
export class AwaitedAnswers {
  readonly #waiting = new Set<Waiting>();
  readonly #answerOf: (sockets: Sockets) => Answer;

  constructor(answerOf: (sockets: Sockets) => Answer) {
    this.#answerOf = answerOf;
  }

  get size(): number {
    return this.#waiting.size;
  }

  add(sockets: Sockets, now: number, onEnd: Waiting['onEnd']): void {
    this.#waiting.add({ sockets, start: now, nextCheck: now, onEnd });
    if (this.#waiting.size > MAX_ANSWERS) this.#waiting.delete(this.#waiting.values().next().value!);
  }

  /** Checks each connection less often as it gets older. Without a time, checks all. */
  check(now?: number): void {
    for (const each of this.#waiting) {
      if (now !== undefined && now < each.nextCheck) continue;
      const answer = this.#answerOf(each.sockets);
      const isOver = each.sockets.protocol === UDP && (now ?? Infinity) - each.start >= UDP_MS;
      if (answer !== 'waiting' || isOver) {
        this.#waiting.delete(each);
        each.onEnd(answer !== 'failed');
      }
      if (now !== undefined) each.nextCheck = now + Math.min(now - each.start, LONGEST_PAUSE_MS);
    }
  }
}
