import { test } from 'node:test';
import assert from 'node:assert/strict';
import { HostError, parseCidr } from '../base/core/index.ts';
import { setUp, DUAL, exact, gateway, next, pool, pool6, refused, take } from './ipam.test-support.ts';
import type { PoolStatus } from './contract.ts';
import { countLookups } from './lookups.test-support.ts';

test('an IPv6 network gets a /64 of the cluster CIDR, with ascending addresses', async () => {
  await using at = await setUp(DUAL);
  const [one, two, four] = [await pool6(at.ipam), await pool6(at.ipam), await pool(at.ipam)];
  assert.deepEqual(
    [one.cidr, two.cidr, four.cidr],
    ['fd00:210:0:1::/64', 'fd00:210:0:2::/64', '10.210.1.0/24'],
  );
  assert.equal(await gateway(at.ipam, one.id), 'fd00:210:0:1::1/64');
  assert.equal(await next(at.ipam, one.id), 'fd00:210:0:1::2/64');
  assert.deepEqual(at.ipam.nodeAddresses, ['10.210.0.1', 'fd00:210::1']);
});

test('accepts an IPv6 subnet with gateway, range and auxiliary addresses', async () => {
  await using at = await setUp(DUAL);
  const { id, gateway: given } = await pool6(at.ipam, 'fd00:77::/64', 'fd00:77::a:0/112');
  assert.equal(given, undefined);
  assert.equal(await gateway(at.ipam, id, 'fd00:77::9'), 'fd00:77::9/64');
  assert.equal(await exact(at.ipam, id, 'FD00:77::A:1'), 'fd00:77::a:1/64');
  assert.equal(await next(at.ipam, id), 'fd00:77::a:0/64');
  assert.equal(await next(at.ipam, id), 'fd00:77::a:2/64');
  assert.equal(
    await exact(at.ipam, id, 'fd00:77:0:0:ffff:ffff:ffff:ffff'),
    'fd00:77::ffff:ffff:ffff:ffff/64',
  );
  assert.equal(await gateway(at.ipam, (await pool6(at.ipam, 'fd00:78::/64')).id), 'fd00:78::1/64');
});

test('stores both address families of a network as separate pools', async () => {
  await using at = await setUp(DUAL);
  const [four, six] = [await pool(at.ipam, '10.77.0.0/24'), await pool6(at.ipam, 'fd00:77::/64')];
  for (const { id } of [four, six, six]) await next(at.ipam, id);
  await at.ipam.releaseAddress(six.id, 'fd00:77:0::1');
  const before = [at.ipam.list(), at.ipam.addresses()];
  await at.restart();
  assert.deepEqual([at.ipam.list(), at.ipam.addresses()], before);
  assert.equal(await next(at.ipam, six.id), 'fd00:77::3/64', 'the released address is quarantined');
  await at.ipam.releasePool(six.id);
  assert.deepEqual(at.ipam.addresses(), [{ address: '10.77.0.1', poolId: four.id }]);
  await at.ipam.releasePool(four.id);
  assert.deepEqual(await at.store.list('ipam/'), []);
});

const refusals: { name: string; subnet: string; range?: string; code: string; message: RegExp }[] = [
  {
    name: "contains the host's own address",
    subnet: 'fd00:210::/64',
    code: 'POOL_OVERLAP',
    message: /fd00:210::1\/128, the host's own address/,
  },
  {
    name: 'contains another pool',
    subnet: 'fd00:77::/32',
    code: 'POOL_OVERLAP',
    message: /the pool of another weir network$/,
  },
  {
    name: 'is a route of the host',
    subnet: 'fd01::/16',
    code: 'POOL_OVERLAP',
    message: /fd01::\/16, which this host already routes/,
  },
  { name: 'is loopback', subnet: '::/64', code: 'SUBNET_INVALID', message: /::\/8, loopback/ },
  { name: 'is IPv4-mapped', subnet: '::ffff:10.0.0.0/104', code: 'BAD_CIDR', message: /host bits/ },
  { name: 'is link-local', subnet: 'fe80::/64', code: 'SUBNET_INVALID', message: /link-local/ },
  { name: 'is multicast', subnet: 'ff15::/64', code: 'SUBNET_INVALID', message: /multicast/ },
  { name: 'is IPv4', subnet: '10.2.0.0/24', code: 'SUBNET_INVALID', message: /not an IPv6 subnet/ },
  { name: 'is too small', subnet: 'fd02::/127', code: 'SUBNET_INVALID', message: /too small/ },
  { name: 'has host bits', subnet: 'fd02::1/64', code: 'BAD_CIDR', message: /host bits/ },
  {
    name: 'has a range of the other address family',
    subnet: 'fd02::/64',
    range: '10.0.0.0/24',
    code: 'RANGE_INVALID',
    message: /not inside/,
  },
];
for (const { name, subnet, range, code, message } of refusals) {
  test(`rejects an IPv6 subnet that ${name}`, async () => {
    await using at = await setUp(DUAL);
    at.routes.push(parseCidr('::/0'), parseCidr('fd01::/16'));
    await gateway(at.ipam, (await pool6(at.ipam, 'fd00:77::/64')).id);
    const before = await at.store.list('');
    await assert.rejects(pool6(at.ipam, subnet, range), refused(code, message));
    assert.deepEqual(await at.store.list(''), before);
  });
}

const addresses: { name: string; address: string; code: string }[] = [
  { name: 'in use', address: 'fd00:77::5', code: 'ADDRESS_IN_USE' },
  { name: 'in use, in another notation', address: 'fd00:0077:0::0005', code: 'ADDRESS_IN_USE' },
  { name: 'outside of the pool', address: 'fd00:78::5', code: 'ADDRESS_OUTSIDE' },
  { name: 'the subnet-router anycast address', address: 'fd00:77::', code: 'ADDRESS_RESERVED' },
  { name: 'of the other address family', address: '10.77.0.5', code: 'ADDRESS_OUTSIDE' },
  { name: 'with a zone', address: 'fd00:77::7%eth0', code: 'BAD_ADDRESS' },
];
for (const { name, address, code } of addresses) {
  test(`rejects an IPv6 address that is ${name}`, async () => {
    await using at = await setUp(DUAL);
    const { id } = await pool6(at.ipam, 'fd00:77::/64');
    await exact(at.ipam, id, 'fd00:77::5');
    await assert.rejects(exact(at.ipam, id, address), refused(code, /./));
    assert.equal(at.ipam.addresses().length, 1);
  });
}

test('counts a subnet of 2^64 addresses with an effort that depends only on the addresses in use', async () => {
  await using at = await setUp(DUAL);
  const { id } = await pool6(at.ipam, 'fd00:77::/64');
  let row: PoolStatus | undefined;
  const lookups = await countLookups(async () => {
    await take(at.ipam, id, 4096);
    row = at.ipam.list().find((each) => each.id === id);
  });
  assert.ok(lookups < 24 * 4096, `${lookups} lookups for 4096 addresses`);
  assert.deepEqual([row?.allocated, row?.capacity, row?.isFull], [4096, 2 ** 64, false]);
});

test('rejects an IPv6 cluster CIDR that the host routes and names --cluster-cidr6', async () => {
  await using at = await setUp(DUAL);
  at.routes.push(parseCidr('fd00::/16'));
  await assert.rejects(pool6(at.ipam), (error: unknown) => {
    refused('POOL_OVERLAP', /fd00:210::\/48 is inside fd00::\/16/)(error);
    assert.match(String((error as { hint?: string }).hint), /--cluster-cidr6/);
    return true;
  });
  assert.equal((await pool(at.ipam)).cidr, '10.210.1.0/24');
});

test('both address spaces can have the same IPv6 pool and the same address', async () => {
  await using at = await setUp(DUAL);
  const globally = await pool6(at.ipam, 'fd00:92::/64', '', 'global');
  const locally = await pool6(at.ipam, 'fd00:92::/64');
  assert.equal(await gateway(at.ipam, globally.id), 'fd00:92::1/64');
  assert.equal(await gateway(at.ipam, locally.id, 'fd00:92::1'), 'fd00:92::1/64');
  assert.equal(await next(at.ipam, globally.id), 'fd00:92::2/64');
  assert.equal(await exact(at.ipam, locally.id, 'fd00:92::2'), 'fd00:92::2/64');
});

test('releases IPv6 addresses and subnets that Docker no longer uses', async () => {
  await using at = await setUp(DUAL);
  const kept = await pool6(at.ipam, 'fd00:77::/64');
  const gone = await pool6(at.ipam, 'fd00:78::/64');
  for (const { id } of [kept, kept, gone]) await next(at.ipam, id);
  await at.restart();
  const freed = await at.ipam.reconcile({ subnets: ['fd00:77::/64'], addresses: ['fd00:77::2'] });
  assert.deepEqual(freed, { addresses: ['fd00:77::1', 'fd00:78::1'], subnets: ['fd00:78::/64'] });
});

test('rejects IPv6 on a host without it, but keeps existing IPv6 pools', async () => {
  await using at = await setUp(DUAL);
  const { id } = await pool6(at.ipam);
  await next(at.ipam, id);
  await at.restart({ clusters: DUAL.clusters.slice(0, 1) });
  for (const subnet of ['', 'fd00:79::/64'])
    await assert.rejects(
      pool6(at.ipam, subnet),
      (error: unknown) => error instanceof HostError && error.code === 'IPV6_UNAVAILABLE',
    );
  assert.equal(at.ipam.list().length, 1);
  await at.restart(DUAL);
  assert.equal(await next(at.ipam, id), 'fd00:210:0:1::2/64');
});
