import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Call, Listeners, silentLog } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { AuditLog } from '../../base/feature/index.ts';
import type { MeshSettings } from '../../cluster/index.ts';
import { questionsTo } from '../../cluster/questions.test-support.ts';
import { DeclaredRules } from '../../policy/index.ts';
import { US } from './peer.test-support.ts';
import { auditPeers, checkHost, commandsOptions, meshRoutes, type MeshSources } from './routes.ts';
import { startSite } from './site.test-support.ts';

const EU = { name: 'eu', cidr: '10.221.0.0/16' };

function hostWith(change: object = {}): MeshSources {
  const sources = sketchOf<MeshSources>({
    config: { nodeAddress: '192.0.2.1' },
    datapath: { uplinks: { current: [] }, enforcement: { identities: { all: [] } } },
    policyLabels: {},
    networks: { list: () => [] },
    mesh: { started: async () => undefined },
    questions: questionsTo(),
    meshOverlap: () => undefined,
    log: silentLog,
  });
  return { ...sources, ...change };
}

test('a host refuses a range with one of its routes or with its address, and a mesh without WireGuard', async () => {
  assert.deepEqual(await checkHost(hostWith(), { self: EU, peer: US }), {});
  const routed = hostWith({ meshOverlap: (range: string) => (range === US.cidr ? 'a route' : undefined) });
  assert.deepEqual(await checkHost(routed, { self: EU }), {});
  assert.deepEqual(await checkHost(routed, { self: EU, peer: US }), {
    overlap: { cluster: 'us', range: US.cidr, used: 'a route' },
  });
  const inside = hostWith({ config: { nodeAddress: '10.221.0.9' } });
  assert.equal((await checkHost(inside, { self: EU })).overlap?.used, 'the address 10.221.0.9');
  const encryption = { check: () => Promise.reject(new Error('wg is not installed')) };
  assert.deepEqual(await checkHost(hostWith({ encryption }), { self: EU }), {
    noWireguard: 'wg is not installed',
  });
});

test("the mesh networks are those of this host and those that only the cluster's store has", async (context) => {
  const { store } = await startSite(context);
  await store.put('networks/a', { Name: 'shared', Options: { 'weir.span': 'mesh' } });
  await store.put('networks/b', { Name: 'wide', Options: { 'weir.span': 'cluster' } });
  const networks = { list: () => [{ name: 'own', isMesh: true }, { name: 'plain' }] };
  const options = await commandsOptions(hostWith({ cluster: { store }, networks }));
  assert.deepEqual(await options.meshNetworks(), ['shared', 'own']);
});

test('the commands of the mesh are audited without their token, and its status has its name from then on', async (context) => {
  const { store, settings } = await startSite(context);
  const mesh = {
    started: async () => undefined,
    current: { addresses: () => ['192.0.2.1'], states: () => [] },
  };
  const routes = meshRoutes(hostWith({ cluster: { store, node: 'one' }, meshSettings: settings, mesh }));
  const audited: object[] = [];
  const call = { audit: (change: object) => void audited.push(change), query: {} };
  const self = async (): Promise<unknown> => (await routes.getMesh!(sketchOf<Call<'getMesh'>>({}))).self;
  assert.equal(await self(), undefined);
  await routes.initMesh!(sketchOf<Call<'initMesh'>>({ ...call, body: () => EU }));
  await routes.createMeshToken!(sketchOf<Call<'createMeshToken'>>({ ...call, query: { rotate: true } }));
  assert.deepEqual(await self(), EU);
  assert.deepEqual(audited[0], { event: 'mesh.init', cluster: 'eu', cidr: EU.cidr, rotate: undefined });
  assert.match(
    JSON.stringify(audited[1]),
    /^{"event":"mesh.token","cluster":"eu",("cidr":"[\d./]+",)?"rotate":true}$/,
  );
});

test('a cluster that connects, connects anew or disconnects is audited, and a change of its addresses is not', () => {
  const events: string[] = [];
  const settings = { peers: new Map(), onChange: new Listeners() };
  const log = sketchOf<AuditLog>({ write: (_, { event }) => void events.push(event) });
  auditPeers(sketchOf<MeshSettings>(settings), log);
  for (const peer of [US, { ...US, addresses: ['192.0.2.9'] }, { ...US, secret: 'new' }, undefined]) {
    settings.peers = new Map(peer && [['us', peer]]);
    settings.onChange.emit();
  }
  assert.deepEqual(events, ['mesh.peer-added', 'mesh.peer-removed', 'mesh.peer-added', 'mesh.peer-removed']);
});

test('a host refuses a cluster with the name of a Compose project only if that has containers, and rules name it', async () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const [ofProject, naming] = ['container:com.docker.compose.project=us', 'container:weir.egress=db@us:5432'];
  const clashes = async (...labels: string[]): Promise<boolean> => {
    const all = labels.map((label) => ({ labels: [label, 'weir:network=app'] }));
    const host = hostWith({
      datapath: { uplinks: { current: [] }, enforcement: { identities: { all } } },
      policyLabels: { rulesOf: (each: string[]) => declared.of(each) },
    });
    return 'clash' in (await checkHost(host, { self: EU, peer: US }));
  };
  assert.deepEqual(
    [await clashes(ofProject), await clashes(naming), await clashes(ofProject, naming)],
    [false, false, true],
  );
});

test('a host without a cluster has a healthy mesh without members', async () => {
  const status = await meshRoutes(hostWith()).getMesh!(sketchOf<Call<'getMesh'>>({}));
  assert.deepEqual(status, { healthy: true, clusters: [], unchecked: [] });
});
