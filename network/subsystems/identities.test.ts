import assert from 'node:assert/strict';
import { test } from 'node:test';
import { monotonicClock, silentLog } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { Claims, IdentityBlocks } from '../../cluster/index.ts';
import { IdentityAllocator } from '../../base/identity/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { identitiesSubsystem } from './identities.ts';
import { ManualSupervisor, openSubsystem } from './node.test-support.ts';

const WEB = ['container:app=web'];

/** Starts the allocator of a host, which is still restoring. */
async function start(name: string, shared: Store, local = memoryStore()) {
  const claims = new Claims({ local, shared, id: name, name, log: silentLog });
  await claims.load();
  const blocks = new IdentityBlocks(claims);
  if (blocks.list().length === 0) await blocks.extend();
  const clock = { ms: 0, now: () => clock.ms };
  const identities = new IdentityAllocator({ store: local, numbers: blocks, clock });
  await identities.load();
  const numberOf = async (holder: string, labels = WEB) => (await identities.acquire(labels, holder)).id;
  const listed = () => identities.list().flatMap(({ id }) => (id > 255 ? id : []));
  return { identities, blocks, common: blocks.common, clock, numberOf, listed };
}

const [HOSTS, SERVICES] = sized([20, 10], [200, 50]);

test(`${HOSTS} hosts that start the same ${SERVICES} services at the same time have one identity for each`, async () => {
  const shared = memoryStore();
  const hosts = [];
  for (let host = 0; host < HOSTS; host++) hosts.push(await start(`host${host}`, shared));
  const numbers = new Set<number>();
  for (let service = 0; service < SERVICES; service++) {
    const started = hosts.map(({ numberOf }) => numberOf(`c${service}`, [`container:service=${service}`]));
    for (const id of await Promise.all(started)) numbers.add(id);
  }
  assert.equal(numbers.size, SERVICES);
});

test('a container keeps its number of an outage through restarts, and later ones get the common number', async () => {
  let isAway = false;
  const [shared, disk] = [memoryStore(new Map(), () => isAway), memoryStore()];
  const common = await (await start('a', shared)).numberOf('first');
  const host = await start('b', shared, disk);
  host.identities.endRestore();
  isAway = true;
  const own = await host.numberOf('old');
  assert.notEqual(own, common);
  isAway = false;
  await host.common.review();
  assert.deepEqual([await host.numberOf('new'), await host.numberOf('old')], [common, own]);
  isAway = true;
  const again = await start('b', shared, disk);
  assert.deepEqual([await again.numberOf('old'), await again.numberOf('new')], [own, common]);
  again.identities.endRestore();
  assert.equal(await again.numberOf('third'), common);
  await again.identities.release('old');
  assert.deepEqual(again.listed(), [common]);
});

test('running containers keep the numbers of a version without common ones', async () => {
  const disk = memoryStore();
  await disk.put('identities/300', { labels: WEB });
  const host = await start('a', memoryStore(), disk);
  assert.deepEqual([await host.numberOf('one'), await host.numberOf('two')], [300, 300]);
  host.identities.endRestore();
  assert.ok((await host.numberOf('three')) >= 0x80_0000);
});

test('a host releases a common number an hour after its last container', async () => {
  const shared = memoryStore();
  const { identities, common, clock, numberOf } = await start('a', shared);
  const claimed = async (): Promise<number> => {
    await identities.collect();
    await common.release((id) => identities.isUnused(id));
    return (await shared.list('claims/identity ')).length;
  };
  await numberOf('web');
  clock.ms += 7_200_000;
  await identities.release('web');
  assert.equal(await claimed(), 1);
  clock.ms += 3_600_000;
  assert.equal(await claimed(), 0);
});

test('a single host restores its identities, and its task frees them an hour after their last use', async (t) => {
  let time = 0;
  t.mock.method(monotonicClock, 'now', () => time);
  const [store, supervisor] = [memoryStore(), new ManualSupervisor()];
  await store.put('identities/300', { labels: WEB });
  const { identities, serve } = await openSubsystem(identitiesSubsystem, { store, supervisor });
  await serve?.();
  assert.deepEqual([identities.get(300)?.labels, supervisor.tasks.size], [WEB, 1]);
  time += 7_200_000;
  await supervisor.runAll();
  assert.equal(identities.get(300), undefined);
});

test('in a cluster, new containers get common numbers, which the tasks release when they are unused', async (t) => {
  let time = 0;
  t.mock.method(monotonicClock, 'now', () => time);
  const [shared, store, supervisor] = [memoryStore(), memoryStore(), new ManualSupervisor()];
  await store.put('identities/300', { labels: WEB });
  const cluster = await start('a', shared, store);
  const { identities, serve } = await openSubsystem(identitiesSubsystem, { store, supervisor, cluster });
  await serve?.();
  assert.ok((await identities.acquire(WEB, 'web')).id >= 0x80_0000);
  await identities.release('web');
  time += 7_200_000;
  await supervisor.runAll();
  assert.deepEqual([await shared.list('claims/identity '), supervisor.tasks.size], [[], 2]);
});
