/** The newest flows of this host. */
import { type api, HOST_DROP_REASONS, Listeners } from '../../base/core/index.ts';
import type { FlowKind, Occurrence } from '../occurrence.ts';
import { FlowRing } from './flow-ring.ts';

/** @limit flows | flows that `weir observe` can show | The oldest one is overwritten. */
const CAPACITY = 16_384;
/** @limit flows | further flows that the host firewall has denied to outside clients | The oldest one is overwritten. */
const STRANGERS_CAPACITY = 4_096;

/** Anybody on the internet can cause these flows, at any rate. */
function isStranger({ reasonCode, source }: FlowKind): boolean {
  return HOST_DROP_REASONS.has(reasonCode) && source.containerName === undefined;
}

/**
 * Flows are numbered from 0 in the order in which they were added. The host firewall's flows of outside clients overwrite
 * only each other, so the numbers of the kept flows may have gaps.
 */
export class FlowLog {
  /** Called for each flow, up to tens of thousands of times a second. */
  readonly onFlow = new Listeners<[kind: FlowKind, occurrence: Occurrence]>();
  readonly capacity: number;
  /** Number of events that were lost before they became flows. */
  lost = 0;
  readonly #flows: FlowRing;
  #strangers: FlowRing | undefined;
  #seen = 0;

  constructor(capacity = CAPACITY) {
    this.capacity = capacity;
    this.#flows = new FlowRing(capacity);
  }

  /** Number of all flows so far, and so that of the next one. */
  get seen(): number {
    return this.#seen;
  }

  /** The flows before this number are no longer kept. */
  get oldest(): number {
    return this.#flows.hasOverwritten ? this.#flows.after(-1) : 0;
  }

  /** How many flows are kept. */
  get size(): number {
    const strangers = this.#strangers;
    return this.#flows.size + (strangers ? strangers.size - strangers.countBefore(this.oldest) : 0);
  }

  add(kind: FlowKind, occurrence: Occurrence): void {
    const ring = isStranger(kind) ? (this.#strangers ??= new FlowRing(STRANGERS_CAPACITY)) : this.#flows;
    ring.add(this.#seen++, kind, occurrence);
    this.onFlow.emit(kind, occurrence);
  }

  /** Returns undefined if the flow is no longer kept, or does not exist yet. Readers must not change its parts. */
  at(number: number): api.Flow | undefined {
    return this.#flows.at(number) ?? this.#strangers?.at(number);
  }

  /** Returns only the field `time` of `at`. */
  timeAt(number: number): string | undefined {
    return this.#flows.timeAt(number) ?? this.#strangers?.timeAt(number);
  }

  /** Returns the number of the next flow that is kept, or else `seen`. */
  after(number: number): number {
    return Math.min(this.#flows.after(number), this.#strangers?.after(number) ?? Infinity, this.#seen);
  }

  /** Returns the number of the previous flow that is kept, or else `oldest`. */
  before(number: number): number {
    return Math.max(this.#flows.before(number), this.#strangers?.before(number) ?? -1, this.oldest);
  }
}
