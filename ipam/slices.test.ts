import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCidr } from '../base/core/index.ts';
import { NO_SLICES } from './contract.ts';
import { exact, next, pool, setUp } from './ipam.test-support.ts';

test('uses the address of a stopped container if a further slice cannot be claimed', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  at.ipam.slices = {
    ...NO_SLICES,
    of: () => [parseCidr('10.77.0.32/32')],
    extend: () => Promise.reject(new Error('not reachable')),
  };
  await next(at.ipam, id);
  at.ipam.assign('10.77.0.32', { id: 'a', name: 'stopped' });
  await at.ipam.releaseAddress(id, '10.77.0.32');
  assert.equal(await next(at.ipam, id), '10.77.0.32/24');
  await assert.rejects(next(at.ipam, id), /not reachable/);
  await at.ipam.releaseAddress(id, '10.77.0.32');
  const { slices } = at.ipam;
  at.ipam.slices = { ...slices, extend: () => new Promise(() => {}) };
  await next(at.ipam, id);
  at.ipam.assign('10.77.0.32', { id: 'b', name: 'other' });
  await at.ipam.releaseAddress(id, '10.77.0.32');
  assert.equal(await next(at.ipam, id), '10.77.0.32/24', 'also if the claim gets no answer');
  await at.ipam.releaseAddress(id, '10.77.0.32');
  at.ipam.slices = slices;
  at.ipam.claims = () => Promise.resolve({ existing: new Set(), configured: new Set(['10.77.0.32']) });
  await assert.rejects(next(at.ipam, id), /not reachable/, 'the --ip of a stopped container stays free');
});

test('a slice is unused only without addresses of running, stopped and configured containers', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  const isUnused = async (existing: string[], configured: string[] = []): Promise<boolean> => {
    at.ipam.claims = async () => ({ existing: new Set(existing), configured: new Set(configured) });
    return (await at.ipam.unusedCheck('10.77.0.0/24'))(parseCidr('10.77.0.32/27'));
  };
  await exact(at.ipam, id, '10.77.0.40');
  at.ipam.assign('10.77.0.40', { id: 'a', name: 'job' });
  assert.equal(await isUnused([]), false);
  await at.ipam.releaseAddress(id, '10.77.0.40');
  assert.equal(await isUnused(['a']), false);
  assert.equal(await isUnused([], ['10.77.0.41']), false);
  assert.equal(await isUnused(['b'], ['10.77.0.2']), true);
});

test('the error for a full subnet names the hosts that have its slices', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  at.ipam.slices = { ...NO_SLICES, of: () => [], otherOwners: async () => ['host2', 'host3'] };
  await assert.rejects(next(at.ipam, id), {
    message: /other hosts: host2, host3$/,
    hint: /weir cluster evict/,
  });
});
