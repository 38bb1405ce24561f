import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NetworkSpecs } from './network-specs.ts';
import { type OwnHost, ownHost, specOf } from './own-networks.test-support.ts';
import { ExpectedNetworks, RuntimeNetworks } from './runtime-networks.ts';

interface Docker {
  isThere: boolean;
  removed: string[];
  change?: Partial<NetworkSpecs>;
  expected?: ExpectedNetworks;
}

const MESH = { options: { 'weir.span': 'mesh' } };
const WIDE = { options: { 'weir.span': 'cluster' }, subnets: ['10.7.0.0/24'] };
const STOPPED_CLOCK = { now: () => 0 };

function runtimeNetworks({ networks, own }: OwnHost, state: Docker): RuntimeNetworks {
  const docker: NetworkSpecs = {
    read: async (id) => specOf(`docker-${id}`),
    create: async () => 'of-docker',
    overlapping: async () => ['bridge'],
    remove: async (id) => void state.removed.push(id),
    ...state.change,
  };
  const isThere = (): boolean => state.isThere;
  const { expected = new ExpectedNetworks(STOPPED_CLOCK, () => false) } = state;
  return new RuntimeNetworks({
    networks,
    own,
    docker,
    expected,
    hasDocker: isThere,
    isDockerRunning: isThere,
  });
}

test('a host without Docker creates, reads and removes networks itself', async () => {
  await using host = await ownHost();
  const specs = runtimeNetworks(host, { isThere: false, removed: [] });
  const id = await specs.create(specOf('wide'));
  assert.deepEqual((await specs.read(id)).IPAM, {
    Driver: 'weir',
    Config: [{ Subnet: '10.210.1.0/24', Gateway: '10.210.1.1' }],
  });
  assert.deepEqual(await specs.overlapping(['10.210.0.0/16']), ['wide']);
  assert.deepEqual(await specs.overlapping(['10.9.0.0/16', 'fd09::/64']), []);
  await specs.remove(id);
  assert.deepEqual(host.networks.list(), []);
});

test('Docker that arrives lacks the earlier networks, and gets the new ones', async () => {
  await using host = await ownHost();
  const docker: Docker = { isThere: false, removed: [] };
  const specs = runtimeNetworks(host, docker);
  const id = await specs.create(specOf('wide'));
  assert.equal(specs.isMissingInDocker(id), false);
  docker.isThere = true;
  assert.equal(specs.isMissingInDocker(id), true);
  assert.equal(await specs.create(specOf('next')), 'of-docker');
  assert.deepEqual(await specs.overlapping(['10.210.0.0/16']), ['wide', 'bridge']);
  await specs.remove(id);
  assert.deepEqual([host.networks.list(), docker.removed], [[], []]);
});

test("Docker's network is removed through Docker, unless another runtime uses it", async () => {
  await using host = await ownHost();
  const docker: Docker = { isThere: true, removed: [] };
  const specs = runtimeNetworks(host, docker);
  await host.network('free');
  await host.network('used', {}, { pool: '10.9.0.0/24' });
  await host.attach('used', '10.9.0.2', 'cni');
  await specs.remove('free');
  await assert.rejects(specs.remove('used'), { code: 'NETWORK_IN_USE' });
  assert.deepEqual(docker.removed, ['free']);
});

test('a network that Docker has left is read without Docker', async () => {
  await using host = await ownHost();
  const specs = runtimeNetworks(host, { isThere: true, removed: [] });
  await host.network('n', { isSpanned: true });
  await host.endpoints.setNetworkName('n', 'wide');
  await host.networks.takeOver('n', true);
  const { Name, Options } = await specs.read('n');
  assert.deepEqual([Name, Options], ['wide', { 'weir.span': 'cluster' }]);
});

test("Docker's networks are read there, and are neither missing in Docker nor listed twice", async () => {
  await using host = await ownHost();
  const specs = runtimeNetworks(host, { isThere: true, removed: [] });
  await host.network('n');
  await host.networks.setName('n', 'shop');
  assert.deepEqual([(await specs.read('n')).Name, (await specs.read('x')).Name], ['docker-n', 'docker-x']);
  assert.equal(specs.isMissingInDocker('n'), false);
  assert.deepEqual(await specs.overlapping(['10.210.0.0/16']), ['bridge']);
  await host.networks.takeOver('n', true);
  assert.deepEqual([specs.isMissingInDocker('n'), (await specs.read('n')).Options], [false, {}]);
});

test('a network overlaps if any of its subnets overlaps any of the given ones', async () => {
  await using host = await ownHost();
  const specs = runtimeNetworks(host, { isThere: false, removed: [] });
  await specs.create(specOf('dual', { subnets: ['10.7.0.0/24', 'fd07::/64'] }));
  assert.deepEqual(await specs.overlapping(['10.9.0.0/16', 'fd07::/48']), ['dual']);
});

test('a removal also ends a lasting network, which would otherwise stay without Docker', async () => {
  await using host = await ownHost();
  const change = { remove: (id: string) => host.networks.takeOver(id, false) };
  const specs = runtimeNetworks(host, { isThere: true, removed: [], change });
  await host.network('n');
  await host.attach('n', '10.210.0.2');
  await specs.remove('n');
  assert.equal(host.networks.list().length, 1, 'Docker decides about its own containers');
  await host.endpoints.remove('10.210.0.2');
  host.networks.lasting.push(() => specOf('wide'));
  await specs.remove('n');
  assert.deepEqual(host.networks.list(), []);
});

test('a network is expected while Docker creates it, unless it has all its subnets', async () => {
  await using host = await ownHost();
  const expected = new ExpectedNetworks(STOPPED_CLOCK, () => true);
  const change = { create: async () => String(expected.isMesh) };
  const specs = runtimeNetworks(host, { isThere: true, removed: [], change, expected });
  const subnets = ['10.7.0.0/24'];
  for (const [settings, isMesh] of [
    [MESH, true],
    [{}, false],
    [{ ...MESH, subnets }, undefined],
    [{ ...MESH, subnets, ipv6: true }, true],
    [{ ...MESH, subnets: [...subnets, 'fd07::/64'] }, undefined],
  ] satisfies [Parameters<typeof specOf>[1], unknown][]) {
    assert.equal(await specs.create(specOf('x', settings)), String(isMesh));
    assert.equal(expected.isMesh, undefined);
  }
});

test('a cluster-wide network on a single host is created in Docker, which may use its subnets only then', async () => {
  await using host = await ownHost();
  const expected = new ExpectedNetworks(STOPPED_CLOCK, () => false);
  const change = { create: async () => [...expected.beforeCluster].join() };
  const specs = runtimeNetworks(host, { isThere: true, removed: [], change, expected });
  assert.deepEqual(await specs.createBeforeCluster(specOf('wide', WIDE)), {
    id: '10.7.0.0/24',
    isRefused: false,
  });
  assert.deepEqual([expected.beforeCluster.size, host.networks.list()], [0, []]);
});

for (const [reason, docker] of [
  ['is away', { isThere: false }],
  ['refuses it', { isThere: true, change: { create: () => Promise.reject(new Error('refused')) } }],
] as const)
  test(`other runtimes get a cluster-wide network on a single host if Docker ${reason}`, async () => {
    await using host = await ownHost();
    const { id, isRefused } = await runtimeNetworks(host, { ...docker, removed: [] }).createBeforeCluster(
      specOf('wide', WIDE),
    );
    assert.deepEqual([host.networks.get(id).isSpanned, isRefused], [true, docker.isThere]);
    const again = runtimeNetworks(host, { isThere: true, removed: [] });
    await assert.rejects(again.createBeforeCluster(specOf('wide', WIDE)), { code: 'NETWORK_EXISTS' });
  });

test('a network waits until none of the other kind is expected, for three seconds at most', async () => {
  let time = 0;
  const expected = new ExpectedNetworks({ now: () => time }, () => true);
  await expected.add(true);
  await expected.add(true);
  const other = expected.add(false);
  expected.remove(false);
  expected.remove(true);
  time = 2_999;
  assert.equal(expected.isMesh, true);
  time = 3_000;
  await other;
  assert.equal(expected.isMesh, false);
});

test('no network is expected on a host without a mesh', async () => {
  const expected = new ExpectedNetworks(STOPPED_CLOCK, () => false);
  await expected.add(true);
  assert.equal(expected.isMesh, undefined);
});
