import assert from 'node:assert/strict';
import { type AddressInfo, Server } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners, silentLog, type TaskOptions } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { meshIdentity } from '../../base/identity/index.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { Link, MESH_KEYS, type MeshPeer } from '../../cluster/index.ts';
import type { SharedContainer } from '../multi-host/index.ts';
import { Catalog } from './catalog.ts';
import { Dialer } from './dialer.ts';
import { Importer } from './importer.ts';
import { type Caller, dial } from './link.ts';
import { Mesh, Peer } from './mesh.ts';
import type { MeshOptions } from './options.ts';
import { OwnCluster } from './own-cluster.ts';
import { FakeKernel } from './paths.test-support.ts';
import { Paths } from './paths.ts';
import { PeerRecords } from './peer-records.ts';
import { added, addressOf, HOST_RECORD, US } from './peer.test-support.ts';
import { HOST } from './records.ts';
import { type Delivery, Session } from './session.ts';

/** A host of the cluster `eu`. Its tasks run only in `runTasks`: each once after its start, and after each wake. */
class Host {
  readonly peers = new Map<string, MeshPeer>([['us', US]]);
  readonly onSettings = new Listeners();
  readonly remotes = new Set<string>();
  readonly tasks = new Set<TaskOptions>();
  readonly due = new Set<TaskOptions>();
  readonly onNames = new Listeners<[names: readonly string[]], Promise<void>>();
  readonly onDisplaced = new Listeners<[identity: number]>();
  readonly onPublishing = new Listeners();
  /** The containers of this host, by address. */
  readonly local = new Map<string, SharedContainer>();
  /** The names of containers that rules have. */
  readonly names = new Set<string>();
  readonly nameMap = { onMeshQuery: { add: () => {} }, complete: () => {}, omitted: 0 };
  isFull = false;

  options(kernel: FakeKernel): MeshOptions {
    const start = (task: TaskOptions) => {
      for (const all of [this.tasks, this.due]) all.add(task);
      return { wake: () => void this.due.add(task), stop: async () => void this.tasks.delete(task) };
    };
    const add = (address: string): void => {
      if (this.isFull) throw new Error('the map is full');
      this.remotes.add(address);
    };
    const [onOthers, none] = [new Listeners<[string | undefined]>(), new Map() as never];
    return sketchOf<MeshOptions>({
      settings: { self: { name: 'eu' }, peers: this.peers, onChange: this.onSettings },
      networks: { list: () => [], onChange: new Listeners() },
      policyLabels: { onNames: this.onNames, hasName: (name) => this.names.has(name) },
      services: { peers: { removeFormer: async () => {} } },
      containers: {
        others: none,
        ownRecords: () => new Map(this.local),
        onOthers,
        onPublishing: this.onPublishing,
      },
      hosts: { peers: none, publish: async () => {} },
      nameMap: this.nameMap,
      address: () => '192.0.2.7',
      supervisor: { start },
      log: silentLog,
      datapath: {
        uplinks: kernel.datapath.uplinks,
        hosts: kernel.datapath.hosts,
        object: kernel.datapath.object,
        enforcement: { onMeshDisplaced: this.onDisplaced },
        overlay: { add, remove: (address) => void this.remotes.delete(address) },
        ipcache: { sources: { host: [], nodes: [] }, identityOf: () => 0, requireSpareSpace: () => {} },
      },
    });
  }

  /** With `isSecond`, the tasks that repeat each second are due too. */
  async runTasks(isSecond = false): Promise<void> {
    for (const task of this.tasks)
      if (isSecond && !/^(listen|follow|repair)/.test(task.name)) this.due.add(task);
    for (const task of this.due) {
      this.due.delete(task);
      await task.run(new AbortController().signal, () => {});
    }
  }
}

/** Starts a mesh that listens on a free port of the loopback interface, and dials nobody. */
async function startMesh(context: TestContext) {
  const [kernel, host, folder] = [new FakeKernel(context), new Host(), temporaryFolder()];
  const store = await openEmbeddedStore({ file: join(folder, 'store'), log: silentLog });
  const listen = Reflect.get(Server.prototype, 'listen') as (port: number, address: string) => Server;
  const listening = context.mock.method(Server.prototype, 'listen', function (this: Server) {
    return listen.call(this, 0, '127.0.0.1');
  });
  context.mock.method(Dialer.prototype, 'run', () => {});
  const cluster = sketchOf<MeshOptions['cluster']>({
    ...{ node: 'here', urls: [], journals: folder, nodes: { isKnown: true } },
    store: { ...memoryStore(), probe: async () => {}, roundTripMs: 0 },
  });
  const restore = () => Mesh.restore({ ...host.options(kernel), cluster, store, folder });
  const agent = { mesh: await restore() };
  context.after(async () => {
    await agent.mesh.close();
    await store.close();
  });
  agent.mesh.serve();
  await host.runTasks();
  const server = listening.mock.calls[0]!.this as Server;
  const { port } = server.address() as AddressInfo;
  const call = (caller: Caller, secret: string) => dial({ address: '127.0.0.1', port }, caller, secret);
  return { kernel, host, agent, restore, call, server, store, shared: cluster.store };
}

/** Plays a host of `us` with one container, and waits until that is known. */
async function connectUs(
  { call, agent, host }: Awaited<ReturnType<typeof startMesh>>,
  onDelivery: (delivery: Delivery) => void = () => {},
): Promise<Session> {
  const session = new Session((await call({ kind: 'peer', name: 'us' }, US.secret)) as Link, {
    beat: () => ({ node: 'one' }),
    snapshot: () => [[`${HOST}one`, HOST_RECORD], added(2)],
    ...{ onBeat: () => {}, onDelivery, onFarewell: async () => {} },
  });
  await until('the records arrive', () => agent.mesh.states()[0]?.containers === 1);
  await host.runTasks();
  return session;
}

test('a link needs the secret of its own cluster or token, and only that of a token reaches the joining', async (context) => {
  const { agent, call } = await startMesh(context);
  const joined: Link[] = [];
  assert.equal(await call({ kind: 'token', name: 'us' }, US.secret), 'rejected');
  agent.mesh.joining = {
    secretOf: () => 'of the token',
    accept: async (_, link) => void joined.push(link),
  };
  assert.equal(await call({ kind: 'peer', name: 'us' }, 'of the token'), 'rejected');
  assert.equal(await call({ kind: 'peer', name: 'asia' }, US.secret), 'rejected');
  const link = await call({ kind: 'token', name: 'us' }, 'of the token');
  await until('the caller is served', () => joined.length > 0);
  assert.ok(link instanceof Link);
  for (const each of [link, ...joined]) each.close();
});

test('the containers of a cluster get a path, and outlast a restart of the agent', async (context) => {
  const started = await startMesh(context);
  const { kernel, host, agent, restore } = started;
  const session = await connectUs(started);
  assert.deepEqual([[...host.remotes], kernel.peers.at(-1)?.size], [[addressOf(2)], 1]);
  for (let second = 0; second < 2; second++) await host.runTasks(true);
  assert.deepEqual(
    agent.mesh.states().map(({ state, faults }) => [state, faults]),
    [['connected', []]],
  );
  await agent.mesh.close();
  await session.ended;
  assert.equal(host.tasks.size, 0);
  kernel.peers.length = 0;
  agent.mesh = await restore();
  assert.deepEqual([[...agent.mesh.view.containers.keys()], kernel.peers.at(-1)?.size], [[addressOf(2)], 1]);
});

test('a container that has found no room is a fault, until it is tried again', async (context) => {
  const started = await startMesh(context);
  const { host, agent } = started;
  host.isFull = true;
  await connectUs(started);
  assert.match(JSON.stringify(agent.mesh.states()[0]?.faults), /the map is full/);
  host.isFull = false;
  await host.runTasks(true);
  assert.equal(host.remotes.size, 1);
});

for (const change of [{ secret: 'new' }, { index: 4 }, { cidr: '10.9.0.0/16' }, undefined])
  test(`the connection with a cluster ends with ${change ? `its ${Object.keys(change).join()}` : 'it'}, but not with its addresses`, async (context) => {
    const started = await startMesh(context);
    const { kernel, host, agent } = started;
    const session = await connectUs(started);
    const remotesWith = async (peer: MeshPeer | undefined): Promise<number> => {
      host.peers.clear();
      if (peer) host.peers.set('us', peer);
      host.onSettings.emit();
      await host.runTasks();
      return host.remotes.size;
    };
    assert.equal(await remotesWith({ ...US, addresses: ['192.0.2.9'] }), 1);
    // With another index, the local copy still holds, and its containers get new identities.
    assert.equal(await remotesWith(change && { ...US, ...change }), change?.index ? 1 : 0);
    await session.ended;
    assert.deepEqual([agent.mesh.states().length, kernel.ifindex], change ? [1, 7] : [0, 0]);
  });

test('another cluster gets each container that starts after its snapshot', async (context) => {
  const started = await startMesh(context);
  const { host } = started;
  const run = (address: string): unknown =>
    host.local.set(
      address,
      sketchOf<SharedContainer>({ name: 'web', network: 'app', identity: 256, labels: [], mesh: ['app'] }),
    );
  const keys: string[] = [];
  const session = await connectUs(started, (delivery) => {
    keys.push(...(delivery.type === 'changes' ? delivery.changes.map(([key]) => key) : [delivery.type]));
  });
  session.subscribe();
  await until('the snapshot ends', () => keys.includes('end'));
  run('10.1.0.2');
  host.onPublishing.emit();
  await until('the new container arrives', () => keys.includes('container/10.1.0.2'));
});

test("another cluster's container gets its name when a rule has it, and is a fault when it is displaced", async (context) => {
  const started = await startMesh(context);
  const { host, agent } = started;
  await connectUs(started);
  const labels = (): string => agent.mesh.view.containers.get(addressOf(2))?.labels.join() ?? '';
  assert.doesNotMatch(labels(), /weir:name/);
  host.onDisplaced.emit(meshIdentity(US.index, 256));
  assert.match(JSON.stringify(agent.mesh.states()[0]?.faults), /needs the room in the policy map/);
  host.names.add('api');
  await Promise.all(host.onNames.emit(['api']));
  assert.match(labels(), /weir:name=api/);
});

test('the tasks repeat only while another cluster is connected, and the port is closed at the end', async (context) => {
  const { host, agent, server } = await startMesh(context);
  const repeats = async (): Promise<boolean[]> => {
    const tasks = [...host.tasks].filter(({ name }) => /^(keep|check)/.test(name));
    const delays = tasks.map(async (task) => task.run(new AbortController().signal, () => {}));
    return (await Promise.all(delays)).map((delay) => delay !== undefined);
  };
  assert.deepEqual(await repeats(), [true, true, true]);
  host.peers.clear();
  host.onSettings.emit();
  await host.runTasks();
  assert.deepEqual(await repeats(), [false, false, false]);
  await agent.mesh.close();
  assert.equal(server.listening, false);
});

test('equal indexes of two clusters are repaired in the shared store, which is not read otherwise', async (context) => {
  const { host, shared } = await startMesh(context);
  const list = context.mock.method(shared, 'list');
  const follow = (): Promise<void> => (host.onSettings.emit(), host.runTasks());
  await follow();
  assert.equal(list.mock.callCount(), 0);
  host.peers.set('asia', { ...US, name: 'asia', cidr: '10.223.0.0/16' });
  for (const [name, peer] of host.peers) await shared.put(MESH_KEYS.peers + name, peer);
  await follow();
  const indexes = (await shared.list(MESH_KEYS.peers)).map(({ value }) => (value as MeshPeer).index);
  assert.deepEqual(indexes, [126, US.index]);
});

test("a problem with the own cluster's names is a fault of each connection", async (context) => {
  const { host, agent } = await startMesh(context);
  host.nameMap.omitted = 2;
  assert.match(JSON.stringify(agent.mesh.states()[0]?.faults), /no room for 2 names/);
});

test("a first snapshot has this host and the containers that ran before the agent's start", async (context) => {
  const started = await startMesh(context);
  const { host, agent, restore } = started;
  await agent.mesh.close();
  const web = sketchOf<SharedContainer>({ name: 'web', network: 'app', labels: [], mesh: ['app'] });
  host.local.set('10.1.0.2', web);
  const refresh = context.mock.method(Catalog.prototype, 'refresh');
  agent.mesh = await restore();
  const records = (refresh.mock.calls[0]!.this as Catalog).snapshot();
  assert.deepEqual(
    records.map(([key]) => key),
    ['host/here', 'container/10.1.0.2'],
  );
  assert.deepEqual(
    [Object.keys(records[0]![1]!).toSorted(), agent.mesh.addresses()],
    [['address', 'publicKey', 'session'], ['192.0.2.7']],
  );
});

test('a host tells the other clusters why it has no device', async (context) => {
  const { kernel, host } = await startMesh(context);
  const describe = context.mock.method(OwnCluster.prototype, 'describe');
  await host.runTasks(true);
  assert.equal(describe.mock.callCount(), 0);
  Object.assign(kernel, { failure: 'no WireGuard', now: 5_000 });
  await host.runTasks(true);
  assert.equal(describe.mock.calls[0]?.arguments[0].problem, 'no WireGuard');
});

test('the paths are computed again only after a change, and a changed route is found within eleven seconds', async (context) => {
  const started = await startMesh(context);
  const { kernel, host, agent } = started;
  await connectUs(started);
  const set = context.mock.method(Paths.prototype, 'set');
  const readRoutes = context.mock.method(Paths.prototype, 'hasOtherRoutes');
  const runSeconds = async (): Promise<number[]> => {
    for (let second = 0; second < 11; second++) await host.runTasks(true);
    return [set.mock.callCount(), readRoutes.mock.callCount()];
  };
  assert.deepEqual(await runSeconds(), [0, 1]);
  const healthEvents = agent.mesh.view.onHealth.count;
  kernel.routeMtus.set(HOST_RECORD.address, 1_200);
  assert.deepEqual(await runSeconds(), [1, 2]);
  assert.ok(kernel.written.at(-1)![0]! < 1_200 && agent.mesh.view.onHealth.count > healthEvents);
});

test('each second, the links are kept, names are completed, and new records are copied to the local store', async (context) => {
  const started = await startMesh(context);
  const { host, store } = started;
  await connectUs(started);
  const keepLinks = context.mock.method(Peer.prototype, 'keepLinks');
  const complete = context.mock.method(host.nameMap, 'complete');
  await host.runTasks(true);
  const copies = async (): Promise<number> => (await store.list('cluster/mesh/')).length;
  assert.deepEqual([keepLinks.mock.callCount(), complete.mock.callCount(), await copies()], [1, 1, 2]);
  const keepCopy = context.mock.method(PeerRecords.prototype, 'keepCopy');
  const retry = context.mock.method(Importer.prototype, 'retry');
  await host.runTasks(true);
  assert.deepEqual([keepCopy.mock.callCount(), retry.mock.callCount()], [0, 0]);
  host.peers.clear();
  host.onSettings.emit();
  await host.runTasks();
  assert.equal(await copies(), 0);
});

test('with two other clusters, the containers of one are retried and copied, although the other has no work', async (context) => {
  const started = await startMesh(context);
  const { host, agent, store } = started;
  host.peers.set('asia', { ...US, name: 'asia', index: 1, cidr: '10.223.0.0/16' });
  host.onSettings.emit();
  await host.runTasks();
  host.isFull = true;
  await connectUs(started);
  host.isFull = false;
  await host.runTasks(true);
  assert.deepEqual([host.remotes.size, (await store.list('cluster/mesh/')).length], [1, 2]);
  assert.deepEqual(
    agent.mesh.states().map(({ name, containers }) => `${name} ${containers}`),
    ['us 1', 'asia 0'],
  );
});

test('the followers of the view hear of a new container, and the end closes the paths', async (context) => {
  const started = await startMesh(context);
  const { kernel, agent } = started;
  const changed: string[] = [];
  agent.mesh.view.onChange.add((addresses) => void changed.push(...addresses));
  await connectUs(started);
  await agent.mesh.close();
  assert.deepEqual([changed, kernel.isClosed], [[addressOf(2)], true]);
});

test('no probes are sent without another cluster', async (context) => {
  const { host } = await startMesh(context);
  host.peers.clear();
  host.onSettings.emit();
  await host.runTasks();
  const probe = context.mock.method(Paths.prototype, 'probe');
  await host.runTasks(true);
  assert.equal(probe.mock.callCount(), 0);
});
