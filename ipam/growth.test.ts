import { test } from 'node:test';
import assert from 'node:assert/strict';
import { parseCidr } from '../base/core/index.ts';
import { sized } from '../base/core/long.test-support.ts';
import { setUp, exact, gateway, next, pool, refused, take } from './ipam.test-support.ts';
import type { TestIpam } from './ipam.test-support.ts';

/** Cluster with networks of six addresses, including the gateway. */
const SMALL = { clusters: [{ cidr: '10.210.0.0/26', subnetLength: 29 }] };

/** Creates a network as Docker does: a pool, then its gateway. */
async function network({ ipam }: Pick<TestIpam, 'ipam'>, subnet = ''): Promise<string> {
  const { id } = await pool(ipam, subnet);
  await gateway(ipam, id);
  return id;
}
const many = async ({ ipam }: Pick<TestIpam, 'ipam'>, poolId: string, amount: number): Promise<string[]> => {
  const given = [];
  for (let n = 0; n < amount; n++) given.push(await next(ipam, poolId));
  return given;
};
const subnets = ({ ipam }: Pick<TestIpam, 'ipam'>): string[] => ipam.list().map(({ cidr }) => cidr);

test('a full network gets the next free subnet', async () => {
  await using at = await setUp(SMALL);
  const [one, two] = [await network(at), await network(at)];
  await many(at, one, 5);
  assert.deepEqual(subnets(at), ['10.210.0.8/29', '10.210.0.16/29']);
  assert.deepEqual(await many(at, one, 2), ['10.210.0.25/29', '10.210.0.26/29']);
  assert.equal(await next(at.ipam, two), '10.210.0.18/29');
  assert.deepEqual(subnets(at), ['10.210.0.8/29', '10.210.0.24/29', '10.210.0.16/29']);
});

test('stores a new subnet before it allocates addresses from it', async () => {
  await using at = await setUp(SMALL);
  const id = await network(at);
  await many(at, id, 6);
  const before = at.ipam.list();
  assert.equal(before.length, 2);
  await at.restart();
  assert.deepEqual(at.ipam.list(), before);
  assert.equal(await next(at.ipam, id), '10.210.0.18/29');
  await at.ipam.releasePool(id);
  assert.deepEqual(await at.store.list('ipam/'), []);
  assert.equal((await pool(at.ipam)).cidr, '10.210.0.8/29');
});

test('a network reuses the address of a removed container before it gets another subnet', async () => {
  await using at = await setUp(SMALL);
  const id = await network(at);
  await many(at, id, 5);
  for (const address of ['10.210.0.12', '10.210.0.10']) await at.ipam.releaseAddress(id, address);
  assert.deepEqual(await many(at, id, 2), ['10.210.0.12/29', '10.210.0.10/29']);
  assert.deepEqual(subnets(at), ['10.210.0.8/29']);
});

test('a network with --subnet gets no further subnets', async () => {
  await using at = await setUp(SMALL);
  const id = await network(at, '10.210.0.8/29');
  await many(at, id, 5);
  await assert.rejects(
    next(at.ipam, id),
    refused('POOL_EXHAUSTED', /^pool 10\.210\.0\.8\/29 is full: all of its 6 addresses are in use$/),
  );
  const globally = await pool(at.ipam, '', '', 'global');
  await many(at, globally.id, 6);
  await assert.rejects(next(at.ipam, globally.id), refused('POOL_EXHAUSTED', /is full/));
});

test('accepts a specific address from a further subnet, but not from outside', async () => {
  await using at = await setUp(SMALL);
  const id = await network(at);
  await many(at, id, 6);
  assert.equal(await exact(at.ipam, id, '10.210.0.20'), '10.210.0.20/29');
  await assert.rejects(exact(at.ipam, id, '10.210.0.23'), refused('ADDRESS_RESERVED', /broadcast/));
  await assert.rejects(exact(at.ipam, id, '10.210.0.25'), refused('ADDRESS_OUTSIDE', /10\.210\.0\.25/));
});

test('concurrent requests add only as many subnets as they need', async () => {
  await using at = await setUp({ clusters: [{ cidr: '10.210.0.0/16', subnetLength: 29 }] });
  const id = await network(at);
  const given = await Promise.all(Array.from({ length: 5 + 6 * 4 }, () => next(at.ipam, id)));
  assert.equal(new Set(given).size, 29);
  assert.equal(at.ipam.list().length, 5);
});

test('a subnet that cannot be stored changes nothing', async () => {
  await using at = await setUp(SMALL);
  const id = await network(at);
  await many(at, id, 5);
  const before = at.ipam.list();
  const { put } = at.store;
  at.store.put = (): Promise<number> => Promise.reject(new Error('disk full'));
  for (const result of await Promise.allSettled([next(at.ipam, id), next(at.ipam, id)]))
    assert.equal(result.status, 'rejected');
  at.store.put = put;
  assert.deepEqual(at.ipam.list(), before);
  assert.equal(await next(at.ipam, id), '10.210.0.17/29');
});

const [CLUSTER, USUAL, SMALLER] = sized<[string, number, number]>(
  ['10.210.0.0/19', 23, 71],
  ['10.210.0.0/16', 191, 519],
);

test(`${USUAL + SMALLER} networks fit into ${CLUSTER}: /24 subnets, then /27 subnets when three quarters are used`, async () => {
  await using at = await setUp({ clusters: [{ cidr: CLUSTER, subnetLength: 24 }] });
  const lengths: Record<string, number> = {};
  for (let n = 0; n < USUAL + SMALLER; n++) {
    const length = (await pool(at.ipam)).cidr.split('/')[1]!;
    lengths[length] = (lengths[length] ?? 0) + 1;
  }
  assert.deepEqual(lengths, { 24: USUAL, 27: SMALLER });
  const all = at.ipam.list().map(({ cidr }) => parseCidr(cidr));
  assert.equal(new Set(all.map(({ text }) => text)).size, USUAL + SMALLER);
  await assert.rejects(
    pool(at.ipam),
    refused('POOLS_EXHAUSTED', new RegExp(`^cluster CIDR ${CLUSTER} has no free`)),
  );
  await at.ipam.releasePool(at.ipam.list().find(({ cidr }) => cidr === '10.210.7.0/24')!.id);
  assert.equal((await pool(at.ipam)).cidr, '10.210.7.0/24');
});

test('skips subnets that the host routes or another network uses', async () => {
  await using at = await setUp();
  at.routes.push(parseCidr('0.0.0.0/0'), parseCidr('10.210.1.128/25'), parseCidr('10.210.3.7/32'));
  await pool(at.ipam, '10.210.4.0/23');
  assert.deepEqual(
    [(await pool(at.ipam)).cidr, (await pool(at.ipam)).cidr],
    ['10.210.2.0/24', '10.210.6.0/24'],
  );
});

const CONTAINERS = sized(800, 3_000);

test(`a network grows to ${CONTAINERS} containers`, async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam);
  await take(at.ipam, id, CONTAINERS);
  assert.equal(new Set(at.ipam.addresses().map(({ address }) => address)).size, CONTAINERS);
  assert.equal(at.ipam.list().length, Math.ceil(CONTAINERS / 254));
});
