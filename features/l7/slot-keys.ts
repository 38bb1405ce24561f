/** The keys of the datapath's slots. */
import type { SlotKey } from '../../bpf/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';

/** Returns the pairs of sets in force, in the audit modes of the containers that have them. */
export function listSlotKeys(datapath: Datapath): SlotKey[] {
  const { requests } = datapath.enforcement;
  const pairs = requests.pairs();
  if (pairs.length === 0) return [];
  const { audit } = datapath;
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
 * Deletes the slots of sets that an earlier agent has removed just before its end. Their numbers are given out again, and
 * the proxy still has their rules and secrets.
 */
export function deleteLeakedSlots({ object: { maps } }: Datapath): void {
  const used = new Set([0, ...[...maps.released.entries()].map(([set]) => set)]);
  for (const [, { far, near }] of maps.request.entries()) used.add(far).add(near);
  const keys = [...maps.slot.entries()].map(([key]) => key);
  maps.slot.deleteAll(keys.filter(({ egress, ingress }) => !used.has(egress) || !used.has(ingress)));
}
