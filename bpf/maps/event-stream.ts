/**
 * Reads the datapath's flow events by polling the ring buffer: often while events arrive, rarely while there are
 * none.
 */
import type { Supervisor, Task } from '../../base/core/index.ts';
import { RingBuffer } from '../../base/kernel/index.ts';
import type { BpfMap } from '../../base/kernel/index.ts';
import { eventOffset } from '../layout.gen.ts';
import type { Event } from '../layout.gen.ts';
import { eventDecoder } from './event-decoder.ts';

/** A larger batch needs less time for each event. The ring buffer holds about 30,000. */
const BUSY_MS = 30;
const IDLE_MS = 200;
/** Other tasks get their turn after this many events. */
const LIMIT = 4_000;

/** An event in the ring buffer. It is only valid during the callback, and need not be decoded. */
export interface RawEvent {
  /** An `EventType`. */
  type: number;
  decode: () => Event;
}

/** Calls `onEvent` for each event until it is stopped. Use one stream per ring buffer. */
export class EventStream {
  readonly #ring: RingBuffer;
  readonly #task: Task;
  /** Reads the waiting events now. Returns the time until the next read. */
  readonly read: () => number;

  constructor(events: BpfMap, onEvent: (event: RawEvent) => void, supervisor: Supervisor) {
    this.#ring = new RingBuffer(events);
    const decode = eventDecoder();
    this.read = (): number => {
      const count = this.#ring.consume(
        (record) => onEvent({ type: record[eventOffset.type]!, decode: () => decode(record) }),
        LIMIT,
      );
      if (count === LIMIT) return 0;
      return count > 0 ? BUSY_MS : IDLE_MS;
    };
    this.#task = supervisor.start({ name: 'read flow events', afterMs: IDLE_MS, run: this.read });
  }

  async stop(): Promise<void> {
    await this.#task.stop();
    this.#ring.close();
  }
}
