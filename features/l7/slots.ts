/**
 * Decides which listening port of a proxy serves which L7 rules. A proxy learns a connection's rules only from the port
 * to which the datapath redirects it, so each combination of client and server rules needs a port of its own. Each kind
 * of rules (HTTP, TLS server names, Kafka) has a fixed range of numbers. requests.ts loads the result into the proxies
 * and the datapath.
 *
 * A "set" is the rules of one side, the client (`egress`) or the server (`ingress`), under a number; 0 means that the
 * side has none. The rules themselves are the set's "filter". A `SlotKey` has both numbers, and whether each side is in
 * audit mode, in which denials are only reported.
 *
 * For example, a client without L7 rules connects to a server with the HTTP rules of set 7. The key with egress 0 and
 * ingress 7 gets slot 1, and keeps it while these rules exist, because open connections stay at that port.
 */
import type { SlotKey } from '../../bpf/index.ts';
import {
  interceptedPatterns,
  type RequestFilter,
  type RequestKind,
  passthroughFilter,
} from '../../policy/index.ts';
import { type Slot, SLOTS, type SlotSide, TERMINATING } from './engine.ts';

/**
 * A slot, and the key of the connections that use it. Its filters are those of the sets, and can be of another kind
 * than the slot.
 */
export interface Assigned {
  key: SlotKey;
  slot: Slot;
}

/** What needs slots now. */
export interface Demand {
  /** The combinations that new connections can have. */
  keys: readonly SlotKey[];
  /** The rules of each set in force, by its number. */
  sets: ReadonlyMap<number, RequestFilter>;
  /** The sets whose rules were removed. Their open connections continue through the proxy. */
  released: ReadonlySet<number>;
}

export interface Plan {
  assigned: Assigned[];
  /** The kinds that have too few slots. */
  exhausted: Set<RequestKind>;
}

export function slotKeyText({ egress, ingress, egressAudited, ingressAudited }: SlotKey): string {
  return `${egress} ${ingress} ${egressAudited} ${ingressAudited}`;
}

/** Returns the kind of the slot with this number. */
function kindOfSlot(number: number): RequestKind {
  return number >= SLOTS.kafka.first ? 'kafka' : number >= SLOTS.tls.first ? 'tls' : 'http';
}

/**
 * Returns the kind of slot for a pair of sets, as a connection has only one protocol. Server names restrict only TLS,
 * so rules of another kind take precedence. The exception is a client that may send only TLS which the proxy intercepts
 * (decrypts): a layer of its rules then has no name that passes through unchanged.
 */
function kindFor({ egress, ingress }: SlotKey, sets: Demand['sets']): RequestKind {
  const client = sets.get(egress);
  if (client?.kind === 'tls' && passthroughFilter(client).layers.some((layer) => layer.length === 0))
    return 'tls';
  const kinds = [ingress, egress].flatMap((set) => sets.get(set)?.kind ?? []);
  return kinds.find((kind) => kind !== 'tls') ?? 'tls';
}

interface Range {
  first: number;
  count: number;
}

/** The TLS slots that cannot terminate TLS themselves, and intercept it through a second connection inside HAProxy. */
const WITH_INTERNAL_LISTENER: Range = { first: SLOTS.tls.first, count: SLOTS.tls.count - TERMINATING.count };

/**
 * Returns the ranges of numbers for a new slot, the best first. The few `TERMINATING` slots can decrypt TLS without a
 * second connection, so clients with intercepted names get them first, and other clients last.
 */
function rangesFor(kind: RequestKind, client: RequestFilter | undefined): Range[] {
  if (kind !== 'tls') return [SLOTS[kind]];
  const intercepts =
    client?.kind === 'tls' &&
    (client.secrets !== undefined || interceptedPatterns(client).some(({ isResolved }) => isResolved));
  return intercepts ? [TERMINATING, WITH_INTERNAL_LISTENER] : [WITH_INTERNAL_LISTENER, TERMINATING];
}

/** Returns one side of a slot. A set without a filter has been released, and allows everything. */
function buildSide(kind: RequestKind, filter: RequestFilter | undefined, audited: number): SlotSide {
  return { filter: filter ?? { kind, layers: [] }, isAudited: audited !== 0 };
}

function assign(key: SlotKey, number: number, sets: Demand['sets']): Assigned {
  const kind = kindOfSlot(number);
  const egress = key.egress !== 0 && { egress: buildSide(kind, sets.get(key.egress), key.egressAudited) };
  const ingress = key.ingress !== 0 && {
    ingress: buildSide(kind, sets.get(key.ingress), key.ingressAudited),
  };
  return { key, slot: { number, kind, ...egress, ...ingress } };
}

/**
 * Returns whether a key is used only by connections that were open before their rules were removed. It keeps its slot,
 * so that these connections can continue.
 */
function isDraining({ egress, ingress }: SlotKey, { sets, released }: Demand): boolean {
  const both = [egress, ingress].filter((set) => set !== 0);
  return both.some((set) => released.has(set)) && both.every((set) => released.has(set) || sets.has(set));
}

export class Slots {
  /**
   * The last position that was assigned in each range. Numbers are used in turn, so that old connections have time to
   * end.
   */
  readonly #lastAssigned = new Map<Range, number>();

  /**
   * Assigns a slot to each key. `present` has the keys and slot numbers that the datapath has now. A key keeps its
   * number, also if only its audit mode changes.
   */
  plan(present: readonly (readonly [SlotKey, number])[], demand: Demand): Plan {
    const wanted = new Set(demand.keys.map(slotKeyText));
    const numbers = new Map(present.map(([key, number]) => [slotKeyText(key), number]));
    const draining = present.filter(([key]) => isDraining(key, demand));
    // A `spare` slot has a key that is no longer wanted. Its number is reused for the same sets in another audit mode.
    const spare = present.filter(([key]) => !wanted.has(slotKeyText(key)));
    const taken = new Set(present.flatMap(([key, number]) => (wanted.has(slotKeyText(key)) ? number : [])));
    // A new pair gets a number that is in the datapath now only if no other one is free.
    const avoided = new Set(present.map(([, number]) => number));
    const plan: Plan = { assigned: [], exhausted: new Set() };
    for (const key of demand.keys) {
      const kind = kindFor(key, demand.sets);
      const inOtherMode = spare.find(
        ([{ egress, ingress }, number]) =>
          egress === key.egress && ingress === key.ingress && !taken.has(number),
      );
      const kept = numbers.get(slotKeyText(key)) ?? inOtherMode?.[1];
      const ranges = rangesFor(kind, demand.sets.get(key.egress));
      const number =
        kept !== undefined && kindOfSlot(kept) === kind
          ? kept
          : (this.#nextFree(ranges, taken, avoided) ?? this.#nextFree(ranges, taken));
      if (number === undefined) plan.exhausted.add(kind);
      else {
        taken.add(number);
        plan.assigned.push(assign(key, number, demand.sets));
      }
    }
    for (const [key, number] of draining)
      if (!taken.has(number)) plan.assigned.push(assign(key, number, demand.sets));
    return plan;
  }

  /** Returns the next number that is neither taken nor avoided, from the first range that has one. */
  #nextFree(ranges: readonly Range[], taken: ReadonlySet<number>, avoided = taken): number | undefined {
    for (const range of ranges) {
      const { first, count } = range;
      for (let step = 1; step <= count; step++) {
        const at = ((this.#lastAssigned.get(range) ?? -1) + step) % count;
        if (taken.has(first + at) || avoided.has(first + at)) continue;
        this.#lastAssigned.set(range, at);
        return first + at;
      }
    }
    return undefined;
  }
}
