/** Subnets from dockerd's `default-address-pools`, and further ones on which a cluster has agreed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { IpamOptions } from './contract.ts';
import { DUAL, exact, pool, pool6, refused, setUp } from './ipam.test-support.ts';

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

test("the cluster's further subnets are added to the local pool once each, and not from another cluster's range", async () => {
  const mesh = { own: [], foreign: [{ cluster: 'us', cidr: '10.64.0.0/16' }] };
  await using at = await setUp({ mesh });
  await pool(at.ipam, '10.77.0.0/24');
  await pool(at.ipam, '10.88.0.0/24', '', 'global');
  for (const subnet of ['10.77.1.0/24', '10.77.2.0/24', '10.77.1.0/24'])
    await at.ipam.addSubnet('10.77.0.0/24', subnet);
  await assert.rejects(at.ipam.addSubnet('10.77.0.0/24', '10.64.1.0/24'), refused('POOL_OVERLAP', /\bus\b/));
  for (const first of ['10.88.0.0/24', '10.99.0.0/24'])
    await assert.rejects(at.ipam.addSubnet(first, '10.77.3.0/24'), { code: 'POOL_UNKNOWN' });
  assert.deepEqual(
    at.ipam.list().flatMap(({ subnet, cidr }) => (subnet === '10.77.0.0/24' ? cidr : [])),
    ['10.77.0.0/24', '10.77.1.0/24', '10.77.2.0/24'],
  );
});

test('a further subnet is used only if the cluster has granted a claim for it', async () => {
  let isGranted = true;
  const claim: Required<IpamOptions>['subnetClaims']['withSubnet'] = (candidates, use) => {
    const [first] = candidates(['10.210.1.0/24']);
    return use(isGranted ? first : undefined);
  };
  await using at = await setUp({ subnetClaims: { forNetwork: claim, withSubnet: claim } });
  const used: string[] = [];
  const request = (): Promise<boolean> => at.ipam.withFreeSubnet(async (subnet) => void used.push(subnet));
  assert.equal(await request(), true);
  isGranted = false;
  assert.deepEqual([await request(), used], [false, ['10.210.2.0/24']]);
});

test('in a cluster, a request for a size gets a claimed subnet of it, and one for the size 0 a usual one', async () => {
  const claim: Required<IpamOptions>['subnetClaims']['forNetwork'] = (candidates, use) => {
    const [first] = candidates(['10.210.0.0/17']);
    return use(first);
  };
  const subnetClaims = { forNetwork: claim, withSubnet: claim };
  await using at = await setUp({ subnetClaims, dockerVersion: async () => 29 });
  assert.equal((await pool(at.ipam, '0.0.0.0/0')).cidr, '10.210.128.0/24');
  assert.match((await pool(at.ipam, '0.0.0.0/26')).cidr, /^10\.210\.\d{3}\.\d+\/26$/);
});

test('a further subnet is stored, and its addresses have its own prefix length', async () => {
  await using at = await setUp();
  const { id } = await pool(at.ipam, '10.77.0.0/24');
  await at.ipam.addSubnet('10.77.0.0/24', '10.77.1.0/27');
  await at.restart();
  assert.equal(await exact(at.ipam, id, '10.77.1.5'), '10.77.1.5/27');
});

test('in a cluster, only the subnet of a local pool that weir chooses is claimed', async () => {
  const claim = (): never => assert.fail('claims a subnet');
  await using at = await setUp({ subnetClaims: { forNetwork: claim, withSubnet: claim } });
  await pool(at.ipam, '10.77.0.0/24');
  await pool(at.ipam, '', '', 'global');
  await assert.rejects(pool(at.ipam), /claims a subnet/);
});

test('a host without IPv6 refuses a subnet of that family, also one that the user names', async () => {
  await using at = await setUp();
  await assert.rejects(pool6(at.ipam, 'fd00:77::/64'), { code: 'IPV6_UNAVAILABLE' });
  await assert.rejects(pool(at.ipam, 'fd00:77::/64', '', 'global'), { code: 'IPV6_UNAVAILABLE' });
});

test("a local pool cannot be a part of a swarm manager's subnet", async () => {
  await using at = await setUp();
  await pool(at.ipam, '10.77.0.0/16', '', 'global');
  await assert.rejects(pool(at.ipam, '10.77.1.0/24'), { code: 'POOL_OVERLAP' });
});
