/**
 * Keeps other clusters from filling the BPF maps that this cluster's policy needs.
 *
 * The containers of the other clusters in a mesh appear here as identities, and each needs entries in the policy map,
 * and in the request map for L7 rules. So two limits apply: other clusters may together use only half of a map
 * (`requireMeshRoom`), and their identities are evicted when this cluster needs the space (`displacedBy`). The
 * containers of a refused or evicted identity are not reachable.
 */
import { UserError } from '../../../base/core/index.ts';
import { isMeshIdentity } from '../../../base/identity/index.ts';

/**
 * @limit policy | percentage of the [BPF maps](maps.md) `policy` and `request` that the entries for containers in other
 * clusters of a mesh may fill | Further containers of other clusters are not reachable from this host
 * (POLICY_TOO_LARGE). Write rules that allow fewer of them, or enlarge the map that the error names. | bpf-map-size:
 * policy=N
 */
const MESH_PERCENT = 50;

interface Entry {
  peer: number;
}

/** The policy map or the request map. Each entry has a peer: the identity at the other end of its connections. */
export interface PeerTable {
  readonly capacity: number;
  readonly size: number;
  /** The number of entries whose peer is an identity of another cluster. */
  readonly meshSize: number;
  entries(): Iterable<Entry>;
}

export function countMeshEntries(entries: Iterable<Entry>): number {
  let size = 0;
  for (const { peer } of entries) if (isMeshIdentity(peer)) size++;
  return size;
}

/** Throws UserError POLICY_TOO_LARGE if a map has no space for these further entries of another cluster. */
export function requireMeshRoom(name: string, table: PeerTable, added: readonly Entry[]): void {
  if (added.length === 0) return;
  const { capacity, size, meshSize } = table;
  const room = Math.min(Math.floor((capacity * MESH_PERCENT) / 100), capacity - (size - meshSize));
  if (meshSize + added.length <= room) return;
  throw new UserError(
    'POLICY_TOO_LARGE',
    `other clusters need more than their ${room} entries of the ${name}`,
    {
      hint: 'write rules that allow fewer of their containers, or increase --bpf-map-size',
    },
  );
}

/** Like `displacedBy`, for the `next` entries of a map. They replace its present ones, unless they `areAdded`. */
export function displacedIn(
  table: PeerTable,
  next: readonly Entry[],
  meshIdentities: Iterable<{ id: number }>,
  areAdded: boolean,
): number[] {
  if (next.length + (areAdded ? table.size : 0) <= table.capacity) return [];
  return displacedBy([...(areAdded ? table.entries() : []), ...next], table.capacity, meshIdentities);
}

/**
 * Returns the identities of other clusters that must be evicted so that `entries` fit into `capacity`. It chooses the
 * identities with the most entries first, and among equals the newest. Returns none if evicting all would not be
 * enough. `meshIdentities` are the candidates, the oldest first.
 */
export function displacedBy(
  entries: readonly Entry[],
  capacity: number,
  meshIdentities: Iterable<{ id: number }>,
): number[] {
  let excess = entries.length - capacity;
  if (excess <= 0 || countMeshEntries(entries) < excess) return [];
  const counts = new Map<number, number>();
  for (const { peer } of entries) counts.set(peer, (counts.get(peer) ?? 0) + 1);
  const newest = Array.from(meshIdentities, ({ id }) => ({ id, count: counts.get(id) ?? 0 })).toReversed();
  const displaced: number[] = [];
  for (const { id, count } of newest.toSorted((a, b) => b.count - a.count)) {
    if (excess <= 0) break;
    displaced.push(id);
    excess -= count;
  }
  return displaced;
}
