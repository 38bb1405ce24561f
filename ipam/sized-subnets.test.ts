import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DUAL, gateway, pool, pool6, refused, setUp } from './ipam.test-support.ts';

test('with Docker 29, a subnet without an address is any free one of that size', async () => {
  await using at = await setUp(DUAL);
  at.ipam.dockerVersion = () => Promise.resolve(29);
  const given = [];
  for (const subnet of ['0.0.0.0/26', '0.0.0.0/26', '0.0.0.0/20', '0.0.0.0/0', '::/80']) {
    const { id, cidr } = await (subnet.includes(':') ? pool6 : pool)(at.ipam, subnet);
    await gateway(at.ipam, id);
    given.push(cidr);
  }
  const expected = ['10.210.0.64/26', '10.210.0.128/26', '10.210.16.0/20', '10.210.1.0/24'];
  assert.deepEqual(given, [...expected, 'fd00:210:0:0:1::/80']);
});

test('refuses a size that is impossible, has an IP range, or comes from an older Docker', async () => {
  await using at = await setUp();
  at.ipam.dockerVersion = () => Promise.resolve(29);
  await assert.rejects(pool(at.ipam, '0.0.0.0/31'), refused('SUBNET_INVALID', /too small/));
  await assert.rejects(pool(at.ipam, '0.0.0.0/12'), refused('POOLS_EXHAUSTED', /of size \/12/));
  await assert.rejects(pool(at.ipam, '0.0.0.0/26', '0.0.0.0/28'), refused('RANGE_INVALID', /no subnet/));
  at.ipam.dockerVersion = () => Promise.resolve(28);
  await assert.rejects(pool(at.ipam, '0.0.0.0/26'), { code: 'SUBNET_INVALID', hint: /Docker 29/ });
  assert.deepEqual(at.ipam.list(), []);
});
