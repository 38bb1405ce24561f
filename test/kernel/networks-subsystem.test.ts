/** The subsystem of networks, which reads the routes of its host, in an empty namespace. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Listeners, parseCidr } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import type { NetworkOptions } from '../../network/endpoint/index.ts';
import { networksSubsystem } from '../../network/feature.ts';
import { openSubsystem } from '../../network/subsystems/node.test-support.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';

await enterEmptyNamespace();

const config = { clusterCidr: '10.210.0.0/16', clusterCidr6: 'fd00:210::/48', nodePrefixLength: 24 };

async function open(t: TestContext, inputs: object = {}) {
  const subsystem = await openSubsystem(networksSubsystem, { config, store: memoryStore(), ...inputs });
  t.after(() => subsystem.close?.());
  const create = (subnet: string, options: Partial<NetworkOptions> = {}): Promise<unknown> =>
    subsystem.networks.create({
      ...{ id: subnet, internal: false, pools: [subnet], gateways: {} },
      options: { isolation: 'network', ports: 'publish', ...options },
    });
  return { ...subsystem, create };
}

test('the networks of an earlier process are known from the start', async (t) => {
  const store = memoryStore();
  await (await open(t, { store })).create('10.9.0.0/24');
  assert.deepEqual((await open(t, { store })).networks.get('10.9.0.0/24').pools, ['10.9.0.0/24']);
});

test("a new network is checked against the range of the mesh, unless it is a copy of another host's", async (t) => {
  const meshSettings = {
    self: { name: 'eu', cidr: '10.64.0.0/16' },
    peers: new Map(),
    onChange: new Listeners(),
  };
  const { networks } = await open(t, { meshSettings });
  const request = (subnet: string, span: string): unknown =>
    networks.onRequest.emit({ pools: [subnet], internal: false, options: { 'weir.span': span } });
  request('10.64.1.0/24', 'mesh');
  assert.throws(() => request('10.9.0.0/24', 'mesh'), { code: 'MESH_SUBNET' });
  assert.throws(() => request('10.64.1.0/24', 'cluster'), { code: 'POOL_OVERLAP' });
  networks.onCopyCheck.add(() => true);
  request('10.9.0.0/24', 'mesh');
});

test("containers get addresses of this host's slice only on networks that span hosts without a swarm", async (t) => {
  const slices = { of: (subnet: string) => [parseCidr(subnet.replace('.0/24', '.128/26'))] };
  const store = await temporaryStore();
  const { ipam, create } = await open(t, { store, cluster: { slices, nodes: { others: () => [] } } });
  const kinds: Partial<NetworkOptions>[] = [{ isSpanned: true }, {}, { isSpanned: true, isOfSwarm: true }];
  const isInSlice: boolean[] = [];
  for (const [at, options] of kinds.entries()) {
    const subnet = `10.9.${at}.0/24`;
    const { id: poolId } = await ipam.requestPool({ addressSpace: 'local', subnet, range: '', ipv6: false });
    await create(subnet, options);
    const address = await ipam.requestAddress({ poolId, address: '', isGateway: false });
    isInSlice.push(Number.parseInt(address.split('.')[3] ?? '', 10) >= 128);
  }
  assert.deepEqual(isInSlice, [true, false, false]);
});
