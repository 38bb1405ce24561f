import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exact, gateway, next, pool, refused, setUp, take } from './ipam.test-support.ts';

test('a service keeps its address through restarts and the search for leaked addresses', async () => {
  await using at = await setUp();
  const { id, cidr } = await pool(at.ipam);
  await gateway(at.ipam, id);
  const address = await at.ipam.reserveService(cidr, 'n/web');
  assert.equal(await at.ipam.reserveService(cidr, 'n/web'), address);
  assert.notEqual(await at.ipam.reserveService(cidr, 'n/db'), address);
  await at.restart();
  await at.ipam.reconcile({ subnets: [cidr], addresses: [] });
  assert.equal(await at.ipam.reserveService(cidr, 'n/web'), address);
  await assert.rejects(exact(at.ipam, id, address), refused('ADDRESS_IN_USE', /is in use/));
});

test('no container gets the address of a service until it is released', async () => {
  await using at = await setUp();
  const { id, cidr } = await pool(at.ipam, '10.77.0.0/29');
  const address = await at.ipam.reserveService(cidr, 'n/web');
  await take(at.ipam, id, 5);
  await assert.rejects(next(at.ipam, id), refused('POOL_EXHAUSTED', /is full/));
  await assert.rejects(at.ipam.reserveService(cidr, 'n/db'), refused('POOL_EXHAUSTED', /is full/));
  await at.ipam.releaseService(address);
  await at.ipam.releaseService(address);
  assert.equal(await next(at.ipam, id), `${address}/29`);
  await at.ipam.releaseService(address);
  assert.equal(at.ipam.addresses().length, 6, 'the address of a container is not released');
});

test('the address of a service is freed with the network', async () => {
  await using at = await setUp();
  const { id, cidr } = await pool(at.ipam);
  const address = await at.ipam.reserveService(cidr, 'n/web');
  await at.ipam.releasePool(id);
  await at.ipam.releaseService(address);
  assert.deepEqual(at.ipam.addresses(), []);
  await assert.rejects(at.ipam.reserveService(cidr, 'n/web'), refused('SERVICE_ADDRESS', /cannot allocate/));
});

test('a container gets the address of an unused service if the subnet is full', async () => {
  await using at = await setUp();
  const { id, cidr } = await pool(at.ipam, '10.77.0.0/29');
  const address = await at.ipam.reserveService(cidr, 'n/old');
  await take(at.ipam, id, 5);
  const unused = [address];
  at.ipam.reclaim = async (subnet) => {
    assert.equal(subnet, cidr);
    const oldest = unused.shift();
    if (oldest !== undefined) await at.ipam.releaseService(oldest);
    return oldest !== undefined;
  };
  assert.equal(await next(at.ipam, id), `${address}/29`);
  await assert.rejects(next(at.ipam, id), refused('POOL_EXHAUSTED', /is full/));
});

test('a service gets a high address, and the error for it names the service', async () => {
  await using at = await setUp();
  const { id, cidr } = await pool(at.ipam, '10.77.0.0/24');
  const address = await at.ipam.reserveService(cidr, 'n/web');
  assert.equal(address, '10.77.0.128');
  await assert.rejects(exact(at.ipam, id, address), refused('ADDRESS_IN_USE', /in use by service web/));
});

test('a service gets an address of a further subnet if the first one is full', async () => {
  await using at = await setUp();
  const { id, cidr } = await pool(at.ipam);
  await take(at.ipam, id, 254);
  const address = await at.ipam.reserveService(cidr, 'n/web');
  assert.equal(await at.ipam.reserveService(cidr, 'n/web'), address);
});

test('a service has an address in each of its subnets, and none in a subnet that only a swarm manager has', async () => {
  await using at = await setUp();
  await pool(at.ipam, '10.79.0.0/24', '', 'global');
  for (const subnet of ['10.77.0.0/24', '10.78.0.0/24']) await pool(at.ipam, subnet);
  assert.equal(await at.ipam.reserveService('10.77.0.0/24', 'web'), '10.77.0.128');
  assert.equal(await at.ipam.reserveService('10.78.0.0/24', 'web'), '10.78.0.128');
  assert.equal(await at.ipam.reserveService('10.77.0.0/24', 'db'), '10.77.0.129');
  await assert.rejects(at.ipam.reserveService('10.79.0.0/24', 'web'), { code: 'SERVICE_ADDRESS' });
});

test('a service takes the address of a stopped container last, and then fails', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/30');
  await next(at.ipam, id);
  at.ipam.assign('10.77.0.1', { id: 'a', name: 'stopped' });
  await at.ipam.releaseAddress(id, '10.77.0.1');
  const reserve = (service: string): Promise<string> => at.ipam.reserveService('10.77.0.0/30', service);
  assert.deepEqual([await reserve('web'), await reserve('db')], ['10.77.0.2', '10.77.0.1']);
  await assert.rejects(reserve('cache'), { code: 'POOL_EXHAUSTED' });
});
