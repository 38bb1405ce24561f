/**
 * Reads and writes the datapath's map of slots, which leads from a pair of rule sets to the number of a listener. A
 * slot is one listener of a proxy, with the rules for its connections (engine.ts).
 *
 * A key has the numbers of the client's and the server's rule set (0 for none), and whether each side is in audit mode.
 * A value is the slot's number, plus `TERMINATING.offset` if the slot uses its listener that terminates TLS.
 */
import type { Maps, SlotKey } from '../../bpf/index.ts';
import type { Datapath, Endpoint, RequestSets } from '../../network/datapath/index.ts';
import { TERMINATING } from './engine.ts';
import { type Assigned, slotKeyText } from './slots.ts';

/** The parts of the datapath that slots need. */
export interface SlotDatapath extends Pick<Datapath, 'audit' | 'onActivated'> {
  object: { maps: Pick<Maps, 'slot' | 'request' | 'released'> };
  enforcement: { requests: RequestSets };
  endpoints: { list(): readonly Pick<Endpoint, 'owner' | 'addresses'>[] };
}

/** Returns the keys with the numbers of their slots. */
export function readSlots({ object }: SlotDatapath): [SlotKey, number][] {
  return Array.from(object.maps.slot.entries(), ([key, listener]) => [key, listener % TERMINATING.offset]);
}

/** Returns whether the datapath lacks one of these slots. */
export function lacksSlot({ object }: SlotDatapath, assigned: readonly Assigned[]): boolean {
  return assigned.some(
    ({ key, slot }) => (object.maps.slot.get(key) ?? 0) % TERMINATING.offset !== slot.number,
  );
}

export function writeSlots(
  { object: { maps } }: SlotDatapath,
  assigned: readonly Assigned[],
  listenerOf: (slot: number) => number,
): void {
  const entries = assigned.map(({ key, slot }): [SlotKey, number] => [key, listenerOf(slot.number)]);
  maps.slot.setAll(entries.filter(([key, listener]) => maps.slot.get(key) !== listener));
}

/** Deletes all entries of the map, except those that have the key and the number of an assigned slot. */
export function deleteOtherSlots(datapath: SlotDatapath, assigned: readonly Assigned[]): void {
  const kept = new Map(assigned.map(({ key, slot }) => [slotKeyText(key), slot.number]));
  const others = readSlots(datapath).filter(([key, number]) => kept.get(slotKeyText(key)) !== number);
  if (others.length > 0) datapath.object.maps.slot.deleteAll(others.map(([key]) => key));
}

/**
 * Returns the keys that need a slot: each pair of rule sets in force, in each audit mode of the containers that have
 * these sets.
 */
export function listSlotKeys(datapath: SlotDatapath): SlotKey[] {
  const { requests } = datapath.enforcement;
  const pairs = requests.pairs();
  if (pairs.length === 0) return [];
  const { audit } = datapath;
  // The audit modes (0 or 1) in which each set is used. Open connections may keep the sets of a former identity.
  const modes = new Map<number, Set<number>>([[0, new Set([0])]]);
  for (const { owner } of datapath.endpoints.list())
    for (const set of [owner, owner?.former].flatMap((each) => (each ? requests.setsOf(each.identity) : [])))
      modes.set(set, (modes.get(set) ?? new Set<number>()).add(Number(audit || owner?.audit === true)));
  const modesOf = (set: number): number[] => [...(modes.get(set) ?? [Number(audit)])];
  return pairs.flatMap((pair) =>
    modesOf(pair.egress).flatMap((egressAudited) =>
      modesOf(pair.ingress).map((ingressAudited) => ({ ...pair, egressAudited, ingressAudited })),
    ),
  );
}

/**
 * Deletes the slots of rule sets that an earlier agent removed just before it ended. The numbers of these sets will be
 * reused, and the proxy still has their old rules and secrets.
 */
export function deleteLeakedSlots({ object: { maps } }: SlotDatapath): void {
  const used = new Set([0, ...[...maps.released.entries()].map(([set]) => set)]);
  // An entry has two sets: `near` for peers on the same network and hosts of the cluster, and `far` for all others.
  for (const [, { far, near }] of maps.request.entries()) used.add(far).add(near);
  const keys = [...maps.slot.entries()].map(([key]) => key);
  maps.slot.deleteAll(keys.filter(({ egress, ingress }) => !used.has(egress) || !used.has(ingress)));
}
