/** Requests that overlap, and writes that fail halfway through a request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exact, gateway, next, pool, setUp, take } from './ipam.test-support.ts';

const SUBNET = '10.77.0.0/24';
const diskFull = (): Promise<never> => Promise.reject(new Error('disk full'));

test('an address whose pool is released during its request is not left allocated', async () => {
  const claims = async () => ({ existing: new Set<string>(), configured: new Set<string>() });
  for (const address of ['', '10.77.0.9']) {
    await using at = await setUp({ claims });
    const { id } = await pool(at.ipam, SUBNET);
    const request = assert.rejects(exact(at.ipam, id, address), { code: 'POOL_UNKNOWN' });
    await Promise.all([request, at.ipam.releasePool(id)]);
    await at.restart();
    assert.deepEqual([at.ipam.addresses(), at.ipam.list()], [[], []]);
  }
});

test('a request for an address that is being released waits for that, and a second release frees nothing more', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, SUBNET);
  await exact(at.ipam, id, '10.77.0.9');
  const releases = [1, 2].map(() => at.ipam.releaseAddress(id, '10.77.0.9'));
  await Promise.all([...releases, exact(at.ipam, id, '10.77.0.9')]);
  await at.restart();
  assert.deepEqual(at.ipam.addresses(), [{ address: '10.77.0.9', poolId: id }]);
});

test('an address that cannot be stored is the next one again, and a quarantined one keeps its container', async (t) => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, SUBNET);
  await next(at.ipam, id);
  at.ipam.assign('10.77.0.1', { id: 'a', name: 'web' });
  await at.ipam.releaseAddress(id, '10.77.0.1');
  const put = t.mock.method(at.store, 'put', diskFull);
  const requests = [next(at.ipam, id), next(at.ipam, id), exact(at.ipam, id, '10.77.0.1')];
  await Promise.all(requests.map((request) => assert.rejects(request, /disk full/)));
  put.mock.restore();
  assert.deepEqual([await next(at.ipam, id), at.ipam.lastOwner('10.77.0.1')?.name], ['10.77.0.2/24', 'web']);
});

test('a gateway that cannot be stored in its pool is free again', async (t) => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, SUBNET);
  t.mock.method(at.store, 'put').mock.mockImplementationOnce(diskFull, 1);
  await assert.rejects(gateway(at.ipam, id), /disk full/);
  assert.deepEqual([at.ipam.addresses(), await gateway(at.ipam, id)], [[], '10.77.0.1/24']);
});

test('an unfinished pool stays if the one that would replace it cannot be stored, and else is deleted', async (t) => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, SUBNET);
  const ids = (): string[] => at.ipam.pools().map((each) => each.id);
  t.mock.method(at.store, 'apply').mock.mockImplementationOnce(diskFull);
  await assert.rejects(pool(at.ipam, SUBNET), /disk full/);
  assert.deepEqual([ids(), at.ipam.list().length], [[id], 1]);
  const second = await pool(at.ipam, SUBNET);
  await at.restart();
  assert.deepEqual(ids(), [second.id]);
});

test('a damaged record stops the start', async () => {
  const records = [
    ['ipam/addresses/nonsense', {}],
    ['ipam/addresses/10.77.0.1', 'text'],
    ['ipam/pools/local/10.77.0.0/24/10.78.0.0/25/0123456789ab', {}],
    ['ipam/pools/local/10.77.0.999/24/0123456789ab', {}],
  ] as const;
  for (const [key, value] of records) {
    await using at = await setUp();
    await at.store.put(key, value);
    await assert.rejects(at.restart(), /of the store is not/);
  }
});

test('a subnet that is added to a pool during its release is free for other networks afterwards', async (t) => {
  await using at = await setUp({ clusters: [{ cidr: '10.210.0.0/24', subnetLength: 30 }] });
  const { id } = await pool(at.ipam);
  await take(at.ipam, id, 2);
  const put = at.store.put.bind(at.store);
  t.mock.method(at.store, 'put').mock.mockImplementationOnce(async (key, value) => {
    const revision = await put(key, value);
    await at.ipam.releasePool(id);
    return revision;
  });
  await assert.rejects(next(at.ipam, id), { code: 'POOL_UNKNOWN' });
  const again = await pool(at.ipam, '10.210.0.8/30');
  await take(at.ipam, again.id, 2);
  await assert.rejects(next(at.ipam, again.id), { code: 'POOL_EXHAUSTED' });
});
