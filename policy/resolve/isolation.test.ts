import assert from 'node:assert/strict';
import test from 'node:test';
import { meshIdentity, RESERVED } from '../../base/identity/index.ts';
import { hasPolicy, isOnNetwork, openGroups, peerGroups, type PolicyContext } from './isolation.ts';

test('a network that does not exist has no network group', () => {
  const peer = { id: 256, labels: ['weir:network=gone'] };
  const context: PolicyContext = { mode: 'default', groupOf: () => 0 };
  assert.deepEqual(peerGroups(peer, context), []);
  assert.deepEqual([openGroups(peer, context), isOnNetwork(peer, 'gone', context)], [[], false]);
});

test('a container of another cluster has no network group and no policy here', () => {
  const context: PolicyContext = { mode: 'default', groupOf: () => 1 };
  const peer = { id: meshIdentity(1, 256), labels: ['weir:network=shop'] };
  assert.deepEqual([peerGroups(peer, context), openGroups(peer, context)], [[], []]);
  assert.deepEqual(
    [256, RESERVED.init, RESERVED.host, peer.id].map((id) => hasPolicy({ ...peer, id })),
    [true, true, false, false],
  );
});
