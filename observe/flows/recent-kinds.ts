/** Finds the kind of an earlier flow that fits an event, so that names are looked up once for many flows. */
import type { EventEnds } from '../event.ts';
import type { FlowKind } from '../occurrence.ts';

/** Kinds between two addresses that an event is compared with. */
const MAX_PER_PAIR = 16;

interface Known<E> {
  event: E;
  /** The verdict of the client's side, if `event` is that of the server. */
  egress: E | undefined;
  kind: FlowKind;
}

/** Keeps kinds until the running task ends. Events are read in batches, within which no container or rule changes. */
export class RecentKinds<E extends EventEnds> {
  readonly #isSame: (a: E, b: E) => boolean;
  readonly #describe: (event: E, egress: E | undefined) => FlowKind;
  /** By source and destination. */
  readonly #known = new Map<string, Map<string, Known<E>[]>>();

  /** `isSame` gets events with the same addresses. */
  constructor(isSame: (a: E, b: E) => boolean, describe: (event: E, egress: E | undefined) => FlowKind) {
    this.#isSame = isSame;
    this.#describe = describe;
  }

  kindOf(event: E, egress?: E): FlowKind {
    const list = this.#listOf(event);
    for (const known of list)
      if (this.#isSame(known.event, event) && this.#isSameEgress(known.egress, egress)) return known.kind;
    const kind = this.#describe(event, egress);
    if (list.length < MAX_PER_PAIR) list.push({ event, egress, kind });
    return kind;
  }

  /** Call it when a client has resolved a name, which its further flows then have. */
  forget(client: string): void {
    this.#known.get(client)?.clear();
  }

  #isSameEgress(a: E | undefined, b: E | undefined): boolean {
    return a === undefined || b === undefined ? a === b : this.#isSame(a, b);
  }

  #listOf({ source, destination }: E): Known<E>[] {
    if (this.#known.size === 0) queueMicrotask(() => this.#known.clear());
    let ofSource = this.#known.get(source);
    if (ofSource === undefined) this.#known.set(source, (ofSource = new Map()));
    let list = ofSource.get(destination);
    if (list === undefined) ofSource.set(destination, (list = []));
    return list;
  }
}
