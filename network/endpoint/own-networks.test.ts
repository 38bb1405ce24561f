import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ownHost, specOf } from './own-networks.test-support.ts';

test('a new network gets free subnets of both families, which its removal releases', async () => {
  await using host = await ownHost();
  const { id, runtime, pools, gateway4, gateway6 } = await host.own.create(specOf('shop', { ipv6: true }));
  assert.equal(runtime, 'weir');
  assert.deepEqual(pools, ['10.210.1.0/24', 'fd00:210:0:1::/64']);
  assert.deepEqual([gateway4, gateway6], ['10.210.1.1', 'fd00:210:0:1::1']);
  assert.equal(host.own.named('shop')?.id, id);
  await host.own.remove(id);
  await host.own.remove(id);
  assert.deepEqual([host.networks.list(), host.ipam.pools()], [[], []]);
});

test('a gateway and a range go to the subnet that contains them', async () => {
  await using host = await ownHost();
  const settings = {
    subnets: ['fd09::/64', '10.9.0.0/24'],
    gateways: ['10.9.0.9'],
    ipRanges: ['10.9.0.128/25'],
  };
  const { spec } = await host.own.create(specOf('shop', settings));
  assert.deepEqual(spec?.IPAM.Config, [
    { Subnet: '10.9.0.0/24', Gateway: '10.9.0.9', IPRange: '10.9.0.128/25' },
    { Subnet: 'fd09::/64', Gateway: 'fd09::1' },
  ]);
});

for (const [reason, name, settings, code] of [
  ['a name that is taken', 'shop', {}, 'NETWORK_EXISTS'],
  ['a name with a slash', '../x', {}, 'NETWORK_NAME'],
  ['an IPv6 subnet that is in use', 'x', { subnets: ['10.8.0.0/24', 'fd09::/48'] }, 'POOL_OVERLAP'],
  ['the subnet of another network', 'x', { subnets: ['10.9.0.0/24'] }, 'POOL_OVERLAP'],
  ['two IPv4 subnets', 'x', { subnets: ['10.7.0.0/24', '10.8.0.0/24'] }, 'SUBNET_INVALID'],
  ['a gateway without a subnet', 'x', { gateways: ['10.7.0.1'] }, 'SUBNET_INVALID'],
  ['an unknown option', 'x', { options: { 'weir.mut': '1400' } }, 'OPTION_UNKNOWN'],
  ['a span without a cluster', 'x', { options: { 'weir.span': 'cluster' } }, 'NO_CLUSTER'],
] satisfies [string, string, Parameters<typeof specOf>[1], string][])
  test(`a network with ${reason} is refused, and leaves no pool`, async () => {
    await using host = await ownHost();
    await host.own.create(specOf('shop', { subnets: ['10.9.0.0/24', 'fd09::/64'] }));
    await assert.rejects(async () => host.own.create(specOf(name, settings)), { code });
    assert.deepEqual([host.networks.list().length, host.ipam.pools().length], [1, 2]);
  });

test('only one of two concurrent creations of a name succeeds', async () => {
  await using host = await ownHost();
  const results = await Promise.allSettled([1, 2].map(() => host.own.create(specOf('shop'))));
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  );
});

test('a network with a container is not removed', async () => {
  await using host = await ownHost();
  const { id } = await host.own.create(specOf('shop'));
  await host.attach(id, '10.210.0.2', 'cni');
  await assert.rejects(host.own.remove(id), {
    code: 'NETWORK_IN_USE',
    message: /shop has containers: 10.210.0.2/,
  });
});

test('a network that Docker removes stays only for the containers of other runtimes', async () => {
  await using host = await ownHost();
  await host.network('n');
  assert.equal(await host.own.keeps('10.210.0.0/24'), false);
  await host.attach('n', '10.210.0.2', 'cni');
  assert.equal(await host.own.keeps('10.210.0.0/24'), true);
  await host.own.collect();
  assert.equal(host.networks.get('n').isLeft, true);
  await host.endpoints.remove('10.210.0.2');
  await host.own.collect();
  assert.deepEqual(host.networks.list(), []);
});

test("the pool of an interrupted creation is collected, but not Docker's", async () => {
  await using host = await ownHost();
  const request = { addressSpace: 'local', range: '', ipv6: false };
  await host.ipam.requestPool({ ...request, subnet: '10.8.0.0/24', runtime: 'weir' });
  await host.ipam.requestPool({ ...request, subnet: '10.9.0.0/24' });
  await host.own.collect();
  assert.deepEqual(
    host.ipam.pools().map(({ subnet }) => subnet),
    ['10.9.0.0/24'],
  );
});
