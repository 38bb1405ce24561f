import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pool, refused, setUp } from './ipam.test-support.ts';

test('the default pools leave out the own range and that of a peer', async () => {
  const mesh = { own: ['10.210.0.0/20'], foreign: [{ cluster: 'us', cidr: '10.210.16.0/20' }] };
  await using at = await setUp({ mesh });
  assert.equal((await pool(at.ipam)).cidr, '10.210.32.0/24');
});

test('a /16 has 176 mesh networks, and then refuses only them', async () => {
  await using at = await setUp({ mesh: { own: ['10.221.0.0/16'], foreign: [] }, useOfPool: () => 'unknown' });
  const request = { addressSpace: 'local', subnet: '', range: '', ipv6: false, use: 'mesh' } as const;
  for (let count = 0; count < 176; count++) await at.ipam.requestPool(request);
  await assert.rejects(at.ipam.requestPool(request), refused('POOLS_EXHAUSTED', /mesh range/));
  assert.match((await pool(at.ipam)).cidr, /^10\.210\./);
});
