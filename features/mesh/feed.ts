/** The links of this host with one other cluster. It reads that cluster's records from one of them, and serves all. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Link } from './link.ts';
import type { PeerRecords } from './peer-records.ts';
import type { Change } from './records.ts';
import { type Beat, type Delivery, Session, type SessionOptions } from './session.ts';

/** Two for each host, at the limit of hosts. */
const MAX_LINKS = 2_048;
const FAREWELL_MS = 2_000;
/** Records after which further snapshots wait for the next beat. All links may ask at once. */
const SERVED_PER_BEAT = 50_000;
/** Bytes in the buffers of all links, beyond which those with the most are closed. */
const MAX_BUFFERED = 128 << 20;

export interface FeedOptions extends Pick<SessionOptions, 'beat' | 'onFarewell'> {
  snapshot(): Change[];
  records: PeerRecords;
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

  /** Returns the names of the hosts with which there is a link. */
  linked(): Set<string> {
    return new Set([...this.#sessions].flatMap(({ other }) => other?.node ?? []));
  }

  add(link: Link): void {
    if (this.#isClosed || this.#sessions.size >= MAX_LINKS) return link.close();
    const session: Session = new Session(link, {
      ...this.#options,
      snapshot: () => this.#snapshot(),
      onBeat: () => this.#choose(),
      onDelivery: (delivery) => {
        if (session === this.#source && !this.#isClosed) this.#take(delivery);
      },
    });
    this.#sessions.add(session);
    void session.ended.then(() => this.#remove(session));
  }

  publish(changes: readonly Change[]): void {
    for (const session of this.#sessions) session.publish(changes);
  }

  /** Call it each second. */
  beat(): void {
    this.#served = 0;
    let buffered = 0;
    for (const session of [...this.#sessions].toSorted((a, b) => a.buffered - b.buffered))
      if ((buffered += session.buffered) > MAX_BUFFERED) session.close();
    for (const session of this.#sessions) session.beat();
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

  #snapshot(): Change[] | undefined {
    if (this.#served >= SERVED_PER_BEAT) return undefined;
    const records = this.#options.snapshot();
    this.#served += records.length;
    return records;
  }

  #remove(session: Session): void {
    this.#sessions.delete(session);
    if (session === this.#source) this.#source = undefined;
    this.#choose();
  }

  /** Prefers a host whose etcd answers. */
  #choose(): void {
    const candidates = [this.#source ?? [], ...this.#sessions]
      .flat()
      .filter(({ other }) => other !== undefined);
    const current = candidates.find(({ other }) => other?.silentStore === undefined);
    const next = current ?? candidates[0];
    const { step } = this.#reading;
    const isLacking = step === 'partial' || (step === 'complete' && this.#options.records.hasRoomAgain);
    if (next === this.#source && !(isLacking && current !== undefined)) return;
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
