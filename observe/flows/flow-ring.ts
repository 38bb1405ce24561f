/**
 * The storage of `FlowLog`, which keeps the newest flows for `weir observe`: a ring with a fixed number of flows, in
 * which a new one overwrites the oldest. A flow is stored in two parts (occurrence.ts). Its `kind` has all names and is
 * shared with similar flows. Its `occurrence` has the four values that differ: time, source port, HTTP path and
 * latency.
 */
import type { api } from '../../base/core/index.ts';
import { type FlowKind, assembleFlow, type Occurrence } from '../occurrence.ts';
import { timeText } from '../wall-clock.ts';

/** The bytes that are reserved for each text. */
const CELL_SIZE = 128;
/** The length that marks a cell without a text. The text is either undefined, or does not fit and is in `#others`. */
const ELSEWHERE = 255;

/**
 * A ring of flows, stored as columns in typed arrays. The numbers of its flows increase, but may have gaps. A flow
 * becomes an object only when it is read: keeping an object for each would cost more in garbage collection than all
 * other work on the flow.
 */
export class FlowRing {
  readonly #capacity: number;
  readonly #kinds: FlowKind[] = [];
  readonly #numbers: Float64Array;
  readonly #paths: TextCells;
  readonly #times: BigInt64Array;
  readonly #sourcePorts: Uint16Array;
  /** The latency of each flow; NaN for none. */
  readonly #latencies: Float64Array;
  #added = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
    this.#numbers = new Float64Array(capacity);
    this.#paths = new TextCells(capacity);
    this.#times = new BigInt64Array(capacity);
    this.#sourcePorts = new Uint16Array(capacity);
    this.#latencies = new Float64Array(capacity);
  }

  get size(): number {
    return this.#kinds.length;
  }

  get hasOverwritten(): boolean {
    return this.#added > this.#capacity;
  }

  add(number: number, kind: FlowKind, occurrence: Occurrence): void {
    const at = this.#added++ % this.#capacity;
    this.#numbers[at] = number;
    this.#kinds[at] = kind;
    this.#paths.set(at, occurrence.path);
    this.#times[at] = occurrence.time;
    this.#sourcePorts[at] = occurrence.sourcePort;
    this.#latencies[at] = occurrence.latencyMs ?? NaN;
  }

  /** Returns the flow with this number; undefined if the ring does not have it. */
  at(number: number): api.Flow | undefined {
    const at = this.#ringIndex(number);
    if (at === undefined) return undefined;
    const latency = this.#latencies[at]!;
    return assembleFlow(this.#kinds[at]!, {
      time: this.#times[at]!,
      sourcePort: this.#sourcePorts[at]!,
      path: this.#paths.get(at),
      latencyMs: Number.isNaN(latency) ? undefined : latency,
    });
  }

  timeAt(number: number): string | undefined {
    const at = this.#ringIndex(number);
    return at === undefined ? undefined : timeText(this.#times[at]!);
  }

  /** Returns the lowest number above this one; Infinity if there is none. */
  after(number: number): number {
    const rank = this.countBefore(number + 1);
    return rank < this.size ? this.#numbers[this.#cellAt(rank)]! : Infinity;
  }

  /** Returns the highest number below this one; -1 if there is none. */
  before(number: number): number {
    const rank = this.countBefore(number);
    return rank > 0 ? this.#numbers[this.#cellAt(rank - 1)]! : -1;
  }

  /** Counts the flows with a lower number. */
  countBefore(number: number): number {
    let [low, high] = [0, this.size];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#numbers[this.#cellAt(middle)]! < number) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #ringIndex(number: number): number | undefined {
    const rank = this.countBefore(number);
    return rank < this.size && this.#numbers[this.#cellAt(rank)] === number ? this.#cellAt(rank) : undefined;
  }

  /** Returns the cell of a flow by its rank. The oldest flow has the rank 0. */
  #cellAt(rank: number): number {
    return (this.#added - this.size + rank) % this.#capacity;
  }
}

/** A fixed number of texts. Short ones are stored outside the heap, where they cost no garbage collection. */
export class TextCells {
  readonly #bytes: Uint8Array;
  readonly #lengths: Uint8Array;
  readonly #others = new Map<number, string>();

  constructor(count: number) {
    this.#bytes = new Uint8Array(count * CELL_SIZE);
    this.#lengths = new Uint8Array(count).fill(ELSEWHERE);
  }

  set(cell: number, text: string | undefined): void {
    const fits = text !== undefined && this.#write(cell * CELL_SIZE, text);
    this.#lengths[cell] = fits ? text.length : ELSEWHERE;
    if (fits || text === undefined) this.#others.delete(cell);
    else this.#others.set(cell, text);
  }

  get(cell: number): string | undefined {
    const length = this.#lengths[cell]!;
    if (length === ELSEWHERE) return this.#others.get(cell);
    return Buffer.from(this.#bytes.buffer, cell * CELL_SIZE, length).toString('latin1');
  }

  /** Returns false if the text is too long, or has a character that needs more than a byte. */
  #write(offset: number, text: string): boolean {
    if (text.length > CELL_SIZE) return false;
    let all = 0;
    for (let at = 0; at < text.length; at++) all |= this.#bytes[offset + at] = text.charCodeAt(at);
    return all <= 0xff;
  }
}
