import { test } from 'node:test';
import assert from 'node:assert/strict';
import { parseCidr, UserError } from '../base/core/index.ts';
import { setUp, exact, gateway, next, pool } from './ipam.test-support.ts';

test('restores everything after a restart', async () => {
  await using at = await setUp();
  const flat = await pool(at.ipam);
  const own = await pool(at.ipam, '10.77.0.0/24', '10.77.0.64/26');
  await gateway(at.ipam, own.id);
  await next(at.ipam, own.id);
  await next(at.ipam, flat.id);
  const [list, held] = [at.ipam.list(), at.ipam.addresses()];
  await at.restart();
  assert.deepEqual(at.ipam.list(), list);
  const byAddress = (a: { address: string }, b: { address: string }): number =>
    a.address < b.address ? -1 : 1;
  assert.deepEqual(at.ipam.addresses().toSorted(byAddress), held.toSorted(byAddress));
  assert.equal(await next(at.ipam, own.id), '10.77.0.65/24');
});

test('networks keep their subnets after a change of the cluster CIDR, which applies to new networks', async () => {
  await using at = await setUp();
  const [auto, own] = [await pool(at.ipam), await pool(at.ipam, '10.77.0.0/24')];
  for (const { id } of [auto, own]) await gateway(at.ipam, id);
  await at.restart({ clusters: [{ cidr: '10.77.0.0/16', subnetLength: 25 }] });
  assert.equal(await next(at.ipam, auto.id), '10.210.1.2/24');
  assert.equal(await next(at.ipam, own.id), '10.77.0.2/24');
  assert.deepEqual(at.ipam.nodeAddresses, ['10.77.1.1'], 'the first free address');
  assert.equal((await pool(at.ipam)).cidr, '10.77.1.128/25');
});

test('reconcile releases what Docker no longer uses, except new allocations', async () => {
  await using at = await setUp();
  const [kept, gone] = [await pool(at.ipam, '10.77.0.0/24'), await pool(at.ipam, '10.78.0.0/24')];
  await gateway(at.ipam, kept.id);
  await gateway(at.ipam, gone.id);
  for (const { id } of [kept, kept, kept, gone]) await next(at.ipam, id);
  await at.restart();
  await at.ipam.releaseAddress(kept.id, '10.77.0.4');
  await exact(at.ipam, kept.id, '10.77.0.4');
  const young = await pool(at.ipam, '10.79.0.0/24');
  await next(at.ipam, kept.id);
  const freed = await at.ipam.reconcile({ subnets: ['10.77.0.0/24'], addresses: ['10.77.0.3'] });
  assert.deepEqual(freed, { addresses: ['10.77.0.2', '10.78.0.2'], subnets: ['10.78.0.0/24'] });
  assert.deepEqual(
    at.ipam
      .addresses()
      .map(({ address }) => address)
      .toSorted(),
    ['10.77.0.1', '10.77.0.3', '10.77.0.4', '10.77.0.5'],
  );
  assert.ok(at.ipam.list().some(({ id }) => id === young.id));
  assert.deepEqual(await at.ipam.reconcile({ subnets: [], addresses: [] }), { addresses: [], subnets: [] });
});

test('reconcile releases what was allocated before a restart of Docker', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await gateway(at.ipam, id);
  assert.equal(at.ipam.hasUnconfirmed, false);
  at.ipam.expectLeaks();
  assert.equal(at.ipam.hasUnconfirmed, true);
  const freed = await at.ipam.reconcile({ subnets: [], addresses: [] });
  assert.deepEqual(freed, { addresses: [], subnets: ['10.77.0.0/24'] });
  await pool(at.ipam, '10.77.0.0/24');
});

test('reconcile repeats a release that failed because the disk was full', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await gateway(at.ipam, id);
  for (const _ of [1, 2]) await next(at.ipam, id);
  assert.equal(at.ipam.hasUnconfirmed, false);
  const { put } = at.store;
  at.store.put = (): Promise<number> => Promise.reject(new Error('disk full'));
  await assert.rejects(at.ipam.releaseAddress(id, '10.77.0.2'));
  assert.equal(at.ipam.hasUnconfirmed, true);
  Object.assign(at.store, { put });
  const freed = await at.ipam.reconcile({ subnets: ['10.77.0.0/24'], addresses: [] });
  assert.deepEqual(freed, { addresses: ['10.77.0.2'], subnets: [] });
  assert.equal(at.ipam.hasUnconfirmed, false);
});

test('a write that fails changes nothing', async () => {
  await using at = await setUp();
  const flat = await pool(at.ipam);
  const own = await pool(at.ipam, '10.77.0.0/24');
  await gateway(at.ipam, own.id);
  await next(at.ipam, flat.id);
  const before = [at.ipam.list(), at.ipam.addresses()];
  const { apply, put } = at.store;
  at.store.apply = (): Promise<number> => Promise.reject(new Error('disk full'));
  at.store.put = (): Promise<number> => Promise.reject(new Error('disk full'));
  const calls = [
    next(at.ipam, flat.id),
    exact(at.ipam, flat.id, '10.210.1.77'),
    pool(at.ipam, '10.78.0.0/24'),
    at.ipam.releaseAddress(flat.id, '10.210.1.1'),
    at.ipam.releasePool(own.id),
  ];
  for (const result of await Promise.allSettled(calls)) assert.equal(result.status, 'rejected');
  Object.assign(at.store, { apply, put });
  assert.deepEqual([at.ipam.list(), at.ipam.addresses()], before);
  await at.ipam.releasePool(own.id);
  assert.equal(at.ipam.list().length, 1);
  assert.equal((await pool(at.ipam, '10.78.0.0/24')).cidr, '10.78.0.0/24');
});

test('releases the address of an endpoint that Docker has lost', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam);
  const [lost, kept] = [await next(at.ipam, id), await next(at.ipam, id)].map((text) => text.split('/')[0]!);
  await at.ipam.releaseLost([lost!, '']);
  await at.ipam.releaseLost([lost!]);
  assert.deepEqual(at.ipam.addresses(), [{ address: kept, poolId: id }]);
});

test('on a subnet that several hosts use, containers get addresses of this host’s slices', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await gateway(at.ipam, id);
  const slices = [parseCidr('10.77.0.32/31')];
  at.ipam.slices = {
    otherOwners: async () => ['host2'],
    of: (subnet) => (subnet === '10.77.0.0/24' ? slices : undefined),
    extend: () => Promise.resolve(slices.length < 2 && slices.push(parseCidr('10.77.0.64/31')) > 0),
    extendTo: (_, address) =>
      address === '10.77.0.9'
        ? Promise.resolve()
        : Promise.reject(new UserError('ADDRESS_ELSEWHERE', address)),
  };
  const granted = [];
  for (let number = 0; number < 4; number++) granted.push(await next(at.ipam, id));
  assert.deepEqual(granted, ['10.77.0.32/24', '10.77.0.33/24', '10.77.0.64/24', '10.77.0.65/24']);
  await assert.rejects(next(at.ipam, id), { code: 'POOL_EXHAUSTED' });
  assert.equal(await exact(at.ipam, id, '10.77.0.9'), '10.77.0.9/24');
  await assert.rejects(exact(at.ipam, id, '10.77.0.10'), { code: 'ADDRESS_ELSEWHERE' });
});
