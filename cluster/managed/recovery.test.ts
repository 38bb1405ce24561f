import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Sketch, sketchOf } from '../../base/core/sketch.test-support.ts';
// past the index: the recovery opens etcd itself, so the test replaces the methods of its client.
import { EtcdMembership } from '../../base/kvstore/etcd/membership.ts';
import { storedPolicyRevision } from './recovery.ts';

type Sources = Parameters<typeof storedPolicyRevision>[0];

test("the policy's revision is read from this host's member of etcd, only while the agent is not connected", async ({
  mock,
}) => {
  const copy = mock.method(EtcdMembership.prototype, 'copy', async () => [
    { key: '', value: { revision: 7 } },
  ]);
  const close = mock.method(EtcdMembership.prototype, 'close');
  const cluster = { access: { cluster: 'shop' }, store: { isConnected: false } };
  const managed = { membership: { etcd: {} }, clientUrl: () => 'http://etcd.invalid:2379' };
  const revisionWith = (change: Sketch<Sources>): Promise<number> =>
    storedPolicyRevision(sketchOf<Sources>({ cluster, managed, ...change }));
  assert.deepEqual([await revisionWith({}), close.mock.callCount()], [7, 1]);
  for (const change of [
    { cluster: undefined },
    { cluster: { ...cluster, store: { isConnected: true } } },
    { managed: { ...managed, membership: {} } },
  ])
    assert.equal(await revisionWith(change), 0);
  copy.mock.mockImplementation(() => Promise.reject(new Error('no answer')));
  assert.equal(await revisionWith({}), 0);
});
