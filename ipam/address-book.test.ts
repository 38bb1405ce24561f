import { test } from 'node:test';
import assert from 'node:assert/strict';
import type { UserError } from '../base/core/index.ts';
import { setUp, exact, gateway, next, pool, refused } from './ipam.test-support.ts';

const addresses: { name: string; address: string; code: string; message: RegExp }[] = [
  { name: 'in use', address: '10.77.0.5', code: 'ADDRESS_IN_USE', message: /10\.77\.0\.5 is in use/ },
  {
    name: 'outside of the pool',
    address: '10.78.0.5',
    code: 'ADDRESS_OUTSIDE',
    message: /10\.78\.0\.5 is not inside the pool 10\.77\.0\.0\/24/,
  },
  { name: 'the network address', address: '10.77.0.0', code: 'ADDRESS_RESERVED', message: /10\.77\.0\.0/ },
  {
    name: 'the broadcast address',
    address: '10.77.0.255',
    code: 'ADDRESS_RESERVED',
    message: /10\.77\.0\.255/,
  },
  { name: 'of the other address family', address: 'fd00::5', code: 'ADDRESS_OUTSIDE', message: /fd00::5/ },
  { name: 'invalid', address: '10.77.5', code: 'BAD_ADDRESS', message: /10\.77\.5/ },
];
for (const { name, address, code, message } of addresses) {
  test(`rejects an address that is ${name}`, async () => {
    await using at = await setUp();
    const { id } = await pool(at.ipam, '10.77.0.0/24');
    await exact(at.ipam, id, '10.77.0.5');
    await assert.rejects(exact(at.ipam, id, address), refused(code, message));
    assert.equal(at.ipam.addresses().length, 1);
  });
}

test("no network gets the host's own address", async () => {
  await using at = await setUp();
  assert.deepEqual(at.ipam.nodeAddresses, ['10.210.0.1']);
  assert.equal((await pool(at.ipam)).cidr, '10.210.1.0/24');
  await assert.rejects(
    pool(at.ipam, '10.210.0.0/24'),
    refused('POOL_OVERLAP', /10\.210\.0\.1\/32, the host's own address/),
  );
});

test('the error for a full pool contains its name, its size and a hint', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/29');
  for (let n = 0; n < 6; n++) {
    assert.equal(at.ipam.list().find((row) => row.id === id)?.isFull, false);
    await next(at.ipam, id);
  }
  assert.equal(at.ipam.list().find((row) => row.id === id)?.isFull, true);
  await assert.rejects(next(at.ipam, id), (error: unknown) => {
    refused('POOL_EXHAUSTED', /^pool 10\.77\.0\.0\/29 is full: all of its 6 addresses are in use$/)(error);
    assert.match((error as UserError).hint!, /larger --subnet/);
    return true;
  });
  const ranged = await pool(at.ipam, '10.78.0.0/16', '10.78.8.0/31');
  await next(at.ipam, ranged.id);
  await next(at.ipam, ranged.id);
  await assert.rejects(
    next(at.ipam, ranged.id),
    refused('POOL_EXHAUSTED', /^IP range 10\.78\.8\.0\/31 of pool 10\.78\.0\.0\/16 is full: all of its 2/),
  );
});

test('reuses released addresses last, those released first, also after a restart or a change of the clock', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/29');
  for (let n = 0; n < 3; n++) await next(at.ipam, id);
  for (const address of ['10.77.0.2', '10.77.0.1', '10.77.0.3']) {
    await at.ipam.releaseAddress(id, address);
    at.clock.time -= 3_600_000;
  }
  assert.equal(at.ipam.list()[0]!.quarantined, 3);
  await at.restart();
  const order = [];
  for (let n = 0; n < 6; n++) order.push((await next(at.ipam, id)).replace(/^10\.77\.0\.(\d)\/29$/, '$1'));
  assert.deepEqual(order, ['4', '5', '6', '2', '1', '3']);
});

test('ignores repeated releases and releases of unknown addresses or pools', async () => {
  await using at = await setUp();
  const [one, two] = [await pool(at.ipam), await pool(at.ipam, '10.77.0.0/24')];
  await next(at.ipam, one.id);
  await gateway(at.ipam, two.id);
  const held = at.ipam.addresses();
  await at.ipam.releaseAddress(two.id, '10.210.1.1');
  await at.ipam.releaseAddress('no/such/pool', '10.210.1.1');
  await at.ipam.releaseAddress(one.id, '192.0.2.1');
  await at.ipam.releaseAddress(one.id, 'fd00::1');
  await at.ipam.releasePool('no/such/pool');
  assert.deepEqual(at.ipam.addresses(), held);
  await Promise.all([
    at.ipam.releaseAddress(one.id, '10.210.1.1'),
    at.ipam.releaseAddress(one.id, '10.210.1.1'),
  ]);
  await at.ipam.releasePool(two.id);
  await at.ipam.releasePool(two.id);
  assert.deepEqual(at.ipam.addresses(), []);
  assert.deepEqual((await at.store.list('ipam/pools/')).length, 1);
});

test('a released address that is allocated again no longer counts as quarantined', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await exact(at.ipam, id, '10.77.0.5');
  await at.ipam.releaseAddress(id, '10.77.0.5');
  await exact(at.ipam, id, '10.77.0.5');
  assert.equal(at.ipam.list()[0]?.quarantined, 0);
});

test('a subnet inside that of a removed network has addresses of its own', async () => {
  await using at = await setUp();
  await at.ipam.releasePool((await pool(at.ipam, '10.77.0.0/16')).id);
  const { id } = await pool(at.ipam, '10.77.1.0/24');
  await exact(at.ipam, id, '10.77.1.5');
  await at.ipam.releaseAddress(id, '10.77.1.5');
  assert.deepEqual(at.ipam.addresses(), []);
});

test('a gateway gets the next free address if a container has the first one', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await exact(at.ipam, id, '10.77.0.1');
  assert.equal(await gateway(at.ipam, id), '10.77.0.2/24');
});

test("no service loses its address while another one is free, or only a stopped container's", async () => {
  await using at = await setUp({ reclaim: () => assert.fail('takes the address of a service') });
  const { id } = await pool(at.ipam, '10.77.0.0/30');
  for (const _ of [1, 2]) await next(at.ipam, id);
  await at.ipam.releaseAddress(id, '10.77.0.1');
  assert.equal(await next(at.ipam, id), '10.77.0.1/30');
});
