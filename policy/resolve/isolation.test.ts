import assert from 'node:assert/strict';
import test from 'node:test';
import { peerGroups, type PolicyContext } from './isolation.ts';

test('a network that does not exist has no network group', () => {
  const peer = { id: 256, labels: ['weir:network=gone'] };
  const context: PolicyContext = { mode: 'default', groupOf: () => 0 };
  assert.deepEqual(peerGroups(peer, context), []);
});
