/**
 * Keeps this host informed of the hosts and containers of one other cluster of the mesh, even when single hosts of that
 * cluster fail. Each host or container is described by a "record". Agents exchange records over "links", which are TLS
 * connections (link.ts), and a `Session` runs the protocol on one link. Every host of a cluster has all records of that
 * cluster, so this host reads them from only one link, the "source". It sends its own cluster's records on every link
 * that subscribes.
 *
 * The best source is a host that answers and reaches its etcd. After each change of the source, the feed subscribes
 * again, gets a snapshot and then single changes. Records that a snapshot lacks are deleted, but only if the sender
 * reaches its etcd: otherwise it may have started without any records.
 *
 * For example, this host has links with us-1 and us-2, and reads from us-1. When us-1 reports in a heartbeat ("beat")
 * that its etcd does not answer, the feed subscribes to us-2. At the end of that snapshot, it deletes the containers
 * that the snapshot did not contain.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Backlog } from '../../base/core/index.ts';
import type { Link } from '../../cluster/index.ts';
import type { PeerRecords } from './peer-records.ts';
import type { Change } from './records.ts';
import { type Beat, type Delivery, Session, type SessionOptions } from './session.ts';

/** The maximum number of links: two for each host, at the limit of 1,024 hosts. */
const MAX_LINKS = 2_048;
/** The interval between the checks of a link grows by one second for this many links. */
const LINKS_PER_SECOND = 8;
/** How long `weir mesh disconnect` waits for the other cluster to confirm that it has removed this one. */
const FAREWELL_MS = 2_000;
/**
 * All links may request a snapshot at once. So after this many records in one second, further snapshots wait for the
 * next call of `beat`.
 */
const SERVED_PER_BEAT = 50_000;
/** The limit for the bytes in the buffers of all links. Above it, the links with the fullest buffers are closed. */
const MAX_BUFFERED = 128 << 20;

export interface FeedOptions extends Pick<SessionOptions, 'beat' | 'onFarewell'> {
  snapshot(): Change[];
  /** Where the other cluster's records are stored. `snapshot` above returns those of this cluster. */
  records: PeerRecords;
  /**
   * Returns whether probes show that a host or its agent is gone. The link itself may not show that: while it relies on
   * TCP's keepalive instead of beats, it detects only a lost host, and later than the probes do.
   */
  isSilent(node: string): boolean;
}

export class Feed {
  readonly #options: FeedOptions;
  readonly #sessions = new Set<Session>();
  #source: Session | undefined;
  /**
   * The progress of the subscription. During a snapshot, `unseen` holds the known keys that it has not contained yet. A
   * snapshot from a host without its etcd ends as `partial` and deletes nothing, because that host may have started
   * without any records.
   */
  #reading: { step: 'asked' | 'partial' | 'complete' } | { step: 'snapshot'; unseen: Set<string> } = {
    step: 'asked',
  };
  /** The number of records that were sent in snapshots since the last beat. */
  #sentRecords = 0;
  /** The cached result of `linked`. */
  #linked: Set<string> | undefined;
  /** The sessions that the next call of `beat` has to look at. */
  #due = new Set<Session>();
  /** The last beat of this host as JSON, and the interval of checks that it has requested. */
  #last = { beat: '', seconds: 1 };
  /** The hosts whose links get the next beat even if nothing has changed. */
  readonly #greeted = new Set<string | undefined>();
  /** The sessions that `beat` has not processed yet. `#urgent` has those of them that must send a beat. */
  readonly #beating = new Backlog<Session>((session) => this.#beatOn(session));
  readonly #urgent = new WeakSet<Session>();
  #isClosed = false;

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  /** The last beat of the host that sends the records. Undefined until they have arrived. */
  get source(): Beat | undefined {
    const { step } = this.#reading;
    return step === 'partial' || step === 'complete' ? this.#source?.other : undefined;
  }

  get hasLinks(): boolean {
    return this.#sessions.size > 0;
  }

  /** Returns the names of the hosts with which there is a link. It is the same object while no link changes. */
  linked(): ReadonlySet<string> {
    return (this.#linked ??= new Set([...this.#sessions].flatMap(({ other }) => other?.node ?? [])));
  }

  /**
   * Makes the links with a host send a beat soon. If the host has rebooted, it no longer knows these connections, so
   * the beat ends them.
   */
  greet(node: string): void {
    this.#greeted.add(node);
  }

  /** Starts the protocol on a new link, whichever side has opened it. */
  add(link: Link): void {
    if (this.#isClosed || this.#sessions.size >= MAX_LINKS) return link.close();
    const session: Session = new Session(link, {
      ...this.#options,
      snapshot: () => this.#snapshot(),
      onBeat: () => {
        this.#linked = undefined;
        this.#chooseSource();
      },
      onDelivery: (delivery) => {
        if (session === this.#source && !this.#isClosed) this.#applyDelivery(delivery);
      },
    });
    this.#sessions.add(session);
    this.#due.add(session);
    link.onTraffic.add(() => void this.#due.add(session));
    void session.ended.then(() => this.#remove(session));
  }

  /** Sends changes of this cluster's records on all links that have subscribed. */
  publish(changes: readonly Change[]): void {
    for (const session of this.#sessions) session.publish(changes);
  }

  /** Sends the beats that are due, closes overfull links, and chooses the source. Call it each second. */
  beat(): void {
    this.#sentRecords = 0;
    const beat = JSON.stringify(this.#options.beat());
    // The interval for the other links is at least 2 s, so only the source gets a beat every second.
    const seconds = Math.max(2, Math.ceil(this.#sessions.size / LINKS_PER_SECOND));
    const isNew = beat !== this.#last.beat;
    const needsAll = isNew || seconds !== this.#last.seconds || this.#greeted.size > 0;
    const due = this.#due;
    this.#due = new Set();
    const sessions = [...(needsAll ? this.#sessions : due)];
    for (const session of sessions)
      if (isNew || this.#greeted.has(session.other?.node)) this.#urgent.add(session);
    this.#last = { beat, seconds };
    this.#greeted.clear();
    this.#beating.add(sessions);
    const buffered = sessions.reduce((sum, session) => sum + session.buffered, 0);
    if (buffered > MAX_BUFFERED) this.#closeFullest();
    this.#chooseSource();
  }

  /** Requests that the other cluster removes this one. Resolves to whether it has. */
  async farewell(): Promise<boolean> {
    return (
      (await Promise.race([this.#source?.farewell(), sleep(FAREWELL_MS, false, { ref: false })])) ?? false
    );
  }

  close(): void {
    this.#isClosed = true;
    for (const session of this.#sessions) session.close();
  }

  #beatOn(session: Session): void {
    if (this.#isClosed || !this.#sessions.has(session)) return;
    const seconds = session === this.#source ? 1 : this.#last.seconds;
    try {
      if (session.beat(seconds, this.#urgent.delete(session))) this.#due.add(session);
    } catch {
      session.close(); // the dialer opens another link, and reports a cluster without any
    }
  }

  #closeFullest(): void {
    let buffered = 0;
    for (const session of [...this.#sessions].toSorted((a, b) => a.buffered - b.buffered))
      if ((buffered += session.buffered) > MAX_BUFFERED) session.close();
  }

  /** Returns this cluster's records for a subscriber, or undefined if too many were sent since the last beat. */
  #snapshot(): Change[] | undefined {
    if (this.#sentRecords >= SERVED_PER_BEAT) return undefined;
    const records = this.#options.snapshot();
    this.#sentRecords += records.length;
    return records;
  }

  #remove(session: Session): void {
    this.#sessions.delete(session);
    this.#linked = undefined;
    if (session === this.#source) this.#source = undefined;
    this.#chooseSource();
  }

  /**
   * Rates a session as the source; lower is better. 0: the host answers and reaches its etcd. 1: probes show that the
   * host or its agent is gone. 2: its etcd does not answer. 3: it has not sent a beat yet.
   */
  #rank(session: Session | undefined): number {
    if (session?.other === undefined) return 3;
    if (session.other.silentStore !== undefined) return 2;
    return session.interval > 1 && this.#options.isSilent(session.other.node) ? 1 : 0;
  }

  /** Makes the best session the source. The present source stays unless another one is better. */
  #chooseSource(): void {
    let [next, rank] = [this.#source, this.#rank(this.#source)];
    for (const session of this.#sessions) {
      if (rank === 0) break;
      if (this.#rank(session) < rank) [next, rank] = [session, this.#rank(session)];
    }
    const { step } = this.#reading;
    // The same source is subscribed to again if its snapshot was partial, or if refused records fit now.
    const lacksRecords = step === 'partial' || (step === 'complete' && this.#options.records.hasRoomAgain);
    if (next === this.#source && !(lacksRecords && rank < 2)) return;
    this.#source?.unsubscribe();
    [this.#source, this.#reading] = [next, { step: 'asked' }];
    next?.subscribe();
  }

  #applyDelivery(delivery: Delivery): void {
    const { records } = this.#options;
    const reading = this.#reading;
    if (delivery.type === 'begin') {
      records.forgetRefused();
      this.#reading = { step: 'snapshot', unseen: new Set(records.keys()) };
    } else if (delivery.type === 'changes') {
      if (reading.step === 'snapshot') for (const [key] of delivery.changes) reading.unseen.delete(key);
      if (reading.step !== 'asked') records.apply(delivery.changes);
    } else if (reading.step === 'snapshot') {
      // A key without a record deletes that record.
      if (delivery.isComplete) records.apply(Array.from(reading.unseen, (key) => [key]));
      this.#reading = { step: delivery.isComplete ? 'complete' : 'partial' };
    }
  }
}
