/** Gives each pair of sets a slot: the listener of a proxy that enforces the rules of client and server. */
import type { SlotKey } from '../../bpf/index.ts';
import { openedPatterns, type RequestFilter, type RequestKind, unopenedFilter } from '../../policy/index.ts';
import { type Slot, SLOTS, type SlotSide, TERMINATING } from './engine.ts';

/** A slot with the connections that get it. Its filters are those of the sets, and can be of another kind. */
export interface Assigned {
  key: SlotKey;
  slot: Slot;
}

export interface Demand {
  /** The combinations that new connections can have. */
  keys: readonly SlotKey[];
  sets: ReadonlyMap<number, RequestFilter>;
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

function setKind(number: number): RequestKind {
  return number >= SLOTS.kafka.first ? 'kafka' : number >= SLOTS.tls.first ? 'tls' : 'http';
}

/**
 * A connection has one protocol. Server names restrict only TLS, so rules of another kind go first, unless the client may
 * send nothing but TLS that the proxy ends.
 */
function kindFor({ egress, ingress }: SlotKey, sets: Demand['sets']): RequestKind {
  const client = sets.get(egress);
  if (client?.kind === 'tls' && unopenedFilter(client).layers.some((layer) => layer.length === 0))
    return 'tls';
  const kinds = [ingress, egress].flatMap((set) => sets.get(set)?.kind ?? []);
  return kinds.find((kind) => kind !== 'tls') ?? 'tls';
}

interface Range {
  first: number;
  count: number;
}

const WITH_HOP: Range = { first: SLOTS.tls.first, count: SLOTS.tls.count - TERMINATING.count };

/** Returns the numbers for a new slot, the best first. */
function rangesFor(kind: RequestKind, client: RequestFilter | undefined): Range[] {
  if (kind !== 'tls') return [SLOTS[kind]];
  const intercepts =
    client?.kind === 'tls' &&
    (client.secrets !== undefined || openedPatterns(client).some(({ isResolved }) => isResolved));
  return intercepts ? [TERMINATING, WITH_HOP] : [WITH_HOP, TERMINATING];
}

/** Without a filter, the set is released and allows everything. */
function buildSide(kind: RequestKind, filter: RequestFilter | undefined, audited: number): SlotSide {
  return { filter: filter ?? { kind, layers: [] }, isAudited: audited !== 0 };
}

function assign(key: SlotKey, number: number, sets: Demand['sets']): Assigned {
  const kind = setKind(number);
  const egress = key.egress !== 0 && { egress: buildSide(kind, sets.get(key.egress), key.egressAudited) };
  const ingress = key.ingress !== 0 && {
    ingress: buildSide(kind, sets.get(key.ingress), key.ingressAudited),
  };
  return { key, slot: { number, kind, ...egress, ...ingress } };
}

/** Whether only connections from before a change of policy have the key, which may go on. */
function isDraining({ egress, ingress }: SlotKey, { sets, released }: Demand): boolean {
  const both = [egress, ingress].filter((set) => set !== 0);
  return both.some((set) => released.has(set)) && both.every((set) => released.has(set) || sets.has(set));
}

export class Slots {
  /** The last number that was given out. Numbers are used in turn, so that old connections have time to end. */
  readonly #last = new Map<Range, number>();

  /** `present` are the slots in force. A key keeps its number, also if only its audit mode changes. */
  plan(present: readonly (readonly [SlotKey, number])[], demand: Demand): Plan {
    const wanted = new Set(demand.keys.map(slotKeyText));
    const numbers = new Map(present.map(([key, number]) => [slotKeyText(key), number]));
    const draining = present.filter(([key]) => isDraining(key, demand));
    const spare = present.filter(([key]) => !wanted.has(slotKeyText(key)));
    const taken = new Set(present.flatMap(([key, number]) => (wanted.has(slotKeyText(key)) ? number : [])));
    const avoided = new Set(present.map(([, number]) => number));
    const plan: Plan = { assigned: [], exhausted: new Set() };
    for (const key of demand.keys) {
      const kind = kindFor(key, demand.sets);
      const former = spare.find(
        ([{ egress, ingress }, number]) =>
          egress === key.egress && ingress === key.ingress && !taken.has(number),
      );
      const kept = numbers.get(slotKeyText(key)) ?? former?.[1];
      const ranges = rangesFor(kind, demand.sets.get(key.egress));
      const number =
        kept !== undefined && setKind(kept) === kind
          ? kept
          : (this.#free(ranges, taken, avoided) ?? this.#free(ranges, taken));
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

  #free(ranges: readonly Range[], taken: ReadonlySet<number>, avoided = taken): number | undefined {
    for (const range of ranges) {
      const { first, count } = range;
      for (let step = 1; step <= count; step++) {
        const at = ((this.#last.get(range) ?? -1) + step) % count;
        if (taken.has(first + at) || avoided.has(first + at)) continue;
        this.#last.set(range, at);
        return first + at;
      }
    }
    return undefined;
  }
}
