/** Subnets from dockerd's `default-address-pools`, and further ones on which a cluster has agreed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DUAL, pool, pool6, refused, setUp } from './ipam.test-support.ts';

const dockerPools = () => [{ cidr: '172.30.0.0/23', subnetLength: 24 }];

test("networks get the highest subnets of dockerd's pools until none is free, and IPv6 keeps the cluster CIDR", async () => {
  await using at = await setUp({ ...DUAL, dockerPools });
  const subnets = [await pool(at.ipam), await pool(at.ipam), await pool6(at.ipam)].map(({ cidr }) => cidr);
  assert.deepEqual(subnets.slice(0, 2), ['172.30.1.0/24', '172.30.0.0/24']);
  assert.match(subnets[2] ?? '', /^fd00:210:/);
  await assert.rejects(pool(at.ipam), refused('POOLS_EXHAUSTED', /default-address-pools/));
});

test('a network can get a further subnet only if its own is from an automatic range that has a free one', async () => {
  await using at = await setUp({ dockerPools });
  const followed = (): string[] =>
    ['172.30.1.0/24', '192.168.9.0/24', 'fd00::/64'].filter((each) => at.ipam.canFollow(each));
  await pool(at.ipam);
  assert.deepEqual(followed(), ['172.30.1.0/24']);
  await pool(at.ipam);
  assert.deepEqual(followed(), []);
});
