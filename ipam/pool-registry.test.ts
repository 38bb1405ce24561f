import { test } from 'node:test';
import assert from 'node:assert/strict';
import { parseCidr } from '../base/core/index.ts';
import { setUp, exact, gateway, next, pool, refused } from './ipam.test-support.ts';

test('a network without --subnet gets the lowest free subnet of the cluster CIDR', async () => {
  await using at = await setUp();
  const [one, two, three] = [await pool(at.ipam), await pool(at.ipam), await pool(at.ipam)];
  assert.deepEqual([one.cidr, two.cidr, three.cidr], ['10.210.1.0/24', '10.210.2.0/24', '10.210.3.0/24']);
  assert.equal(await gateway(at.ipam, two.id), '10.210.2.1/24');
  assert.equal(await next(at.ipam, two.id), '10.210.2.2/24');
  await at.ipam.releasePool(two.id);
  assert.deepEqual(at.ipam.addresses(), []);
  assert.equal((await pool(at.ipam)).cidr, '10.210.2.0/24');
});

test('accepts a free subnet inside the cluster CIDR', async () => {
  await using at = await setUp();
  await pool(at.ipam);
  assert.equal((await pool(at.ipam, '10.210.2.0/25')).cidr, '10.210.2.0/25');
  assert.equal((await pool(at.ipam)).cidr, '10.210.3.0/24');
  await assert.rejects(pool(at.ipam, '10.210.3.0/25'), refused('POOL_OVERLAP', /another weir network/));
});

test('accepts a subnet with gateway, range and auxiliary addresses', async () => {
  await using at = await setUp();
  const { id, gateway: given } = await pool(at.ipam, '10.77.0.0/16', '10.77.8.0/24');
  assert.equal(given, undefined);
  assert.equal(await gateway(at.ipam, id, '10.77.0.9'), '10.77.0.9/16');
  assert.equal(await exact(at.ipam, id, '10.77.8.0'), '10.77.8.0/16');
  assert.equal(await exact(at.ipam, id, '10.77.8.1'), '10.77.8.1/16');
  assert.equal(await next(at.ipam, id), '10.77.8.2/16');
  assert.equal(await exact(at.ipam, id, '10.77.200.200'), '10.77.200.200/16');
  const status = at.ipam.list().find((row) => row.id === id);
  assert.deepEqual(status, {
    id,
    cidr: '10.77.0.0/16',
    subnet: '10.77.0.0/16',
    range: '10.77.8.0/24',
    gateway: '10.77.0.9',
    isFull: false,
    capacity: 256,
    allocated: 3,
    quarantined: 0,
  });
});

test('the gateway is the first address of the subnet, or another one if that is in use', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/30');
  assert.equal(await gateway(at.ipam, id), '10.77.0.1/30');
  const other = await pool(at.ipam, '10.78.0.0/29');
  await exact(at.ipam, other.id, '10.78.0.1');
  assert.equal(await gateway(at.ipam, other.id), '10.78.0.2/29');
});

const refusals: { name: string; subnet?: string; range?: string; code: string; message: RegExp }[] = [
  {
    name: 'is a part of another pool',
    subnet: '10.77.0.128/25',
    code: 'POOL_OVERLAP',
    message: /^10\.77\.0\.128\/25 overlaps 10\.77\.0\.0\/24, the pool of another weir network$/,
  },
  {
    name: 'is equal to another pool',
    subnet: '10.77.0.0/24',
    code: 'POOL_OVERLAP',
    message: /another weir network/,
  },
  {
    name: 'contains another pool',
    subnet: '10.0.0.0/8',
    code: 'POOL_OVERLAP',
    message: /another weir network/,
  },
  {
    name: "contains the host's own address",
    subnet: '10.210.0.0/28',
    code: 'POOL_OVERLAP',
    message: /10\.210\.0\.1\/32, the host's own address/,
  },
  {
    name: 'is a route of the host',
    subnet: '192.168.0.0/16',
    code: 'POOL_OVERLAP',
    message: /192\.168\.0\.0\/16, which this host already routes/,
  },
  {
    name: 'contains a route of the host',
    subnet: '192.0.0.0/8',
    code: 'POOL_OVERLAP',
    message: /192\.168\.0\.0\/16, which this host already routes/,
  },
  {
    name: "is a part of an interface's subnet",
    subnet: '172.20.1.0/24',
    code: 'POOL_OVERLAP',
    message: /172\.20\.0\.0\/16, which this host already routes/,
  },
  { name: 'is loopback', subnet: '127.1.0.0/16', code: 'SUBNET_INVALID', message: /loopback/ },
  { name: 'is link-local', subnet: '169.254.1.0/24', code: 'SUBNET_INVALID', message: /link-local/ },
  { name: 'is multicast', subnet: '239.0.0.0/8', code: 'SUBNET_INVALID', message: /multicast/ },
  { name: 'contains all addresses', subnet: '0.0.0.0/0', code: 'SUBNET_INVALID', message: /overlaps/ },
  { name: 'is too small', subnet: '10.1.1.0/31', code: 'SUBNET_INVALID', message: /too small/ },
  { name: 'is not a prefix', subnet: '10.1', code: 'BAD_CIDR', message: /not a CIDR/ },
  { name: 'has host bits', subnet: '10.1.1.1/24', code: 'BAD_CIDR', message: /host bits/ },
  {
    name: 'has a range outside',
    subnet: '10.1.0.0/24',
    range: '10.2.0.0/25',
    code: 'RANGE_INVALID',
    message: /not inside the subnet/,
  },
  {
    name: 'has a range of the other address family',
    subnet: '10.1.0.0/24',
    range: 'fd00::/64',
    code: 'RANGE_INVALID',
    message: /not inside/,
  },
  { name: 'has a range but no subnet', range: '10.210.0.0/25', code: 'RANGE_INVALID', message: /no subnet/ },
];
for (const { name, subnet, range, code, message } of refusals) {
  test(`rejects a subnet that ${name}`, async () => {
    await using at = await setUp();
    at.routes.push(parseCidr('0.0.0.0/0'), parseCidr('192.168.0.0/16'));
    at.routes.push({ ...parseCidr('172.20.0.0/16'), isConnected: true });
    const { id } = await pool(at.ipam, '10.77.0.0/24');
    await gateway(at.ipam, id);
    const before = await at.store.list('');
    await assert.rejects(pool(at.ipam, subnet, range), refused(code, message));
    assert.deepEqual(await at.store.list(''), before);
  });
}

test('accepts a --subnet inside a wider route of the host with a warning', async () => {
  const conflicts: object[] = [];
  await using at = await setUp({ onConflict: (conflict) => conflicts.push(conflict) });
  at.routes.push(parseCidr('0.0.0.0/0'), parseCidr('10.0.0.0/8'));
  for (const subnet of ['10.77.0.0/24', '10.210.7.0/24', '192.168.7.0/24'])
    assert.equal((await pool(at.ipam, subnet)).cidr, subnet);
  assert.deepEqual(conflicts, [
    { subnet: '10.77.0.0/24', route: '10.0.0.0/8' },
    { subnet: '10.210.7.0/24', route: '10.0.0.0/8' },
  ]);
});

test('rejects unknown address spaces', async () => {
  await using at = await setUp();
  await assert.rejects(pool(at.ipam, '', '', 'elsewhere'), refused('BAD_REQUEST', /elsewhere/));
});

test('if the host routes the cluster CIDR, existing networks work and new ones need a --subnet', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam);
  at.routes.push(parseCidr('10.0.0.0/8'));
  await at.restart();
  assert.equal(await next(at.ipam, id), '10.210.1.1/24');
  await assert.rejects(
    pool(at.ipam),
    refused('POOL_OVERLAP', /^cluster CIDR 10\.210\.0\.0\/16 is inside 10\.0\.0\.0\/8/),
  );
  assert.equal((await pool(at.ipam, '192.168.7.0/24')).cidr, '192.168.7.0/24');
  at.routes.push(parseCidr('192.168.7.0/24'), parseCidr('192.168.7.9/32'));
  assert.deepEqual(at.ipam.conflicts(), [
    { subnet: '10.210.0.0/16', route: '10.0.0.0/8' },
    { subnet: '192.168.7.0/24', route: '192.168.7.9/32' },
  ]);
});

test('rejects address requests for a removed or unknown pool', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await at.ipam.releasePool(id);
  for (const unknown of [
    id,
    'x',
    'local/10.211.0.0/24/0123456789ab',
    'local/10.210.0.0/24/9.9.9.0/24/0123456789ab',
  ]) {
    await assert.rejects(next(at.ipam, unknown), refused('POOL_UNKNOWN', /is unknown/));
  }
});

test('an interrupted network creation does not block its subnet, and its late requests fail', async () => {
  await using at = await setUp();
  const lost = await pool(at.ipam, '10.77.0.0/24');
  const again = await pool(at.ipam, '10.77.0.0/24');
  assert.notEqual(again.id, lost.id);
  assert.equal(await gateway(at.ipam, again.id), '10.77.0.1/24');
  await assert.rejects(gateway(at.ipam, lost.id), refused('POOL_UNKNOWN', /is unknown/));
  await at.ipam.releasePool(lost.id);
  assert.equal(await next(at.ipam, again.id), '10.77.0.2/24');
});

test('both address spaces can have the same pool and the same address', async () => {
  await using at = await setUp();
  const globally = await pool(at.ipam, '10.92.0.0/24', '', 'global');
  const locally = await pool(at.ipam, '10.92.0.0/24');
  assert.equal(await gateway(at.ipam, globally.id), '10.92.0.1/24');
  assert.equal(await gateway(at.ipam, locally.id, '10.92.0.1'), '10.92.0.1/24');
  assert.equal(await next(at.ipam, globally.id), '10.92.0.2/24');
  assert.equal(await exact(at.ipam, locally.id, '10.92.0.2'), '10.92.0.2/24');
  assert.equal(await next(at.ipam, locally.id), '10.92.0.3/24', 'an address of the other space is not free');
  await assert.rejects(exact(at.ipam, locally.id, '10.92.0.2'), refused('ADDRESS_IN_USE', /10\.92\.0\.2/));
  await assert.rejects(pool(at.ipam, '10.92.0.0/25'), refused('POOL_OVERLAP', /another weir network/));
  await at.restart();
  await at.ipam.releasePool(locally.id);
  assert.deepEqual(
    at.ipam
      .addresses()
      .map(({ address }) => address)
      .toSorted(),
    ['10.92.0.1', '10.92.0.2'],
  );
  await at.ipam.releasePool(globally.id);
  assert.deepEqual(at.ipam.addresses(), []);
});
