import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { Confirmations, type Outage } from '../../../cluster/index.ts';
import { awaitHosts, compareHosts } from './hosts-behind.ts';

/** `member` has an entry in etcd and enforces revision 4, `cut` only answers probes, and `off` does neither. */
async function setUp(outage?: Outage) {
  const store = { ...memoryStore(), isConnected: true, watch: () => ({ close: () => {} }) };
  await store.put('applied/member', { containers: 0, policy: 4 });
  const confirmations = new Confirmations({ store, node: 'own', put: async () => {}, count: () => 4 });
  const parts = sketchOf<Parameters<typeof awaitHosts>[0]>({
    cluster: { store, confirmations, nodes: { isPresent: (name) => name === 'member' } },
    hosts: {
      peers: new Map(['member', 'cut', 'off'].map((name) => [name, { address: name }])),
      health: {
        of: (name) => sketchOf({ state: name === 'cut' ? 'reachable' : 'unreachable' }),
        outageOf: () => outage,
      },
      roundTripTo: () => 600,
    },
  });
  const named = async (revision: number): Promise<unknown[]> => {
    const lines = await compareHosts(parts, { revision }).differences(new AbortController().signal);
    return lines.map((line) => line.split(' ')[1]);
  };
  return { store, confirmations, parts, named };
}

test('the status names living hosts that are behind, also one without an entry in etcd', async () => {
  const { store, named } = await setUp();
  assert.deepEqual([await named(1), await named(4), await named(5)], [[], ['cut'], ['cut', 'member']]);
  store.isConnected = false;
  assert.deepEqual(await named(5), []);
});

test('a change waits longer for a distant host, and names a host without etcd without waiting for it', async (t) => {
  const { confirmations, parts } = await setUp();
  const wait = t.mock.method(confirmations, 'wait');
  await confirmations.read();
  assert.deepEqual([await awaitHosts(parts, 1), await awaitHosts(parts, 4)], [[], ['cut']]);
  const { hosts, timeoutMs } = wait.mock.calls[0]!.arguments[2];
  assert.deepEqual([hosts(), timeoutMs], [['member'], 6_800]);
});

test('a change names a dead host that still has its entry in etcd, without waiting for it', async (t) => {
  const { confirmations, parts } = await setUp('down');
  const wait = t.mock.method(confirmations, 'wait');
  assert.deepEqual(await awaitHosts(parts, 5), ['cut', 'member']);
  assert.deepEqual(wait.mock.calls[0]!.arguments[2].hosts(), []);
});
