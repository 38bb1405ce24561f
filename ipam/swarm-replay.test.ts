/** Tests that a swarm manager can repeat its requests after a restart. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Ipam } from './ipam.ts';
import { setUp, exact, next, pool } from './ipam.test-support.ts';

const SUBNET = '10.88.0.0/24';

async function globalPool(ipam: Ipam, subnet: string): Promise<string> {
  return (await ipam.requestPool({ addressSpace: 'global', subnet, range: '', ipv6: false })).id;
}

for (const { name, subnet, first, length } of [
  { name: 'its own subnet', subnet: SUBNET, first: '10.88.0.1', length: 24 },
  { name: 'a shared subnet', subnet: '10.210.0.0/24', first: '10.210.0.2', length: 32 },
]) {
  test(`a restarted manager gets its pools and addresses in ${name} again, but only once`, async () => {
    await using at = await setUp(length === 32 ? { legacySubnets: [subnet] } : {});
    await exact(at.ipam, await globalPool(at.ipam, subnet), first);
    at.ipam.expectReplay();
    const again = await globalPool(at.ipam, subnet);
    assert.equal(await exact(at.ipam, again, first), `${first}/${length}`);
    assert.deepEqual(at.ipam.addresses(), [{ address: first, poolId: again }]);
    await assert.rejects(exact(at.ipam, again, first), { code: 'ADDRESS_IN_USE' });
    await at.ipam.releaseAddress(again, first);
    assert.deepEqual(at.ipam.addresses(), []);
  });
}

test('without a restarted manager, requests for an allocated subnet or address are rejected', async () => {
  await using at = await setUp();
  const id = await globalPool(at.ipam, SUBNET);
  await exact(at.ipam, id, '10.88.0.5');
  await assert.rejects(globalPool(at.ipam, SUBNET), { code: 'POOL_OVERLAP' });
  await assert.rejects(exact(at.ipam, id, '10.88.0.5'), { code: 'ADDRESS_IN_USE' });
  at.ipam.expectReplay();
  await globalPool(at.ipam, SUBNET);
  await assert.rejects(globalPool(at.ipam, SUBNET), { code: 'POOL_OVERLAP' });
});

test('an address that a manager has not requested again is not allocated to others', async () => {
  await using at = await setUp();
  const id = await globalPool(at.ipam, SUBNET);
  await exact(at.ipam, id, '10.88.0.1');
  at.ipam.expectReplay();
  assert.equal(await globalPool(at.ipam, SUBNET), id);
  const granted = await at.ipam.requestAddress({ poolId: id, address: '', isGateway: false });
  assert.equal(granted, '10.88.0.2/24');
});

test('requests in the local address space cannot be repeated', async () => {
  await using at = await setUp();
  const { id } = await at.ipam.requestPool({ addressSpace: 'local', subnet: SUBNET, range: '', ipv6: false });
  await exact(at.ipam, id, '10.88.0.5');
  at.ipam.expectReplay();
  await assert.rejects(exact(at.ipam, id, '10.88.0.5'), { code: 'ADDRESS_IN_USE' });
  const again = at.ipam.requestPool({ addressSpace: 'local', subnet: SUBNET, range: '', ipv6: false });
  await assert.rejects(again, { code: 'POOL_OVERLAP' });
});

test('a subnet that swarm uses in both address spaces is listed once', async () => {
  await using at = await setUp();
  await globalPool(at.ipam, SUBNET);
  await at.ipam.requestPool({ addressSpace: 'local', subnet: SUBNET, range: '', ipv6: false });
  assert.equal(at.ipam.list().filter((row) => row.cidr === SUBNET).length, 1);
});

test('a repeated request gets the pool with the same subnet and range, and no other one', async () => {
  await using at = await setUp();
  const ids = [await globalPool(at.ipam, SUBNET), await globalPool(at.ipam, '10.89.0.0/24')];
  await exact(at.ipam, ids[0]!, '10.88.0.5');
  at.ipam.expectReplay();
  await assert.rejects(pool(at.ipam, SUBNET, '10.88.0.0/25', 'global'), { code: 'POOL_OVERLAP' });
  assert.notEqual((await pool(at.ipam, SUBNET)).id, ids[0]);
  assert.deepEqual(
    [await globalPool(at.ipam, '10.89.0.0/24'), await globalPool(at.ipam, SUBNET)],
    ids.toReversed(),
  );
});

test("a local pool in a manager's subnet keeps the manager's addresses, and can be replaced while it has none", async () => {
  await using at = await setUp();
  const id = await globalPool(at.ipam, SUBNET);
  await exact(at.ipam, id, '10.88.0.1');
  await pool(at.ipam, SUBNET);
  const local = await pool(at.ipam, SUBNET);
  assert.deepEqual(at.ipam.addresses(), [{ address: '10.88.0.1', poolId: id }]);
  assert.equal(await next(at.ipam, local.id), '10.88.0.2/24');
});
