import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LAST_MESH_INDEX } from '../../base/identity/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { MESH_KEYS, type MeshPeer } from '../../cluster/index.ts';
import { repairIndexes, withDistinctIndexes } from './indexes.ts';
import { US } from './peer.test-support.ts';

const peer = (name: string, index: number): MeshPeer => ({ ...US, name, index });

test('of peers with one index, the first by name keeps it, and the others get the highest free ones', () => {
  const peers = [peer('c', 1), peer('a', 1), peer('d', LAST_MESH_INDEX), peer('b', 1)];
  const expected = [peer('a', 1), peer('b', 125), peer('c', 124), peer('d', 126)];
  for (const order of [peers, peers.toReversed()]) assert.deepEqual(withDistinctIndexes(order), expected);
});

test('a peer for which no index is left is omitted', () => {
  const all = Array.from({ length: LAST_MESH_INDEX }, (_, at) => peer(`p${at}`, at + 1));
  assert.equal(withDistinctIndexes([...all, peer('z', 1)]).length, LAST_MESH_INDEX);
});

test('a repair starts again if another host has changed a peer meanwhile', async ({ mock }) => {
  const store = memoryStore();
  for (const name of ['a', 'b']) await store.put(MESH_KEYS.peers + name, peer(name, 1));
  const swap = mock.method(store, 'compareAndSwap');
  swap.mock.mockImplementationOnce(async () => false);
  await repairIndexes(store);
  assert.deepEqual(
    [(await store.get(`${MESH_KEYS.peers}b`))?.value, swap.mock.callCount()],
    [peer('b', 126), 2],
  );
});
