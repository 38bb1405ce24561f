/** The newest flows of this host. */
import { type api, Listeners } from '../../base/index.ts';

const CAPACITY = 16_384;

/** Flows are numbered from 0 in the order in which they were added. Readers must not change them. */
export class FlowLog {
  /** Called for each flow, up to tens of thousands of times a second. */
  readonly onFlow = new Listeners<[flow: api.Flow]>();
  readonly capacity: number;
  /** Number of events that were lost before they became flows. */
  lost = 0;
  readonly #flows: api.Flow[] = [];
  #seen = 0;

  constructor(capacity = CAPACITY) {
    this.capacity = capacity;
  }

  /** Number of all flows so far, and so that of the next one. */
  get seen(): number {
    return this.#seen;
  }

  /** Number of the oldest flow that is kept. */
  get oldest(): number {
    return this.#seen - this.#flows.length;
  }

  add(flow: api.Flow): void {
    this.#flows[this.#seen++ % this.capacity] = flow;
    this.onFlow.emit(flow);
  }

  /** Returns undefined if the flow is no longer kept, or does not exist yet. */
  at(number: number): api.Flow | undefined {
    return number >= this.oldest && number < this.#seen ? this.#flows[number % this.capacity] : undefined;
  }
}
