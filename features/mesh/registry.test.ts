/** The lock and the indexes of a mesh, on a real etcd. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { MESH_KEYS, MeshSettings } from '../../cluster/index.ts';
import { EtcdServer } from '../../base/kvstore/etcd-server.test-support.ts';
import { openEtcdStore, type Store } from '../../base/kvstore/index.ts';
import { repairIndexes } from './indexes.ts';
import { type Registered, Registry } from './registry.ts';
import { findOverlaps } from './state.ts';

const WAIT_MS = 120_000;
const server = await EtcdServer.start();
after(() => server[Symbol.asyncDispose]());

/** Returns a host of a cluster that belongs to this test. */
async function hostOf(context: TestContext): Promise<{ store: Store; registry: Registry }> {
  const store = await openEtcdStore({ urls: [server.url], prefix: context.name, log: silentLog });
  await until('etcd answers', () =>
    store.probe().then(
      () => true,
      () => false,
    ),
  );
  await store.create(MESH_KEYS.self, { name: 'hub', cidr: '10.220.0.0/16' });
  const settings = new MeshSettings({ shared: store, local: store });
  settings.open();
  context.after(() => store.close());
  return { store, registry: new Registry(store, settings) };
}

function add(registry: Registry, name: string, registered: Registered): Promise<void> {
  return registry.addPeer({ name, cidr: '10.221.0.0/16', secret: name, addresses: [] }, registered);
}

async function storedIndexes(store: Store): Promise<number[]> {
  return (await store.list(MESH_KEYS.peers)).map(({ value }) => (value as { index: number }).index);
}

test('clusters that connect through different hosts at once get different indexes', async (context) => {
  const hosts = [await hostOf(context), await hostOf(context), await hostOf(context)];
  await Promise.all(
    hosts.map(({ registry }, at) =>
      registry.locked(WAIT_MS, (registered) => add(registry, `site${at}`, registered)),
    ),
  );
  assert.deepEqual(new Set(await storedIndexes(hosts[0]!.store)), new Set([1, 2, 3]));
});

test('a command that has lost its lock in an outage stores nothing after another one', async (context) => {
  const [{ store, registry }, other] = [await hostOf(context), (await hostOf(context)).registry];
  const interrupted = registry.locked(WAIT_MS, async (registered) => {
    for (const { key } of await store.list('locks/')) await store.delete(key);
    await other.locked(WAIT_MS, (current) => add(other, 'first', current));
    await add(registry, 'second', registered);
  });
  await assert.rejects(interrupted, { code: 'MESH_BUSY' });
  assert.deepEqual(await storedIndexes(store), [1]);
});

test('equal indexes are distinct when they are read, and after hosts have repaired them at once', async (context) => {
  const { store, registry } = await hostOf(context);
  for (const [name, index] of Object.entries({ a: 1, b: 1, c: 126, d: 1 }))
    await store.put(MESH_KEYS.peers + name, { index, cidr: '10.221.0.0/16', secret: name, addresses: [] });
  const before = await registry.read();
  assert.deepEqual(
    before.peers.map(({ index }) => index),
    [1, 125, 126, 124],
  );
  await Promise.all([repairIndexes(store), hostOf(context).then((other) => repairIndexes(other.store))]);
  assert.deepEqual(await storedIndexes(store), [1, 125, 126, 124]);
  assert.deepEqual(await registry.read(), before);
  assert.match(findOverlaps(before.peers[0]!, before.peers).join(), /overlaps that of cluster b/);
});

test('a cluster gets another name although it has more tokens than a transaction has operations', async (context) => {
  const { store, registry } = await hostOf(context);
  await store.apply(Array.from({ length: 128 }, (_, id) => ({ put: MESH_KEYS.tokens + id, value: {} })));
  await registry.locked(WAIT_MS, (registered) =>
    registry.setSelf({ name: 'eu', cidr: '10.9.0.0/16' }, registered),
  );
  assert.deepEqual(await store.list(MESH_KEYS.tokens), []);
});
