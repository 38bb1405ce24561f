/**
 * Reads and writes the BPF map that tells the datapath to which port of a proxy it must redirect a connection with L7
 * rules. The port determines which rules the proxy applies, so an outdated entry would apply the wrong ones.
 *
 * A "rule set" is the L7 rules of a client or of a server, under a number; 0 means none. A key of the map has the
 * numbers of the client's set (`egress`) and the server's set (`ingress`), and whether each side is in audit mode, in
 * which denials are only reported. Each key has a slot, which selects the proxy's listening port (engine.ts).
 *
 * The map's value is a listener's number, which is normally that of the slot. A few slots have a second listener, which
 * decrypts TLS itself. Its number is the slot's plus `TERMINATING.offset`, so `% TERMINATING.offset` gives the slot for
 * either listener.
 */
import type { Maps, SlotKey } from '../../bpf/index.ts';
import type { Datapath, Endpoint, RequestSets } from '../../network/datapath/index.ts';
import { TERMINATING } from './engine.ts';
import { type Assigned, slotKeyText } from './slots.ts';

/** The parts of the datapath that slots need. */
export interface SlotDatapath extends Pick<Datapath, 'audit' | 'onActivated'> {
  /**
   * `slot` is the map of this file. `request` says which rule sets apply to which traffic. `released` lists the sets
   * whose rules were removed, but whose open connections still pass the proxy.
   */
  object: { maps: Pick<Maps, 'slot' | 'request' | 'released'> };
  /** `requests` has the rule sets that are in force. */
  enforcement: { requests: RequestSets };
  endpoints: { list(): readonly Pick<Endpoint, 'owner' | 'addresses'>[] };
}

/** Returns the map's keys, each with the number of its slot. */
export function readSlots({ object }: SlotDatapath): [SlotKey, number][] {
  return Array.from(object.maps.slot.entries(), ([key, listener]) => [key, listener % TERMINATING.offset]);
}

/** Returns whether the map lacks the key of one of these slots, or has another slot's number for it. */
export function lacksSlot({ object }: SlotDatapath, assigned: readonly Assigned[]): boolean {
  return assigned.some(
    ({ key, slot }) => (object.maps.slot.get(key) ?? 0) % TERMINATING.offset !== slot.number,
  );
}

/** Writes the entries of these slots that are missing or differ. `listenerOf` chooses between a slot's listeners. */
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
  // The audit modes (0 or 1) in which each set is used. `owner` is an endpoint's container. `former` is the identity
  // that it had before `weir allow` gave it more rules; its open connections may keep the sets of that identity.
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
 * Deletes the entries for rule sets that no longer exist, which an earlier agent leaves if it ends just after removing
 * a set. The set's number will be reused, and such an entry would then lead to the old rules and secrets in the proxy.
 */
export function deleteLeakedSlots({ object: { maps } }: SlotDatapath): void {
  // A released set still needs its slots, for its open connections.
  const used = new Set([0, ...[...maps.released.entries()].map(([set]) => set)]);
  // Each entry of the map `request` names two sets: `near` for peers on the same network and for hosts of the cluster,
  // and `far` for all other peers.
  for (const [, { far, near }] of maps.request.entries()) used.add(far).add(near);
  const keys = [...maps.slot.entries()].map(([key]) => key);
  maps.slot.deleteAll(keys.filter(({ egress, ingress }) => !used.has(egress) || !used.has(ingress)));
}

/**
 * Returns the labels that make up the security identity of the container with this address. Unlike the identity's
 * number, they are never reused for another identity.
 */
export function labelsAt({ endpoints }: SlotDatapath, address: string): string | undefined {
  const owner = endpoints.list().find(({ addresses }) => addresses.includes(address))?.owner;
  return owner && JSON.stringify(owner.labels);
}
