/**
 * The protocol with which the agents of two connected clusters (a "mesh") tell each other their hosts and containers,
 * each as a "record". One `Session` runs it on one link, which is a TLS connection (link.ts). The protocol is the same
 * in both directions, so either side can have opened the link.
 *
 * A `beat` is a heartbeat. It has the sender's name and state, and in `everySeconds` the interval of checks that the
 * sender requests. Both sides use the longer interval, or one second if the other side runs a version that does not
 * send this field. At one second, they repeat their beats. At longer intervals, they send only changed beats, and TCP's
 * keepalive checks the link, which wakes neither agent.
 *
 * After `subscribe`, the other side sends `begin`, all its records in `changes` messages, and `end`. Then it sends each
 * change until `unsubscribe`. `farewell` ends the connection of the two clusters, and is answered by `gone`.
 */
import { yieldToEventLoop, monotonicClock } from '../../base/core/index.ts';
import type { Link } from '../../cluster/index.ts';
import { messageFields } from './member.ts';
import { type Change, isName } from './records.ts';

export const BEAT_MS = 1_000;
/** The shortest time without an answer after which a link ends. */
const SILENCE_MS = 4_000;
/** The upper limit for the interval that the other side requests. */
const MAX_SECONDS = 256;
/** The number of records in one message. Even with the largest records, a message stays below a link's size limit. */
const BATCH = 100;
/** The time spent on the messages of a link before yielding to the event loop. */
const TURN_MS = 10;
/** The number of records that are applied at once. A new container takes up to half a millisecond. */
const PART = 25;

export interface Beat {
  node: string;
  /**
   * Set only while the sender's etcd does not answer, which means that its records may be outdated. It lists the
   * members of that etcd as "HOST:PORT".
   */
  silentStore?: readonly string[] | undefined;
}

/**
 * A message for a subscriber: the begin of a snapshot, changes, or its end. `isComplete` is false if the sender's etcd
 * did not answer.
 */
export type Delivery =
  | { type: 'begin' }
  | { type: 'changes'; changes: Change[] }
  | { type: 'end'; isComplete: boolean };

export interface SessionOptions {
  beat(): Beat;
  /** Returns all records, or undefined if the snapshot has to wait for the next beat. */
  snapshot(): Change[] | undefined;
  /** Called with the first beat, and with each that differs. */
  onBeat(): void;
  onDelivery(delivery: Delivery): void;
  /** Removes the other cluster. */
  onFarewell(): Promise<void>;
}

function readBeat({ node, silentStore }: Partial<Record<string, unknown>>): Beat {
  if (!isName(node)) throw new Error('a beat has no valid name');
  return {
    node,
    silentStore: Array.isArray(silentStore) ? silentStore.filter(isName).slice(0, 9) : undefined,
  };
}

function readSeconds(value: unknown): number | undefined {
  return typeof value === 'number' ? Math.min(Math.max(1, Math.ceil(value)), MAX_SECONDS) : undefined;
}

function readChanges(value: unknown): Change[] {
  const items: unknown[] = Array.isArray(value) ? value : [];
  return items.flatMap((item) =>
    Array.isArray(item) && typeof item[0] === 'string' ? [[item[0], item[1]] as const] : [],
  );
}

/** Yields a message with many changes as several with few, and any other as it is. */
function* inParts(fields: Partial<Record<string, unknown>>): Generator<Partial<Record<string, unknown>>> {
  const { type, changes } = fields;
  if (type !== 'changes' || !Array.isArray(changes) || changes.length <= PART) return yield fields;
  for (let at = 0; at < changes.length; at += PART) yield { type, changes: changes.slice(at, at + PART) };
}

export class Session {
  /** The last beat of the other side. It is undefined until the first one has arrived. */
  other: Beat | undefined;
  /** Resolves when the link has ended. */
  readonly ended: Promise<void>;
  readonly #link: Link;
  readonly #options: SessionOptions;
  /** The state of the other side's subscription to this side's records. */
  #subscription: 'none' | 'waiting' | 'served' = 'none';
  #servedAt = -Infinity;
  /** The number of snapshots that this side has requested, and that have not begun. */
  #pendingSnapshots = 0;
  /** The intervals of checks that both sides have requested, in seconds. */
  #requestedSeconds: { own: number; other: number | undefined } = { own: 1, other: undefined };

  /** Whether the other side has sent `farewell`. `close` then leaves the link open, so that `gone` can still be sent. */
  #isLeaving = false;
  /** Whether the other side has answered this side's `farewell`. */
  #isGone = false;

  constructor(link: Link, options: SessionOptions) {
    this.#link = link;
    this.#options = options;
    this.#sendBeat(1);
    this.ended = this.#read().catch(() => {}); // the dialer reports a cluster without links
  }

  get buffered(): number {
    return this.#link.buffered;
  }

  /** Seconds between two checks. */
  get interval(): number {
    const { own, other } = this.#requestedSeconds;
    return other === undefined ? 1 : Math.max(own, other);
  }

  /**
   * Sends a beat if it is due or urgent. `everySeconds` is the interval that this side requests. Returns whether it
   * must be called again in a second. It must also be called after traffic on the link, and when the requested interval
   * changes.
   */
  beat(everySeconds = 1, isUrgent = false): boolean {
    if (this.interval === 1 || everySeconds !== this.#requestedSeconds.own || isUrgent)
      this.#sendBeat(everySeconds);
    this.#sendSnapshot();
    return this.interval === 1 || this.#subscription === 'waiting' || this.buffered > 0;
  }

  subscribe(): void {
    this.#pendingSnapshots++;
    this.#link.send({ type: 'subscribe' });
  }

  unsubscribe(): void {
    this.#link.send({ type: 'unsubscribe' });
  }

  /** Sends changes, if the other side has subscribed. */
  publish(changes: readonly Change[]): void {
    for (let at = 0; this.#subscription === 'served' && at < changes.length; at += BATCH)
      this.#link.send({ type: 'changes', changes: changes.slice(at, at + BATCH) });
  }

  /** Resolves to whether the other cluster has removed this one. */
  async farewell(): Promise<boolean> {
    this.#link.send({ type: 'farewell' });
    await this.ended;
    return this.#isGone;
  }

  close(): void {
    if (!this.#isLeaving) this.#link.close();
  }

  #sendBeat(everySeconds: number): void {
    this.#link.send({ type: 'beat', ...this.#options.beat(), everySeconds });
    this.#setIntervals(everySeconds, this.#requestedSeconds.other);
  }

  /** Stores the requested intervals, and switches the link between a limit on silence and TCP's keepalive. */
  #setIntervals(own: number, other: number | undefined): void {
    const before = this.interval;
    this.#requestedSeconds = { own, other };
    if (this.interval === before) return;
    if (this.interval === 1) this.#link.limitSilence(SILENCE_MS);
    else this.#link.keepAlive(Math.max(SILENCE_MS, this.interval * BEAT_MS));
  }

  async #read(): Promise<void> {
    let busyMs = 0;
    for await (const message of this.#link.messages(SILENCE_MS)) {
      for (const fields of inParts(messageFields(message))) {
        const start = monotonicClock.now();
        if (fields['type'] === 'farewell') await this.#leave();
        else this.#handleMessage(fields);
        busyMs += monotonicClock.now() - start;
        if (busyMs <= TURN_MS) continue;
        await yieldToEventLoop();
        busyMs = 0;
      }
    }
  }

  #handleMessage(fields: Partial<Record<string, unknown>>): void {
    const { type, changes, isComplete } = fields;
    if (type === 'begin' && this.#pendingSnapshots-- <= 0)
      throw new Error('nobody has asked for the records');
    if (type === 'beat') this.#handleBeat(fields);
    else if (type === 'begin') this.#options.onDelivery({ type });
    else if (type === 'changes') this.#options.onDelivery({ type, changes: readChanges(changes) });
    else if (type === 'end') this.#options.onDelivery({ type, isComplete: isComplete === true });
    else if (type === 'gone') this.#isGone = true;
    else if (type === 'subscribe') this.#subscription = 'waiting';
    else if (type === 'unsubscribe') this.#subscription = 'none';
    this.#sendSnapshot();
  }

  #handleBeat(fields: Partial<Record<string, unknown>>): void {
    const beat = readBeat(fields);
    this.#setIntervals(this.#requestedSeconds.own, readSeconds(fields['everySeconds']));

    const isSame = JSON.stringify(beat) === JSON.stringify(this.other);
    this.other = beat;
    if (!isSame) this.#options.onBeat();
  }

  /** Sends the snapshot to a waiting subscriber. It does so at most once a second, because that takes time. */
  #sendSnapshot(): void {
    if (this.#subscription !== 'waiting' || monotonicClock.now() < this.#servedAt + BEAT_MS) return;
    const records = this.#options.snapshot();
    if (records === undefined) return;
    [this.#subscription, this.#servedAt] = ['served', monotonicClock.now()];
    this.#link.send({ type: 'begin' });
    this.publish(records);
    this.#link.send({ type: 'end', isComplete: this.#options.beat().silentStore === undefined });
  }

  async #leave(): Promise<void> {
    this.#isLeaving = true;
    await this.#options.onFarewell();
    this.#link.send({ type: 'gone' });
    this.#link.end();
  }
}
