import assert from 'node:assert/strict';
import https from 'node:https';
import { syncBuiltinESMExports } from 'node:module';
import { PassThrough, Readable } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { HostError, monotonicClock } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
// past the index: the questions to other hosts need a real certificate.
import { createAuthority } from '../../../cluster/certificates/authority.ts';
import { readReservations, takeReserved } from '../../../cluster/index.ts';
import { collectRemains, requireCurrent, requireLost, withRecoveryHint } from './recovery.ts';

type Sources = Parameters<typeof requireLost>[0];

const { certificate } = await createAuthority('shop');

/** Stands in for the join servers. The name of a host says what it answers: `works`, `moved`, or `lost` without etcd. */
function answer({ host, path, ca }: https.RequestOptions): object {
  const [statusCode, body] =
    path === '/authority' && ca === undefined
      ? [200, host === 'moved' ? 'another authority' : certificate]
      : [host === 'works' ? 200 : 503, '{}'];
  const request = new PassThrough();
  return request.on('finish', () =>
    request.emit('response', Object.assign(Readable.from([body]), { statusCode })),
  );
}

function hostAmong(context: TestContext, names: string[]) {
  const request = context.mock.method(https, 'request', answer);
  syncBuiltinESMExports();
  context.after(() => {
    request.mock.restore();
    syncBuiltinESMExports();
  });
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => (now += 60_000));
  const world = { hasEtcd: false, isPresent: false, isUnreachable: false };
  const sources = sketchOf<Sources>({
    managed: { membership: {}, ownPair: () => ({ authority: certificate, certificate }) },
    cluster: {
      name: 'shop',
      nodes: { isPresent: () => world.isPresent },
      store: { roundTripMs: 0, probe: async () => assert.ok(world.hasEtcd) },
    },
    hosts: {
      peers: new Map(names.map((name) => [name, { address: name }])),
      health: { inOtherCluster: new Set() as never, isUnreachable: () => world.isUnreachable },
    },
  });
  return { world, sources };
}

test('a cluster can be recovered only while this host has no etcd', async (context) => {
  const { world, sources } = hostAmong(context, ['lost']);
  await requireLost(sources);
  world.hasEtcd = true;
  await assert.rejects(requireLost(sources), { code: 'CLUSTER_WORKS', message: /^cluster shop works\b/ });
});

for (const [name, message] of Object.entries({ works: /works on works/, moved: /moved belongs to another/ }))
  test(`a cluster cannot be recovered if another host ${name === 'works' ? 'has etcd' : 'has recovered it'}`, async (context) => {
    await assert.rejects(requireLost(hostAmong(context, ['lost', name]).sources), {
      code: 'CLUSTER_WORKS',
      message,
    });
  });

test('a host notices that a missing or unreachable one has moved to another cluster, until that is back', async (context) => {
  const { world, sources } = hostAmong(context, ['lost', 'moved']);
  await assert.rejects(requireCurrent(sources), { message: /^moved / });
  for (const managed of [{}, { membership: {}, isLeaving: true }])
    await requireCurrent({ ...sources, managed: sketchOf<Sources['managed']>(managed) });
  Object.assign(world, { isPresent: true, isUnreachable: true });
  await assert.rejects(requireCurrent(sources), { message: /^moved / });
  world.isUnreachable = false;
  await requireCurrent(sources);
  world.isUnreachable = true;
  sources.hosts!.health.inOtherCluster.add('lost');
  await assert.rejects(requireCurrent(sources), { message: /^moved / });
});

test("a recovery keeps the newer of this host's and the surviving member's policy and encryption", async () => {
  const remainsWith = async (number: number, current?: { step: number }): Promise<unknown[]> => {
    const sources = sketchOf<Sources>({
      store: memoryStore(),
      networks: { list: () => [] },
      policy: { revision: 5 },
      encryption: { setting: { current } },
    });
    const copy = [
      { key: 'policy/rules', value: { revision: number } },
      { key: 'encryption/setting', value: { step: number } },
      { key: 'networks/a', value: {} },
    ];
    const { entries } = await collectRemains(sources, copy);
    return entries.map(({ value }) => value);
  };
  assert.deepEqual(await remainsWith(5, { step: 5 }), [{ step: 5 }, {}]);
  assert.deepEqual(await remainsWith(6, { step: 5 }), [{ step: 5 }, { revision: 6 }, { step: 6 }, {}]);
  assert.deepEqual(await remainsWith(0), [{ step: 0 }, {}]);
});

test("a recovery reserves the addresses of other hosts' containers, and each gets only its own back", async () => {
  const [store, shared] = [memoryStore(), memoryStore()];
  for (const key of ['b/10.210.1.2', 'b/10.210.1.3', 'a/10.210.9.2', 'c/10.211.0.2'])
    await store.put(`cluster/containers/${key}`, {});
  const networks = [{ isSpanned: true as const, pools: ['10.210.0.0/16'] }, { pools: ['10.211.0.0/16'] }];
  const { entries, formerHosts } = await collectRemains(
    sketchOf<Sources>({ store, networks: { list: () => networks } }),
    [],
  );
  assert.deepEqual([formerHosts, (await readReservations(store, [])).size], [['a', 'b'], 0]);
  for (const { key, value } of entries) await shared.put(key, value);
  for (const id of ['first', 'namesake']) await takeReserved(shared, { id, name: 'b' });
  assert.deepEqual(
    (await shared.list('')).map(({ value }) => value),
    [
      { id: 'first', name: 'b' },
      { id: 'reserved', name: 'a' },
    ],
  );
});

test('only an unreachable etcd that weir manages gets the hint on a recovery', () => {
  const [managed, own] = [{ membership: {} }, {}].map((each) => sketchOf<Sources>({ managed: each }));
  const [lost, other] = [
    new HostError('STORE_UNREACHABLE', 'no answer'),
    new HostError('NO_ADDRESS', 'none'),
  ];
  assert.match((withRecoveryHint(managed!, lost) as HostError).hint ?? '', /weir cluster recover/);
  assert.equal(withRecoveryHint(own!, lost), lost);
  assert.equal(withRecoveryHint(managed!, other), other);
});

test('a missing host that has moved stays reported while it is not its turn to be asked', async (context) => {
  const { sources } = hostAmong(context, ['a', 'b', 'c', 'moved']);
  context.mock.method(Math, 'random', () => 0);
  sources.hosts!.health.inOtherCluster.add('evicted').add('moved');
  await assert.rejects(requireCurrent(sources), { message: /^moved / });
});
