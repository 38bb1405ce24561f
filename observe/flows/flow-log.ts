/** The newest flows of this host. */
import { type api, Listeners } from '../../base/index.ts';
import { type FlowKind, flowOf, type Occurrence } from '../occurrence.ts';
import { timeText } from '../wall-clock.ts';
import { TextSlots } from './text-slots.ts';

/** @limit flows | flows that `weir observe` can show | The oldest one is overwritten. */
const CAPACITY = 16_384;

/**
 * Flows are numbered from 0 in the order in which they were added. A flow becomes an object only when it is read: one
 * that stayed in the log would cost more in garbage collection than all other work on it.
 */
export class FlowLog {
  /** Called for each flow, up to tens of thousands of times a second. */
  readonly onFlow = new Listeners<[kind: FlowKind, occurrence: Occurrence]>();
  readonly capacity: number;
  /** Number of events that were lost before they became flows. */
  lost = 0;
  readonly #kinds: FlowKind[] = [];
  readonly #paths: TextSlots;
  readonly #times: BigInt64Array;
  readonly #sourcePorts: Uint16Array;
  /** NaN for none. */
  readonly #latencies: Float64Array;
  #seen = 0;

  constructor(capacity = CAPACITY) {
    this.capacity = capacity;
    this.#paths = new TextSlots(capacity);
    this.#times = new BigInt64Array(capacity);
    this.#sourcePorts = new Uint16Array(capacity);
    this.#latencies = new Float64Array(capacity);
  }

  /** Number of all flows so far, and so that of the next one. */
  get seen(): number {
    return this.#seen;
  }

  /** Number of the oldest flow that is kept. */
  get oldest(): number {
    return this.#seen - this.#kinds.length;
  }

  add(kind: FlowKind, occurrence: Occurrence): void {
    const at = this.#seen++ % this.capacity;
    this.#kinds[at] = kind;
    this.#paths.set(at, occurrence.path);
    this.#times[at] = occurrence.time;
    this.#sourcePorts[at] = occurrence.sourcePort;
    this.#latencies[at] = occurrence.latencyMs ?? NaN;
    this.onFlow.emit(kind, occurrence);
  }

  /** Returns undefined if the flow is no longer kept, or does not exist yet. Readers must not change its parts. */
  at(number: number): api.Flow | undefined {
    if (!this.#has(number)) return undefined;
    const at = number % this.capacity;
    const latency = this.#latencies[at]!;
    return flowOf(this.#kinds[at]!, {
      time: this.#times[at]!,
      sourcePort: this.#sourcePorts[at]!,
      path: this.#paths.get(at),
      latencyMs: Number.isNaN(latency) ? undefined : latency,
    });
  }

  /** Returns only the field `time` of `at`. */
  timeAt(number: number): string | undefined {
    return this.#has(number) ? timeText(this.#times[number % this.capacity]!) : undefined;
  }

  #has(number: number): boolean {
    return number >= this.oldest && number < this.#seen;
  }
}
