/**
 * Makes it cheap to record flows. A host can have tens of thousands of them a second, and looking up and storing names
 * and labels for each would be too slow.
 *
 * So similar events share one "kind": everything about a flow except its time, source port, HTTP path and latency. This
 * file caches the recent kinds in a hash table of 8,192 cells. The agent reads events in batches, within which no
 * container or rule changes, so the names of a kind are looked up once for each batch. If they are still the same, the
 * old object is kept, and with it the caches that other modules have for it.
 *
 * For example, a scan of 1,000 ports of one container needs about one lookup of names for each batch. Each port gets a
 * shallow copy of that kind, with another `destination.port`.
 */
import type { EventEnds } from '../event.ts';
import type { FlowKind } from '../occurrence.ts';

const CELL_BITS = 13;

interface KindOptions<E> {
  /** Returns a number that is the same for events of one kind, and rarely for others with the same ends. */
  hash: (event: E) => number;
  /** Whether two events are of one kind, ignoring their ports. */
  isSame: (a: E, b: E) => boolean;
  /** Looks up the names of an event. `egress` is the verdict of the client's side, if `event` is that of the server. */
  describe: (event: E, egress: E | undefined) => FlowKind;
}

interface Known<E> {
  event: E;
  egress: E | undefined;
  kind: FlowKind;
  /** The batch in which its names were last looked up. */
  batch: number;
}

/**
 * Finds the kind of an earlier flow that fits an event, so that names are looked up and stored once for many flows.
 * Events are read in batches, within which no container or rule changes. Each batch looks up the names again.
 */
export class RecentKinds<E extends EventEnds> {
  readonly #options: KindOptions<E>;
  /** The kinds by their hash. A kind replaces an earlier one with the same hash. */
  readonly #cells = new Map<number, Known<E>>();
  /** Copies of these kinds with other destination ports. The names do not depend on the port, and a scan has thousands. */
  readonly #copies = new Map<number, { original: FlowKind; kind: FlowKind }>();
  #batch = 0;
  #isInBatch = false;

  constructor(options: KindOptions<E>) {
    this.#options = options;
  }

  /** Returns the shared kind of an event. `egress` is the client's verdict on the same packet, if there was one. */
  kindOf(event: E, egress?: E): FlowKind {
    if (!this.#isInBatch) this.#beginBatch();
    const { hash } = this.#options;
    const cell = cacheIndex(event, Math.imul(hash(event), 31) + (egress === undefined ? 0 : hash(egress)));
    const original = this.#kindOnAnyPort(cell, event, egress);
    const port = event.destinationPort;
    if ((original.destination.port ?? port) === port) return original;
    const copyCell = (cell + port) % (1 << CELL_BITS);
    const copy = this.#copies.get(copyCell);
    if (copy?.original === original && copy.kind.destination.port === port) return copy.kind;
    const kind = { ...original, destination: { ...original.destination, port } };
    this.#copies.set(copyCell, { original, kind });
    return kind;
  }

  /**
   * Returns the kind for an event, possibly with the destination port of an earlier event. It reuses the cell's kind if
   * that was checked in this batch, or if a new lookup of names gives an equal one.
   */
  #kindOnAnyPort(cell: number, event: E, egress: E | undefined): FlowKind {
    const known = this.#cells.get(cell);
    const isSameKind =
      known !== undefined && this.#isSame(known.event, event) && this.#isSame(known.egress, egress);
    if (isSameKind && known.batch === this.#batch) return known.kind;
    const kind = this.#options.describe(isSameKind ? known.event : event, egress);
    if (isSameKind && isEqual(kind, known.kind)) {
      known.batch = this.#batch;
      return known.kind;
    }
    this.#cells.set(cell, { event: isSameKind ? known.event : event, egress, kind, batch: this.#batch });
    return kind;
  }

  /** Makes the next flows look their names up again. Call it if names change before the running task ends. */
  endBatch(): void {
    this.#batch++;
  }

  #beginBatch(): void {
    this.#isInBatch = true;
    queueMicrotask(() => {
      this.#isInBatch = false;
      this.endBatch();
    });
  }

  #isSame(a: E | undefined, b: E | undefined): boolean {
    return a === undefined || b === undefined ? a === b : this.#options.isSame(a, b);
  }
}

/** Returns the cell for an event, from its addresses and its hash. */
function cacheIndex({ source, destination }: EventEnds, hash: number): number {
  const mixed = withText(withText(Math.imul(hash, 65_537), source), destination);
  return Math.imul(mixed, 0x9e37_79b1) >>> (32 - CELL_BITS);
}

function withText(hash: number, text: string): number {
  let mixed = hash;
  for (let at = 0; at < text.length; at++) mixed = Math.imul(mixed, 0x0100_0193) ^ text.charCodeAt(at);
  return mixed;
}

/** Compares plain data, several times as fast as `isDeepStrictEqual`. */
function isEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (!isObject(a) || !isObject(b)) return false;
  if (Array.isArray(a)) return a.length === b['length'] && a.every((item, at) => isEqual(item, b[at]));
  for (const key in a) if (!isEqual(a[key], b[key])) return false;
  for (const key in b) if (!(key in a)) return false;
  return true;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}
