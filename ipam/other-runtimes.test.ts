/** Pools and addresses of runtimes other than Docker, and networks that both use. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exact, gateway, next, pool, setUp } from './ipam.test-support.ts';

const REQUEST = { addressSpace: 'local', subnet: '', range: '', ipv6: false };
const NOTHING = { subnets: [], addresses: [] };

test("another runtime can ask for a size, and Docker's state does not release its pools and addresses", async () => {
  await using at = await setUp();
  const { id, cidr } = await at.ipam.requestPool({ ...REQUEST, subnet: '0.0.0.0/26', runtime: 'cni' });
  await next(at.ipam, id);
  await at.restart();
  assert.equal(at.ipam.hasUnconfirmed, false);
  assert.deepEqual(await at.ipam.reconcile(NOTHING), NOTHING);
  assert.deepEqual([cidr, at.ipam.addresses().length], ['10.210.0.64/26', 1]);
});

test('runtimes can use local pools with a subnet of their own, and learn who made them and how', async () => {
  await using at = await setUp({ legacySubnets: ['10.9.0.0/24'], dockerVersion: async () => 29 });
  await pool(at.ipam, '10.8.0.0/24', '', 'global');
  await at.ipam.requestPool({ ...REQUEST, runtime: 'cni' });
  for (const subnet of ['10.77.0.0/24', '0.0.0.0/0', '0.0.0.0/24']) await pool(at.ipam, subnet);
  assert.deepEqual(
    at.ipam.pools().map(({ subnet, isOfDocker }) => [subnet, isOfDocker, at.ipam.isAutomatic(subnet)]),
    [
      ['10.210.1.0/24', false, true],
      ['10.77.0.0/24', true, false],
      ['10.210.2.0/24', true, true],
      ['10.210.3.0/24', true, false],
    ],
  );
});

test('an address that is requested with its owner belongs to it, also after a restart, and no container is searched', async () => {
  const names: (string | undefined)[] = [];
  await using at = await setUp({ claims: async (_subnet, name) => void names.push(name) });
  const { id: poolId } = await pool(at.ipam, '10.77.0.0/24');
  const request = { poolId, isGateway: false, containerName: 'web' };
  for (const address of ['', '10.77.0.9'])
    await at.ipam.requestAddress({ ...request, address, owner: { id: 'a', name: 'web' } });
  await at.ipam.requestAddress({ ...request, address: '' });
  await next(at.ipam, (await pool(at.ipam, '10.78.0.0/24', '', 'global')).id);
  assert.deepEqual(names, ['no container', 'web']);
  assert.deepEqual(at.ipam.addressesOf('a'), ['10.77.0.1', '10.77.0.9']);
  await at.restart();
  assert.deepEqual(at.ipam.addressesOf('a'), ['10.77.0.1', '10.77.0.9']);
  await assert.rejects(exact(at.ipam, poolId, '10.77.0.9'), { message: /is in use by web$/ });
  await assert.rejects(exact(at.ipam, poolId, '10.77.0.2'), { message: /is in use$/ });
});

test('a pool that another runtime needs keeps its gateway, but not the addresses that Docker releases', async () => {
  let isNeeded = true;
  await using at = await setUp({ isNeeded: async () => isNeeded });
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await gateway(at.ipam, id);
  await next(at.ipam, id);
  for (const address of ['10.77.0.1', '10.77.0.2']) await at.ipam.releaseAddress(id, address);
  await at.ipam.releasePool(id);
  at.ipam.expectLeaks();
  assert.deepEqual(await at.ipam.reconcile(NOTHING), NOTHING);
  assert.deepEqual(at.ipam.addresses(), [{ address: '10.77.0.1', poolId: id }]);
  isNeeded = false;
  await at.ipam.releaseAddress(id, '10.77.0.1');
  assert.deepEqual(at.ipam.addresses(), []);
});
