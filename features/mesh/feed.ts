/** The links of this host with one other cluster. It reads that cluster's records from one of them, and serves all. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Link } from './link.ts';
import type { PeerRecords } from './peer-records.ts';
import type { Change } from './records.ts';
import { type Beat, type Delivery, Session, type SessionOptions } from './session.ts';

/** Two for each host, at the limit of hosts. */
const MAX_LINKS = 2_048;
/** Links for each second of the interval between their checks. */
const LINKS_PER_SECOND = 8;
const FAREWELL_MS = 2_000;
/** Records after which further snapshots wait for the next beat. All links may ask at once. */
const SERVED_PER_BEAT = 50_000;
/** Bytes in the buffers of all links, beyond which those with the most are closed. */
const MAX_BUFFERED = 128 << 20;

export interface FeedOptions extends Pick<SessionOptions, 'beat' | 'onFarewell'> {
  snapshot(): Change[];
  records: PeerRecords;
  /** Whether probes show that a host or its agent is gone. A link without beats shows only the first, and later. */
  isSilent(node: string): boolean;
}

export class Feed {
  readonly #options: FeedOptions;
  readonly #sessions = new Set<Session>();
  #source: Session | undefined;
  /**
   * `unseen` are the keys that the snapshot has not had yet. A snapshot of a host without its etcd deletes nothing, and is
   * `partial`: that host may have started without any records.
   */
  #reading: { step: 'asked' | 'partial' | 'complete' } | { step: 'snapshot'; unseen: Set<string> } = {
    step: 'asked',
  };
  /** Records in the snapshots since the last beat. */
  #served = 0;
  #linked: Set<string> | undefined;
  /** The sessions that the next call of `beat` has to look at. */
  #due = new Set<Session>();
  /** The last beat of this host as JSON, and the interval that it has wanted. */
  #last = { beat: '', seconds: 1 };
  /** The hosts whose links get the next beat in any case. */
  readonly #greeted = new Set<string | undefined>();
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

  /** Makes the links with a host send a beat soon. If it has rebooted, that ends them. */
  greet(node: string): void {
    this.#greeted.add(node);
  }

  add(link: Link): void {
    if (this.#isClosed || this.#sessions.size >= MAX_LINKS) return link.close();
    const session: Session = new Session(link, {
      ...this.#options,
      snapshot: () => this.#snapshot(),
      onBeat: () => {
        this.#linked = undefined;
        this.#choose();
      },
      onDelivery: (delivery) => {
        if (session === this.#source && !this.#isClosed) this.#take(delivery);
      },
    });
    this.#sessions.add(session);
    this.#due.add(session);
    link.onTraffic.add(() => void this.#due.add(session));
    void session.ended.then(() => this.#remove(session));
  }

  publish(changes: readonly Change[]): void {
    for (const session of this.#sessions) session.publish(changes);
  }

  /** Call it each second. */
  beat(): void {
    this.#served = 0;
    const beat = JSON.stringify(this.#options.beat());
    // only the source gets beats
    const seconds = Math.max(2, Math.ceil(this.#sessions.size / LINKS_PER_SECOND));
    const isNew = beat !== this.#last.beat;
    const needsAll = isNew || seconds !== this.#last.seconds || this.#greeted.size > 0;
    const due = this.#due;
    this.#due = new Set();
    let buffered = 0;
    for (const session of needsAll ? this.#sessions : due) {
      if (!this.#sessions.has(session)) continue;
      const isUrgent = isNew || this.#greeted.has(session.other?.node);
      if (session.beat(session === this.#source ? 1 : seconds, isUrgent)) this.#due.add(session);
      buffered += session.buffered;
    }
    this.#last = { beat, seconds };
    this.#greeted.clear();
    if (buffered > MAX_BUFFERED) this.#closeFullest();
    this.#choose();
  }

  /** Resolves to whether the other cluster has removed this one. */
  async farewell(): Promise<boolean> {
    return (
      (await Promise.race([this.#source?.farewell(), sleep(FAREWELL_MS, false, { ref: false })])) ?? false
    );
  }

  close(): void {
    this.#isClosed = true;
    for (const session of this.#sessions) session.close();
  }

  #closeFullest(): void {
    let buffered = 0;
    for (const session of [...this.#sessions].toSorted((a, b) => a.buffered - b.buffered))
      if ((buffered += session.buffered) > MAX_BUFFERED) session.close();
  }

  #snapshot(): Change[] | undefined {
    if (this.#served >= SERVED_PER_BEAT) return undefined;
    const records = this.#options.snapshot();
    this.#served += records.length;
    return records;
  }

  #remove(session: Session): void {
    this.#sessions.delete(session);
    this.#linked = undefined;
    if (session === this.#source) this.#source = undefined;
    this.#choose();
  }

  /** Returns how well a host serves as the source: 0 if it is there and its etcd answers, 3 if it cannot at all. */
  #rank(session: Session | undefined): number {
    if (session?.other === undefined) return 3;
    if (session.other.silentStore !== undefined) return 2;
    return session.interval > 1 && this.#options.isSilent(session.other.node) ? 1 : 0;
  }

  #choose(): void {
    let [next, rank] = [this.#source, this.#rank(this.#source)];
    for (const session of this.#sessions) {
      if (rank === 0) break;
      if (this.#rank(session) < rank) [next, rank] = [session, this.#rank(session)];
    }
    const { step } = this.#reading;
    const isLacking = step === 'partial' || (step === 'complete' && this.#options.records.hasRoomAgain);
    if (next === this.#source && !(isLacking && rank < 2)) return;
    this.#source?.unsubscribe();
    [this.#source, this.#reading] = [next, { step: 'asked' }];
    next?.subscribe();
  }

  #take(delivery: Delivery): void {
    const { records } = this.#options;
    const reading = this.#reading;
    if (delivery.type === 'begin') {
      records.forgetRefused();
      this.#reading = { step: 'snapshot', unseen: new Set(records.keys()) };
    } else if (delivery.type === 'changes') {
      if (reading.step === 'snapshot') for (const [key] of delivery.changes) reading.unseen.delete(key);
      if (reading.step !== 'asked') records.apply(delivery.changes);
    } else if (reading.step === 'snapshot') {
      if (delivery.isComplete) records.apply(Array.from(reading.unseen, (key) => [key]));
      this.#reading = { step: delivery.isComplete ? 'complete' : 'partial' };
    }
  }
}
