import { test } from 'node:test';
import assert from 'node:assert/strict';
import { sized } from '../base/core/long.test-support.ts';
import { setUp, next, pool, refused } from './ipam.test-support.ts';
import { allocateAll } from './lookups.test-support.ts';

const LENGTH = sized(21, 18);
const SIZE = 2 ** (32 - LENGTH) - 2;

test(`allocates all ${SIZE} addresses of a pool, the last ones as fast as the first`, async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, `10.64.0.0/${LENGTH}`);
  await allocateAll(at, id, SIZE);
  await assert.rejects(
    next(at.ipam, id),
    refused('POOL_EXHAUSTED', new RegExp(`all of its ${SIZE} addresses`)),
  );
  await at.restart();
  assert.equal(at.ipam.addresses().length, SIZE);
  await at.ipam.releaseAddress(id, '10.64.5.7');
  assert.equal(await next(at.ipam, id), `10.64.5.7/${LENGTH}`);
  await at.ipam.releasePool(id);
  assert.deepEqual(await at.store.list('ipam/'), []);
});
