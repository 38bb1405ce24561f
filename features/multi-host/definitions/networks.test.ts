import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import type { DockerNetworkSpec, NetworkSpecs } from '../../../network/endpoint/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { MultiHostOptions } from '../options.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { ClusterNetworks } from './networks.ts';
import { removeStaleCopies } from './stale-copies.ts';

const SUBNET = '10.1.0.0/24';

function specOf(name: string): DockerNetworkSpec {
  return {
    ...{ Name: name, Driver: 'weir', EnableIPv6: false, Internal: false, Attachable: false },
    ...{ IPAM: { Driver: 'weir', Config: [{ Subnet: SUBNET }] }, Options: {}, Labels: {} },
  };
}

/** A host in a cluster that has the network "shop". */
async function open() {
  const host = { now: 0, attempts: 0, obstacles: [] as string[], released: [] as string[] };
  const use = { others: [] as string[], isHere: false };
  /** Its networks by ID. */
  const specs = new Map<string, DockerNetworkSpec>();
  const list = () =>
    [...specs].map(([id, { Name: name }]) => ({ id, name, pools: [SUBNET], isSpanned: true as const }));
  const find = (id: string) => list().find((network) => network.id === id);
  const create = async (spec: DockerNetworkSpec): Promise<string> => {
    const id = `id${++host.attempts}`;
    if (host.obstacles.length > 0) throw new Error('the subnet overlaps a route [POOL_OVERLAP]');
    specs.set(id, spec);
    return id;
  };
  const { networks, docker } = sketchOf<MultiHostOptions & { docker: { networkSpecs: NetworkSpecs } }>({
    networks: { list, find, get: (id) => find(id)!, ageMs: () => 0 },
    docker: {
      networkSpecs: {
        ...{ create, overlapping: async () => host.obstacles },
        read: async (id) => specs.get(id)!,
        remove: async (id) => void specs.delete(id),
      },
    },
  });
  const shared = memoryStore();
  await shared.put('networks/shop', specOf('shop'));
  const options = { shared, networks, docker: docker.networkSpecs, log: silentLog };
  const cluster = new ClusterNetworks({
    ...{ ...options, local: memoryStore(), clock: { now: () => host.now } },
    ...{ usersOf: async () => use.others, isUsedHere: () => use.isHere },
    ...{ confirm: async () => true, claim: async () => [] },
    release: async (subnet) => void host.released.push(subnet),
    onRemoved: async () => {},
    creations: { isCreating: false, requests: 0 },
    subnets: {
      ...{ record: (origin, spec) => ({ ...spec, origin }), adopt: async () => false },
      ...{ compare: async () => [], canGrow: () => false, canAdopt: () => false },
    },
  });
  await cluster.open(() => {});
  return { host, use, specs, cluster, options };
}

test('retries a network whose subnet is in use with growing delays, and names the other network', async () => {
  const { host, specs, cluster } = await open();
  host.obstacles = ['legacy'];
  for (; host.now < 300_000; host.now += 1000) await cluster.compare();
  assert.ok(host.attempts < 12, `${host.attempts} attempts`);
  assert.match(cluster.problems.join(), /network shop of the cluster: .* network legacy of this host/);
  host.obstacles = [];
  host.now += 60_000;
  await cluster.compare();
  assert.deepEqual([specs.size, cluster.problems], [1, []]);
});

test('a host that joins removes its copies of networks that the cluster does not have', async () => {
  const { specs, options } = await open();
  for (const name of ['shop', 'removed'])
    specs.set(name, { ...specOf(name), Labels: { 'weir.copy': 'true' } });
  specs.set('own', specOf('own'));
  await removeStaleCopies(options);
  assert.deepEqual([...specs.keys()], ['shop', 'own']);
});

test('keeps the slices of a network that was removed and created again with the same subnet', async () => {
  const { host, specs, cluster } = await open();
  await cluster.compare();
  specs.clear();
  specs.set('again', specOf('shop'));
  await cluster.compare();
  assert.deepEqual(host.released, []);
  specs.clear();
  await cluster.compare();
  assert.deepEqual(host.released, [SUBNET]);
});

test('refuses other options for a removed network that other hosts use, until it is back', async () => {
  const { host, use, specs, cluster } = await open();
  const same = { pools: [SUBNET], internal: false, options: {} };
  const changed = { ...same, options: { 'weir.isolation': 'none' } };
  await cluster.compare();
  use.others = ['host2'];
  specs.clear();
  for (const request of [changed, { ...same, internal: true }, { ...same, pools: ['10.2.0.0/24'] }])
    await assert.rejects(cluster.check(request), /network shop .* cannot be changed: .* on host2/);
  await cluster.check(same);
  await cluster.compare();
  await assert.rejects(cluster.check(changed), { code: 'NETWORK_IN_USE' });
  host.now += 500;
  await cluster.check(changed);
  assert.equal(specs.size, 1);
});

test('publishes a network again that another host has removed, if this one has stopped containers on it', async () => {
  const { use, specs, cluster, options } = await open();
  await cluster.compare();
  use.isHere = true;
  await options.shared.delete('networks/shop');
  await cluster.open(() => {}); // the store of this test reports no changes
  await cluster.compare();
  assert.deepEqual([specs.size, (await options.shared.list('networks/')).length], [1, 1]);
});

test('names the network to remove if this host has two of one name, and containers on its copy', async () => {
  const { use, specs, cluster } = await open();
  use.isHere = true;
  await cluster.compare();
  specs.set('second', specOf('shop'));
  await cluster.compare();
  assert.match(cluster.problems.join(), /docker network rm second`/);
});
