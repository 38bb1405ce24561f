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

test('with an IP range, containers get only what it has in common with the slices of this host', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24', '10.77.0.64/30');
  const slices = ['10.77.0.32/31', '10.77.0.128/31', '10.77.0.66/32'].map(parseCidr);
  const extend = async (_subnet: string, range?: string): Promise<boolean> =>
    range === '10.77.0.64/30' && slices.length === 3 && slices.push(parseCidr('10.77.0.64/27')) > 0;
  const owners = Array.from({ length: 9 }, (_, number) => `h${number}`);
  at.ipam.slices = { ...NO_SLICES, of: () => slices, extend, otherOwners: async () => owners };
  const granted: string[] = [];
  for (let count = 0; count < 4; count++) granted.push(await next(at.ipam, id));
  assert.deepEqual(granted, ['10.77.0.66/24', '10.77.0.64/24', '10.77.0.65/24', '10.77.0.67/24']);
  await assert.rejects(next(at.ipam, id), {
    message: /^IP range 10.77.0.64\/30 of pool .* h6, h7, …$/,
    hint: /larger --ip-range$/,
  });
});

test('a subnet of one host needs no other hosts, neither for an address nor for its error', async () => {
  const away = (): Promise<never> => Promise.reject(new Error('not reachable'));
  await using at = await setUp({ slices: { ...NO_SLICES, extendTo: away, otherOwners: async () => ['h'] } });
  const { id } = await pool(at.ipam, '10.77.0.0/30', '10.77.0.0/30');
  for (const address of ['10.77.0.1', '10.77.0.2']) await exact(at.ipam, id, address);
  await assert.rejects(next(at.ipam, id), {
    message: 'pool 10.77.0.0/30 is full: all of its 2 addresses are in use',
    hint: 'remove containers that have stopped, or use a second network with a larger --subnet',
  });
});

test('a further slice that arrives in time is preferred to the address of a stopped container', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  const slices = [parseCidr('10.77.0.32/32')];
  const extend = async (): Promise<boolean> => slices.push(parseCidr('10.77.0.64/32')) > 0;
  at.ipam.slices = { ...NO_SLICES, of: () => slices, extend };
  await next(at.ipam, id);
  at.ipam.assign('10.77.0.32', { id: 'a', name: 'stopped' });
  await at.ipam.releaseAddress(id, '10.77.0.32');
  assert.equal(await next(at.ipam, id), '10.77.0.64/24');
});

test("no slice is unused while Docker's state is unknown, and one owner or one configured address is enough", async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  const isUnused = async (): Promise<boolean> =>
    (await at.ipam.unusedCheck('10.77.0.0/24'))(parseCidr('10.77.0.32/27'));
  for (const address of ['10.77.0.40', '10.77.0.41']) {
    await exact(at.ipam, id, address);
    at.ipam.assign(address, { id: address, name: 'job' });
    await at.ipam.releaseAddress(id, address);
  }
  assert.equal(await isUnused(), false);
  at.ipam.claims = async () => ({ existing: new Set(['10.77.0.41']), configured: new Set() });
  assert.equal(await isUnused(), false);
  at.ipam.claims = async () => ({ existing: new Set(), configured: new Set(['10.77.0.2', '10.77.0.50']) });
  assert.equal(await isUnused(), false);
});
