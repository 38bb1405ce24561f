/**
 * Keeps this host's newest flows in memory, for `weir observe`, the web page of `weir ui` and the clients of Hubble's
 * API.
 *
 * A flow is added in two parts: the `kind`, with the names that it shares with similar flows, and its own `occurrence`,
 * with its time and source port (occurrence.ts). Flows are numbered. A reader holds only the number of its next flow,
 * so a slow reader delays nothing.
 */
import { type api, HOST_DROP_REASONS, Listeners } from '../../base/core/index.ts';
import type { FlowKind, Occurrence } from '../occurrence.ts';
import { FlowRing } from './flow-ring.ts';

/**
 * @limit flows | recent flows that a host keeps in memory for `weir observe` | Each new flow overwrites the oldest one.
 */
const CAPACITY = 16_384;
/**
 * @limit flows | recent flows of outside clients that the host firewall has denied; they are kept separately, so that a
 * port scan does not displace other flows | Each new flow of this kind overwrites the oldest one.
 */
const STRANGERS_CAPACITY = 4_096;

/**
 * Whether a flow is the host firewall's denial of a client that is not a container. Anyone on the internet can cause
 * such flows at any rate.
 */
function isStranger({ reasonCode, source }: FlowKind): boolean {
  return HOST_DROP_REASONS.has(reasonCode) && source.containerName === undefined;
}

/**
 * Keeps the newest flows, numbered from 0 in the order in which they were added. The host firewall's denials of external
 * clients have a ring of their own, so that they cannot displace other flows. The kept numbers may therefore have gaps.
 */
export class FlowLog {
  /** Called for each flow, up to tens of thousands of times a second. */
  readonly onFlow = new Listeners<[kind: FlowKind, occurrence: Occurrence]>();
  readonly capacity: number;
  /** Number of events that were lost before they became flows. */
  lost = 0;
  readonly #flows: FlowRing;
  /** The ring for the flows of `isStranger`. It is created for the first one. */
  #strangers: FlowRing | undefined;
  #seen = 0;

  constructor(capacity = CAPACITY) {
    this.capacity = capacity;
    this.#flows = new FlowRing(capacity);
  }

  /** The number of flows so far, which is also the number that the next flow gets. */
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

  /** Returns a flow by its number; undefined if it is no longer kept, or does not exist yet. Readers must not change it. */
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
