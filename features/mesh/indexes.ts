/**
 * Numbers the clusters ("peers") that this one is connected with in a mesh. The datapath knows containers by their
 * identity. Each cluster assigns these numbers independently, so a container of another cluster could be mistaken for
 * one of this cluster. To prevent that, each peer gets an index from 1 to 126, which forms the upper bits of its
 * containers' identities here. `lastIndex` is the index that was assigned last.
 */
import { UserError } from '../../base/core/index.ts';
import { MESH_KEYS, type MeshMember, type MeshPeer } from '../../cluster/index.ts';
import { LAST_MESH_INDEX } from '../../base/identity/index.ts';
import type { Store } from '../../base/kvstore/index.ts';

interface Indexed {
  self: (MeshMember & { lastIndex?: number }) | undefined;
  peers: readonly MeshPeer[];
}

/**
 * Returns the first free index after the last assigned one. A freed index is not reused at once, because packets and
 * flows may still carry it.
 * @error MESH_FULL A cluster can be connected with at most 126 others, and one of the two clusters has reached that
 * limit. In the cluster that the message names, end a connection with `weir mesh disconnect NAME`.
 */
export function nextIndex({ self, peers }: Indexed): number {
  const last = self?.lastIndex ?? 0;
  for (let step = 0; step < LAST_MESH_INDEX; step++) {
    const index = ((last + step) % LAST_MESH_INDEX) + 1;
    if (!peers.some((peer) => peer.index === index)) return index;
  }
  throw new UserError('MESH_FULL', `cluster ${self?.name} is connected with ${LAST_MESH_INDEX} clusters`, {
    hint: 'remove one there with `weir mesh disconnect`',
  });
}

/**
 * Returns the peers sorted by name, each with a distinct index. Version 0.2.0 gave the same index to clusters that
 * connected at the same time. Of such clusters, the first by name keeps the index, and the others get the highest free
 * ones. So all hosts compute the same result, even before it is stored. A peer is omitted if no index is left.
 */
export function withDistinctIndexes(peers: Iterable<MeshPeer>): MeshPeer[] {
  const sorted = [...peers].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const all = Array.from({ length: LAST_MESH_INDEX }, (_, at) => at + 1);
  const free = all.filter((index) => !sorted.some((peer) => peer.index === index));
  return sorted.flatMap((peer) => {
    const isFirst = sorted.find(({ index }) => index === peer.index) === peer;
    const index = isFirst ? peer.index : free.pop();
    return index === undefined ? [] : { ...peer, index };
  });
}

/**
 * Stores the result of `withDistinctIndexes`. Otherwise an
 * index could change when another cluster connects or disconnects.
 */
export async function repairIndexes(store: Store): Promise<void> {
  const entries = await store.list(MESH_KEYS.peers);
  const stored = entries.map(({ key, value }) => ({ ...(value as MeshPeer), name: key }));
  for (const { name: key, index } of withDistinctIndexes(stored)) {
    const { value, revision } = entries.find((entry) => entry.key === key)!;
    const peer = value as MeshPeer;
    if (peer.index !== index && !(await store.compareAndSwap(key, { ...peer, index }, revision)))
      // Another host has changed the peer meanwhile, so the repair starts again.
      return repairIndexes(store);
  }
}
