import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCidr } from '../base/core/index.ts';
import { numberRange } from './address-number.ts';
import { pool, refused, setUp } from './ipam.test-support.ts';
import { meshSubnet, type SubnetWish } from './mesh-subnet.ts';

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

test("a network that is or may be a mesh network gets a subnet of the mesh's range, in a size that suits it", () => {
  const cases: [string, Omit<SubnetWish, 'family'>, string?][] = [
    ['10.221.0.0/16', {}],
    ['10.221.0.0/16', { use: 'mesh' }, '10.221.0.0/22'],
    ['10.221.0.0/16', { use: 'unknown' }, '10.221.0.0/24'],
    ['10.221.0.0/16', { use: 'mesh', length: 26 }, '10.221.0.0/26'],
    ['10.221.0.0/16', { use: 'unknown', length: 26 }, '10.221.0.0/26'],
    ['10.221.0.0/16', { use: 'unknown', length: 15 }],
    ['10.221.0.0/24', { use: 'mesh' }, '10.221.0.0/26'],
    ['fd00:221::/48', { use: 'mesh' }, 'fd00:221::/64'],
  ];
  for (const [range, wish, expected] of cases) {
    const { family } = parseCidr(range);
    const own = family === 6 ? ['10.9.0.0/16', range] : [range];
    assert.equal(meshSubnet({ own, foreign: [] }, { family, ...wish }, [])?.text, expected);
  }
  const mesh = { own: ['10.221.0.0/16'], foreign: [] };
  assert.equal(meshSubnet(mesh, { family: 6, use: 'mesh' }, []), undefined);
  const most = ['10.221.0.0/17', '10.221.128.0/18'].map(parseCidr).map(numberRange);
  assert.equal(
    meshSubnet(mesh, { family: 4, use: 'unknown' }, most),
    undefined,
    'the rest is for mesh networks',
  );
  assert.throws(() => meshSubnet(mesh, { family: 4, use: 'mesh', length: 16 }, most), /of size \/16$/);
});

test("the use of a pool is looked up only in a mesh, for a local pool whose subnet is weir's choice", async () => {
  const mesh = { own: [] as string[], foreign: [] };
  let lookups = 0;
  await using at = await setUp({ mesh, useOfPool: () => (lookups++, 'mesh'), dockerVersion: async () => 29 });
  await pool(at.ipam);
  mesh.own.push('10.221.0.0/16');
  await pool(at.ipam, '10.77.0.0/24');
  assert.deepEqual([(await pool(at.ipam, '', '', 'global')).cidr, lookups], ['10.210.2.0/24', 0]);
  assert.equal((await pool(at.ipam)).cidr, '10.221.0.0/22');
  assert.equal((await pool(at.ipam, '0.0.0.0/26')).cidr, '10.221.4.0/26');
});

test('a subnet in the range of another cluster is refused, for a disconnected one with the time to wait', async () => {
  const foreign = [
    { cluster: 'us', cidr: '10.222.0.0/16' },
    { cluster: 'eu', cidr: '10.223.0.0/16', closedUntil: 0 },
  ];
  await using at = await setUp({ mesh: { own: [], foreign } });
  const code = 'POOL_OVERLAP';
  await assert.rejects(pool(at.ipam, '10.222.1.0/24'), {
    code,
    message: /of cluster us$/,
    hint: /--subnet$/,
  });
  await assert.rejects(pool(at.ipam, '10.223.1.0/24'), {
    code,
    message: /of the disconnected cluster eu$/,
    hint: /wait until 1970-/,
  });
  await pool(at.ipam, '10.224.1.0/24');
});
