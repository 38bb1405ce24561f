/** A subscription to the event stream: a bounded queue in front of a writer that may be slow. */
import type { api } from '../../base/core/index.ts';

export interface FlowSink {
  /** Writes one record. Returns false if the sink is full: call `resume` when it can take more. */
  write(record: api.MonitorRecord): boolean;
}

export interface FlowSubscription {
  /** Continues delivery after `write` returned false. */
  resume(): void;
  close(): void;
}

/**
 * Queues up to `limit` records while the sink is full. Drops later records and reports their number at the gap in the
 * stream. Never blocks.
 */
export class FlowQueue {
  readonly #sink: FlowSink;
  readonly #limit: number;
  #waiting: api.MonitorRecord[] = [];
  #full = false;
  #lost = 0;

  constructor(sink: FlowSink, limit: number) {
    this.#sink = sink;
    this.#limit = limit;
  }

  push(flow: api.Flow): void {
    if (this.#full && this.#waiting.length >= this.#limit) this.#lost += 1;
    else {
      this.#reportLoss(); // before the first record after the gap
      this.#write(flow);
    }
  }

  /** Counts events that were lost before they reached this queue. */
  recordLoss(count: number): void {
    this.#lost += count;
    if (!this.#full) this.#reportLoss();
  }

  resume(): void {
    this.#full = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    let at = 0;
    for (; at < waiting.length && !this.#full; at++) this.#write(waiting[at]!);
    this.#waiting = waiting.slice(at);
    if (!this.#full) this.#reportLoss();
  }

  #reportLoss(): void {
    if (this.#lost === 0) return;
    const count = this.#lost;
    this.#lost = 0;
    this.#write({ type: 'lost', count });
  }

  #write(record: api.MonitorRecord): void {
    if (this.#full) this.#waiting.push(record);
    else this.#full = !this.#sink.write(record);
  }
}
