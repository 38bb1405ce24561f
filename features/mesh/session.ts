/**
 * What two agents of different clusters send on a link. It is the same in both directions, so either can have dialled.
 *
 * A `beat` has the sender's name and state, and in `everySeconds` the interval of checks that it wants. Both sides use the
 * longer one, or one second with a version that sends none. At one second they repeat their beats. At more they send only
 * changed ones, and TCP's keepalive checks the link, which wakes neither agent. After `subscribe`, the other side sends
 * `begin`, all its records in messages `changes`, `end`, and then each change until `unsubscribe`. `farewell` ends the
 * connection of the clusters, and is answered by `gone`.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { monotonicClock } from '../../base/core/index.ts';
import type { Link } from './link.ts';
import { messageFields } from './member.ts';
import { type Change, isName } from './records.ts';

export const BEAT_MS = 1_000;
/** The shortest time without an answer after which a link ends. */
const SILENCE_MS = 4_000;
/** Of the interval that the other side wants. */
const MAX_SECONDS = 256;
/** Records in one message. With the largest ones, it stays below the limit of a link. */
const BATCH = 100;
/** Work on the messages of a link, after which the rest of the agent runs. */
const TURN_MS = 10;

export interface Beat {
  node: string;
  /** "HOST:PORT" of the members of its etcd, if they do not answer. Its records may be outdated then. */
  silentStore?: readonly string[] | undefined;
}

/** The part of the records that a subscriber gets. */
export type Delivery =
  | { type: 'begin' }
  | { type: 'changes'; changes: Change[] }
  | { type: 'end'; isComplete: boolean };

export interface SessionOptions {
  beat(): Beat;
  /** Returns undefined if it has to wait for the next beat. */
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

export class Session {
  /** The last beat of the other side. */
  other: Beat | undefined;
  /** Resolves when the link has ended. */
  readonly ended: Promise<void>;
  readonly #link: Link;
  readonly #options: SessionOptions;
  /** Of the other side. */
  #subscription: 'none' | 'waiting' | 'served' = 'none';
  #servedAt = -Infinity;
  /** Snapshots that this side has asked for, and that have not begun. */
  #asked = 0;
  /** The intervals of checks that both sides have asked for, in seconds. */
  #wanted: { own: number; other: number | undefined } = { own: 1, other: undefined };

  #isLeaving = false;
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
    const { own, other } = this.#wanted;
    return other === undefined ? 1 : Math.max(own, other);
  }

  /**
   * Sends a beat if it is due or urgent. `everySeconds` is the interval that this side wants. Returns whether a call is due
   * in a second. It is in any case after traffic on the link, or if another interval is wanted.
   */
  beat(everySeconds = 1, isUrgent = false): boolean {
    if (this.interval === 1 || everySeconds !== this.#wanted.own || isUrgent) this.#sendBeat(everySeconds);
    this.#serve();
    return this.interval === 1 || this.#subscription === 'waiting' || this.buffered > 0;
  }

  subscribe(): void {
    this.#asked++;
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
    this.#want(everySeconds, this.#wanted.other);
  }

  #want(own: number, other: number | undefined): void {
    const before = this.interval;
    this.#wanted = { own, other };
    if (this.interval === before) return;
    if (this.interval === 1) this.#link.limitSilence(SILENCE_MS);
    else this.#link.keepAlive(Math.max(SILENCE_MS, this.interval * BEAT_MS));
  }

  async #read(): Promise<void> {
    let busyMs = 0;
    for await (const message of this.#link.messages(SILENCE_MS)) {
      const [fields, start] = [messageFields(message), monotonicClock.now()];
      if (fields['type'] === 'farewell') await this.#leave();
      else this.#take(fields);
      busyMs += monotonicClock.now() - start;
      if (busyMs > TURN_MS) busyMs = await nextTurn(0);
    }
  }

  #take(fields: Partial<Record<string, unknown>>): void {
    const { type, changes, isComplete } = fields;
    if (type === 'begin' && this.#asked-- <= 0) throw new Error('nobody has asked for the records');
    if (type === 'beat') this.#takeBeat(fields);
    else if (type === 'begin') this.#options.onDelivery({ type });
    else if (type === 'changes') this.#options.onDelivery({ type, changes: readChanges(changes) });
    else if (type === 'end') this.#options.onDelivery({ type, isComplete: isComplete === true });
    else if (type === 'gone') this.#isGone = true;
    else if (type === 'subscribe') this.#subscription = 'waiting';
    else if (type === 'unsubscribe') this.#subscription = 'none';
    this.#serve();
  }

  #takeBeat(fields: Partial<Record<string, unknown>>): void {
    const beat = readBeat(fields);
    this.#want(this.#wanted.own, readSeconds(fields['everySeconds']));

    const isSame = JSON.stringify(beat) === JSON.stringify(this.other);
    this.other = beat;
    if (!isSame) this.#options.onBeat();
  }

  /** At most once in a second, because it takes time. */
  #serve(): void {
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
