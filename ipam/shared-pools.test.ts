/** Tests the upgrade from a version whose networks shared one subnet. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setUp, exact, gateway, next, pool, refused } from './ipam.test-support.ts';
import type { TestIpam } from './ipam.test-support.ts';

const WEB = 'local/10.210.0.0/24/0123456789ab';
const DB = 'local/10.210.0.0/24/ba9876543210';

/** Writes the records of an earlier version: an address of each network, one of them in a further subnet. */
async function upgrade(at: TestIpam): Promise<void> {
  await at.store.put('ipam/addresses/10.210.0.2', { local: WEB });
  await at.store.put('ipam/addresses/10.210.9.7', { local: DB });
  await at.store.put('ipam/addresses/10.210.0.3', { freedAt: 1_000 });
  await at.store.put('ipam/prefixes/10.210.9.0/24', {});
  await at.restart();
}

test('networks that share a subnet keep it and get addresses for new containers', async () => {
  await using at = await setUp();
  await upgrade(at);
  assert.equal(await next(at.ipam, WEB), '10.210.0.4/32');
  assert.equal(await next(at.ipam, DB), '10.210.0.5/32');
  assert.equal(await exact(at.ipam, DB, '10.210.9.8'), '10.210.9.8/32');
  assert.equal(await gateway(at.ipam, WEB), '10.210.0.1/32');
  assert.deepEqual(
    at.ipam.list().map(({ cidr, gateway: own, allocated }) => [cidr, own, allocated]),
    [
      ['10.210.0.0/24', '10.210.0.1', 3],
      ['10.210.9.0/24', '10.210.0.1', 2],
    ],
  );
  assert.equal((await pool(at.ipam)).cidr, '10.210.1.0/24', 'a new network has its own subnet');
  await at.ipam.releasePool(WEB);
  assert.deepEqual(
    at.ipam
      .addresses()
      .map(({ poolId }) => poolId)
      .filter((id) => id === WEB),
    [],
  );
});

test('networks that share a subnet keep it after a change of the cluster CIDR, even without containers', async () => {
  await using at = await setUp();
  const other = { clusters: [{ cidr: '10.99.0.0/16', subnetLength: 24 }] };
  await at.restart({ ...other, legacySubnets: ['10.210.0.0/24'] });
  await at.restart(other);
  assert.equal(await next(at.ipam, WEB), '10.210.0.2/32');
  assert.equal((await pool(at.ipam)).cidr, '10.99.1.0/24');
});

test('removes the shared subnet with its last network', async () => {
  await using at = await setUp();
  await upgrade(at);
  await at.ipam.reconcile({ subnets: ['10.210.0.0/24'], addresses: ['10.210.0.2', '10.210.9.7'] });
  assert.equal(at.ipam.addresses().length, 2);
  await at.restart();
  await at.ipam.reconcile({ subnets: [], addresses: [] });
  assert.deepEqual(await at.store.list('ipam/'), []);
  await assert.rejects(next(at.ipam, WEB), refused('POOL_UNKNOWN', /is unknown/));
});

test('a host without such networks has no shared subnet', async () => {
  await using at = await setUp({ legacySubnets: ['10.210.1.0/24'] });
  await at.ipam.releasePool(at.ipam.list()[0]!.id);
  const { id } = await pool(at.ipam);
  await next(at.ipam, id);
  await at.restart();
  assert.deepEqual(
    at.ipam.list().map((row) => row.id),
    [id],
  );
  await assert.rejects(next(at.ipam, WEB), refused('POOL_UNKNOWN', /is unknown/));
});

test("a request for a shared subnet gets the host's address as its gateway, unless it names another one", async () => {
  await using at = await setUp();
  await upgrade(at);
  const { id, gateway: given } = await pool(at.ipam, '10.210.0.0/24');
  assert.deepEqual([given, await gateway(at.ipam, id, '10.210.0.1')], ['10.210.0.1/32', '10.210.0.1/32']);
  assert.equal(await gateway(at.ipam, id, '10.210.0.200'), '10.210.0.200/32');
  await assert.rejects(exact(at.ipam, id, '10.210.0.1'), refused('ADDRESS_RESERVED', /of the host/));
  assert.equal((await at.store.list('ipam/pools/')).length, 1);
});

test('a second start with the same networks of an earlier version writes nothing, and keeps further subnets', async () => {
  await using at = await setUp();
  await upgrade(at);
  await next(at.ipam, (await pool(at.ipam, '10.77.0.0/24')).id);
  const records = await at.store.list('ipam/');
  await at.restart({ legacySubnets: ['10.210.0.0/24', '10.77.0.0/24'] });
  assert.deepEqual(await at.store.list('ipam/'), records);
});

test('a full shared subnet gets a further one', async () => {
  await using at = await setUp({ legacySubnets: ['10.77.0.0/30'] });
  const id = 'local/10.77.0.0/30/0123456789ab';
  assert.deepEqual([await next(at.ipam, id), await next(at.ipam, id)], ['10.77.0.2/32', '10.210.1.1/32']);
});
