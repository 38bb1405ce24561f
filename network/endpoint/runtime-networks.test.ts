import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NetworkSpecs } from './network-specs.ts';
import { type OwnHost, ownHost, specOf } from './own-networks.test-support.ts';
import { RuntimeNetworks } from './runtime-networks.ts';

interface Docker {
  isThere: boolean;
  removed: string[];
}

function runtimeNetworks({ networks, own }: OwnHost, state: Docker): RuntimeNetworks {
  const docker: NetworkSpecs = {
    read: async (id) => specOf(`docker-${id}`),
    create: async () => 'of-docker',
    overlapping: async () => ['bridge'],
    remove: async (id) => void state.removed.push(id),
  };
  const isThere = (): boolean => state.isThere;
  return new RuntimeNetworks({ networks, own, docker, hasDocker: isThere, isDockerRunning: isThere });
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
