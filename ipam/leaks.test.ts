/** What `reconcile` and the releases for lost endpoints must leave alone. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exact, next, pool, setUp } from './ipam.test-support.ts';

const SUBNET = '10.77.0.0/24';
const NOTHING = { subnets: [], addresses: [] };

test('an address and a pool that Docker has used since the start are not released, although its list lacks them', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, SUBNET);
  await exact(at.ipam, id, '10.77.0.9');
  await at.restart();
  await at.ipam.releaseAddress(id, '10.77.0.9');
  await exact(at.ipam, id, '10.77.0.9');
  assert.deepEqual(await at.ipam.reconcile(NOTHING), NOTHING);
});

test("a swarm manager's pools and addresses are not released for what this host's Docker lacks", async () => {
  await using at = await setUp();
  const [global, local] = [await pool(at.ipam, SUBNET, '', 'global'), await pool(at.ipam, SUBNET)];
  for (const { id } of [global, local]) await exact(at.ipam, id, '10.77.0.9');
  await exact(at.ipam, global.id, '10.77.0.8');
  await at.restart();
  await at.ipam.releaseLost(['10.77.0.8']);
  assert.deepEqual(await at.ipam.reconcile(NOTHING), { subnets: [SUBNET], addresses: ['10.77.0.9'] });
  for (let start = 0; start < 2; start++) {
    assert.deepEqual(
      at.ipam.addresses().map(({ poolId }) => poolId),
      [global.id, global.id],
    );
    await at.restart();
  }
});

test('a shared subnet stays while a swarm manager has addresses in it', async () => {
  await using at = await setUp({ legacySubnets: [SUBNET] });
  const global = `global/${SUBNET}/0123456789ab`;
  await next(at.ipam, global);
  await next(at.ipam, `local/${SUBNET}/0123456789ab`);
  await at.restart();
  assert.deepEqual((await at.ipam.reconcile({ subnets: [], addresses: ['10.77.0.3'] })).subnets, []);
  await at.ipam.releaseAddress(global, '10.77.0.2');
  at.ipam.expectLeaks();
  assert.deepEqual((await at.ipam.reconcile({ subnets: [], addresses: ['10.77.0.3'] })).subnets, [SUBNET]);
});

test('an address keeps its container while the other address space has it, and has none after its last release', async () => {
  await using at = await setUp();
  const [global, local] = [await pool(at.ipam, SUBNET, '', 'global'), await pool(at.ipam, SUBNET)];
  const owner = { id: 'a', name: 'task' };
  at.ipam.assign('10.77.0.9', { id: 'early', name: 'early' });
  for (const { id } of [global, local]) await exact(at.ipam, id, '10.77.0.9');
  assert.deepEqual(at.ipam.addressesOf('early'), [], 'a free address gets no container');
  at.ipam.assign('10.77.0.9', owner);
  await at.ipam.releaseAddress(local.id, '10.77.0.9');
  for (let start = 0; start < 2; start++) {
    assert.deepEqual([at.ipam.addressesOf('a'), at.ipam.lastOwner('10.77.0.9')], [['10.77.0.9'], undefined]);
    await at.restart();
  }
  await at.ipam.releaseAddress(global.id, '10.77.0.9');
  await at.ipam.releasePool(global.id);
  await at.restart();
  assert.equal(at.ipam.lastOwner('10.77.0.9')?.id, 'a', 'the local pool still has the subnet');
  await exact(at.ipam, local.id, '10.77.0.9');
  assert.deepEqual(at.ipam.addressesOf('a'), []);
});

test("releasing a service does not free a container's address", async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, SUBNET);
  await next(at.ipam, id);
  await at.ipam.releaseService('10.77.0.1');
  assert.equal(at.ipam.addresses().length, 1);
});
