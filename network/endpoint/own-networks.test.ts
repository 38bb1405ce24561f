import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import type { PoolRequest } from '../../ipam/index.ts';
import { OwnNetworks } from './own-networks.ts';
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
  ['two gateways', 'x', { subnets: ['10.7.0.0/24'], gateways: ['10.7.0.1', '10.7.0.2'] }, 'SUBNET_INVALID'],
  [
    'a range outside its subnet',
    'x',
    { subnets: ['10.7.0.0/24'], ipRanges: ['10.8.0.0/25'] },
    'SUBNET_INVALID',
  ],
  ['an MTU too small for IPv6', 'x', { ipv6: true, options: { 'weir.mtu': '1000' } }, 'OPTION_INVALID'],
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

test('the settings of the command have IPv6 if it is asked for or has a subnet, and one subnet of a family', () => {
  const hasIpv6 = (settings: Parameters<typeof specOf>[1]): boolean => specOf('x', settings).EnableIPv6;
  assert.equal(hasIpv6({ subnets: ['10.7.0.0/24'] }), false);
  assert.equal(hasIpv6({ subnets: ['10.7.0.0/24', 'fd07::/64'] }), true);
  assert.equal(hasIpv6({ ipv6: true }), true);
  assert.throws(() => specOf('x', { subnets: ['fd07::/64', '10.7.0.0/24', '10.8.0.0/24'] }), {
    message: '--subnet 10.8.0.0/24 is the second one of its family',
  });
});

test('a check refuses what a creation would refuse, and creates nothing', async () => {
  await using host = await ownHost();
  const Config = [{ Subnet: '10.7.0.0/24' }, { Subnet: '10.8.0.0/24' }];
  await assert.rejects(host.own.check({ ...specOf('x'), IPAM: { Driver: 'weir', Config } }), {
    code: 'SUBNET_INVALID',
    hint: 'leave out 10.8.0.0/24',
  });
  await host.own.check(specOf('x', { options: { 'weir.mtu': '1000' } }));
  assert.deepEqual([host.networks.list(), host.ipam.pools()], [[], []]);
});

test("a network has no IPv4 subnet if Docker's option says so, unless it names one", async () => {
  await using host = await ownHost();
  const options = { 'com.docker.network.enable_ipv4': 'false' };
  const only6 = await host.own.create(specOf('a', { options, subnets: ['fd07::/64'] }));
  const only4 = await host.own.create(specOf('b', { options, subnets: ['10.7.0.0/24'] }));
  assert.deepEqual([only6.pools, only6.spec?.EnableIPv6], [['fd07::/64'], true]);
  assert.deepEqual([only4.pools, only4.spec?.EnableIPv6], [['10.7.0.0/24'], false]);
});

test('no container gets an auxiliary address of a network', async () => {
  await using host = await ownHost();
  const Config = [{ Subnet: '10.7.0.0/24', AuxiliaryAddresses: { printer: '10.7.0.2' } }];
  await host.own.create({ ...specOf('x'), IPAM: { Driver: 'weir', Config } });
  const poolId = host.ipam.pools()[0]?.id ?? '';
  assert.equal(await host.ipam.requestAddress({ poolId, address: '', isGateway: false }), '10.7.0.3/24');
});

test('listeners can refuse any network, or only those that span the cluster', async () => {
  await using host = await ownHost();
  const spanned = { options: { 'weir.span': 'cluster' } };
  host.networks.onSpanRequest.add(() => Promise.reject(new Error('another host has it')));
  await assert.rejects(host.own.createBeforeCluster(specOf('wide', spanned)), /another host has it/);
  await host.own.create(specOf('local'));
  host.networks.onRequest.add(({ pools }) => assert.fail(`refused ${pools.length}`));
  await assert.rejects(host.own.create(specOf('next')), /refused 1/);
  assert.deepEqual([host.networks.list().length, host.ipam.pools().length], [1, 1]);
});

test('only a mesh network asks for a pool of the mesh', async () => {
  await using host = await ownHost();
  const uses: PoolRequest['use'][] = [];
  const ipam: ConstructorParameters<typeof OwnNetworks>[0]['ipam'] = {
    pools: () => host.ipam.pools(),
    releasePool: (id) => host.ipam.releasePool(id),
    requestAddress: (request) => host.ipam.requestAddress(request),
    requestPool: ({ use, ...request }) => (uses.push(use), host.ipam.requestPool(request)),
  };
  const own = new OwnNetworks({ ...host, ipam, log: silentLog, isClustered: true });
  for (const span of ['mesh', 'cluster']) await own.create(specOf(span, { options: { 'weir.span': span } }));
  assert.deepEqual(uses, ['mesh', 'other']);
});

test('removing and collecting leave the other networks with their pools and containers', async () => {
  await using host = await ownHost();
  const [gone, used] = [await host.own.create(specOf('gone')), await host.own.create(specOf('used'))];
  const empty = await host.own.create(specOf('empty'));
  await host.attach(used.id, '10.210.2.2', 'cni');
  await host.own.remove(gone.id);
  await host.own.collect();
  assert.deepEqual(host.networks.list(), [used, empty]);
  assert.deepEqual(
    host.ipam.pools().map(({ subnet }) => subnet),
    [...used.pools, ...empty.pools],
  );
});

test('the refusal to remove a network names its first three containers', async () => {
  await using host = await ownHost();
  await host.network('n');
  host.runtime.addEndpoint('e', 'shop', 'web');
  await host.run('e', 'n', '10.210.0.2', '/ns/web');
  await host.endpoints.create({ networkId: 'n', endpointId: 'six', addresses: { ipv6: 'fd00::3' } });
  await host.attach('n', '10.210.0.4');
  const message = 'network shop has containers: web, fd00::3, 10.210.0.4';
  assert.throws(() => host.own.requireUnused('n'), { message });
  await host.attach('n', '10.210.0.5');
  assert.throws(() => host.own.requireUnused('n'), { message: `${message}, …` });
});

test('only the network with the released subnet stays, also if it has containers of Docker too', async () => {
  await using host = await ownHost();
  await host.network('other', {}, { pool: '10.9.0.0/24' });
  await host.network('n');
  await host.attach('n', '10.210.0.2');
  assert.equal(await host.own.keeps('10.210.0.0/24'), false);
  await host.attach('n', '10.210.0.3', 'cni');
  assert.deepEqual(
    [await host.own.keeps('10.8.0.0/24'), await host.own.keeps('10.210.0.0/24')],
    [false, true],
  );
});

test('a name stands for a network that Docker has left only until it has a successor', async () => {
  await using host = await ownHost();
  await host.network('old');
  await host.networks.setName('old', 'shop');
  await host.networks.takeOver('old', true);
  assert.equal(host.own.named('shop')?.id, 'old');
  await host.network('new', {}, { pool: '10.9.0.0/24' });
  await host.networks.setName('new', 'shop');
  assert.equal(host.own.named('shop')?.id, 'new');
});
