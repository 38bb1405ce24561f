import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import timers from 'node:timers/promises';
import { cidrsOverlap, parseCidr, prefixAround } from '../../../base/core/index.ts';
import { longTest } from '../../../base/core/long.test-support.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { hasClusterNetworks } from './definitions.ts';
import { openHost, openHosts, specOf } from './hosts.test-support.ts';
import type { SharedNetwork } from './network-record.ts';

const FIRST = '10.210.1.0/24';

async function recordOf(shared: Store, name = 'shop'): Promise<SharedNetwork> {
  return (await shared.get(`networks/${name}`))!.value as SharedNetwork;
}

/** Returns a store with the network "shop" as version 0.4.0 writes it. Other hosts have all its address blocks. */
async function fullNetwork(subnet = FIRST, more: Partial<SharedNetwork> = {}): Promise<Store> {
  const shared = memoryStore();
  await shared.put('networks/shop', { ...specOf('shop', subnet), origin: 'old', ...more });
  for (let last = 0; last < 256; last += 32)
    await shared.put(`claims/${subnet} ${subnet.replace('0/24', `${last}/27`)}`, { id: 'old', name: 'old' });
  return shared;
}

/** Makes every `setTimeout` of node:timers/promises end at once, so that the shared store is slower than any limit. */
function skipWaits(context: TestContext): void {
  const { mock } = context.mock.method(timers, 'setTimeout', async () => {});
  syncBuiltinESMExports();
  context.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
}

test('hosts that create two networks at once, in any order, give each name one subnet of its own', async () => {
  const shared = memoryStore();
  const hosts = await openHosts(6, shared);
  const up = hosts.map(async ({ docker }, index) => {
    for (const name of index % 2 ? ['front', 'back'] : ['back', 'front']) await docker.create(specOf(name));
  });
  await Promise.all(up);
  assert.equal(new Set(hosts.flatMap(({ ipam }) => ipam.list().map(({ cidr }) => cidr))).size, 12);
  // The containers request their addresses before the hosts have compared their networks.
  const started = ['front', 'back'].map((name) => Promise.all(hosts.map((host) => host.run(name))));
  for (const host of hosts) await host.compare();
  for (const [index, name] of ['front', 'back'].entries()) {
    const addresses = (await started[index]!).map((address) => address.replace('/24', ''));
    const [{ Subnet }] = (await recordOf(shared, name)).IPAM.Config as [{ Subnet: string }];
    assert.deepEqual([...new Set(addresses.map((address) => prefixAround(address, 24).text))], [Subnet]);
    assert.equal(new Set(addresses).size, hosts.length);
  }
  for (const { cluster, docker } of hosts) assert.deepEqual([cluster.problems, docker.specs.size], [[], 2]);
});

test("a network that has adopted the cluster's subnet spares its gateway, and is published with that subnet", async () => {
  const shared = memoryStore();
  const host = await openHost('a', shared);
  await host.docker.create(specOf('shop'));
  await shared.put('networks/shop', specOf('shop', '10.210.9.0/24'));
  await host.compare();
  assert.equal(await host.run('shop'), '10.210.9.2/24');
  Object.assign(host.state, { isUsed: true, now: 60_000 });
  await host.compare();
  await shared.delete('networks/shop');
  await host.compare();
  const { IPAM, further } = await recordOf(shared);
  assert.deepEqual([IPAM.Config, further], [[{ Subnet: '10.210.9.0/24' }], undefined]);
});

test("a network that has adopted the cluster's subnet is replaced if it stays empty", async () => {
  const shared = memoryStore();
  const host = await openHost('a', shared);
  await host.docker.create(specOf('shop'));
  await shared.put('networks/shop', specOf('shop', '10.210.9.0/24'));
  await host.compare();
  host.state.now = 29_000;
  await host.compare();
  assert.ok(host.cluster.isWaiting, 'a slow Compose may still use it');
  host.state.now = 30_000;
  await host.compare();
  assert.deepEqual(host.named('shop')[0]?.IPAM.Config, [{ Subnet: '10.210.9.0/24' }]);
});

test('a network gets a subnet while the shared store is away', async () => {
  const host = await openHost(
    'a',
    memoryStore(new Map(), () => true),
  );
  await host.docker.create(specOf('shop'));
  assert.deepEqual(host.networks.list()[0]?.pools, [FIRST]);
});

test('subnets of different sizes that hosts choose at once do not overlap', async () => {
  const hosts = await openHosts(2, memoryStore());
  const request = { addressSpace: 'local', range: '', ipv6: false, runtime: 'podman' };
  // The host's own address is in the first /26, so both hosts prefer a subnet at 10.210.0.128.
  await hosts[1]!.ipam.requestPool({ ...request, subnet: '10.210.0.64/26' });
  const pools = hosts.map(({ ipam }, index) =>
    ipam.requestPool({ ...request, subnet: `0.0.0.0/${25 + index}` }),
  );
  const [one, other] = (await Promise.all(pools)).map(({ cidr }) => parseCidr(cidr));
  assert.ok(!cidrsOverlap(one!, other!));
});

test('the claim of a removed network serves the next one, and is released otherwise', async () => {
  const shared = memoryStore();
  const { docker, subnetClaims, networks } = await openHost('a', shared);
  await docker.remove(await docker.create(specOf('one')));
  await docker.create(specOf('two'));
  assert.deepEqual(networks.list()[0]?.pools, [FIRST]);
  await subnetClaims.releaseUnused(() => true);
  assert.equal((await shared.list('claims/')).length, 1);
  await subnetClaims.releaseUnused(() => false);
  assert.deepEqual(await shared.list('claims/'), []);
});

test('hosts that find a network of 0.4.0 full at once add one subnet, which all others get', async () => {
  const shared = await fullNetwork();
  const [idle, ...hosts] = await openHosts(5, shared);
  for (const host of hosts) await host.compare();
  const addresses = await Promise.all(hosts.map((host) => host.run('shop')));
  const { further = [] } = await recordOf(shared);
  assert.deepEqual([further.length, new Set(addresses).size], [1, 4]);
  await idle!.compare();
  assert.deepEqual(idle!.networks.list()[0]?.pools, [FIRST, ...further]);
  assert.ok(!('further' in idle!.named('shop')[0]!));
});

test('a full network grows however long the claim of its further subnet takes', async (context) => {
  const host = await openHost('a', await fullNetwork());
  await host.compare();
  skipWaits(context);
  assert.equal(await host.run('shop'), '10.210.2.2/24');
});

test('a network is not called full if the shared store fails during its growth', async (context) => {
  const shared = await fullNetwork();
  const host = await openHost('a', shared);
  await host.compare();
  context.mock.method(shared, 'create', () => Promise.reject(new Error('not reachable')));
  await assert.rejects(host.run('shop'), /not reachable/);
});

test("a full network grows before this host has compared it with the cluster's", async (context) => {
  const host = await openHost('a', await fullNetwork());
  await host.docker.create(specOf('shop', FIRST));
  context.mock.method(host.cluster, 'settled', async () => {}); // as after its timeout
  assert.equal(await host.run('shop'), '10.210.2.2/24');
});

test('a host writes the further subnets again that the record has lost', async () => {
  const shared = await fullNetwork();
  const host = await openHost('a', shared);
  await host.compare();
  await host.run('shop');
  const { further, ...old } = await recordOf(shared);
  await shared.put('networks/shop', old);
  await host.compare();
  assert.deepEqual((await recordOf(shared)).further, further);
  for (const { key } of await shared.list('')) await shared.delete(key);
  await host.compare();
  assert.deepEqual((await recordOf(shared)).further, further, 'also in the store of a recovered cluster');
});

test('a network whose subnet the user has chosen does not grow, and the advice stops no container', async () => {
  for (const shared of [await fullNetwork('10.77.0.0/24'), await fullNetwork(FIRST, { isFixed: true })]) {
    const host = await openHost('a', shared);
    await host.compare();
    await assert.rejects(host.run('shop'), { code: 'POOL_EXHAUSTED', hint: /have stopped.*second network/ });
  }
  const shared = memoryStore();
  const host = await openHost('a', shared);
  await host.docker.create(specOf('shop', FIRST));
  await host.compare();
  assert.equal((await recordOf(shared)).isFixed, true);
});

test('reports a further subnet that overlaps a network here, and a host that lacks one', async () => {
  const host = await openHost('a', await fullNetwork(FIRST, { further: ['10.210.2.0/24'] }));
  await host.ipam.requestPool({ addressSpace: 'local', subnet: '10.210.2.0/25', range: '', ipv6: false });
  host.state.others = [
    { name: 'old', subnets: [FIRST], isLocal: false, address: '', version: '0.4.0', canStore: false },
  ];
  await host.compare();
  assert.match(
    host.cluster.problems.join(),
    /cannot have its further subnet.*old lacks its subnet 10.210.2.0/,
  );
  assert.equal(await host.run('shop'), '10.210.3.2/24');
});

test('copies no network while a client creates networks, and has the networks only afterwards', async () => {
  const host = await openHost('a', await fullNetwork());
  await host.docker.create(specOf('other'));
  await host.compare();
  assert.deepEqual([host.named('shop').length, hasClusterNetworks(host.networks)], [0, false]);
  host.state.now = 1_500;
  await host.compare();
  assert.deepEqual([host.named('shop').length, hasClusterNetworks(host.networks)], [1, true]);
});

test("removes its copy if a client's network of that name appears after it", async () => {
  const host = await openHost('a', await fullNetwork());
  await host.compare();
  await host.docker.create(specOf('shop'));
  await host.compare();
  assert.deepEqual([host.named('shop').map(({ Labels }) => Labels), host.cluster.problems], [[{}], []]);
});

longTest('the default range serves 200 hosts with four cluster-wide networks', async () => {
  const shared = memoryStore();
  const names = ['a', 'b', 'c', 'd'];
  const hosts = await openHosts(200, shared);
  for (const name of names) await hosts[0]!.docker.create(specOf(name));
  const addresses = new Set<string>();
  for (const host of hosts) {
    await host.compare();
    for (const name of names) addresses.add(await host.run(name));
  }
  assert.equal(addresses.size, 800);
  assert.equal((await recordOf(shared, 'a')).further?.length, 24);
});
