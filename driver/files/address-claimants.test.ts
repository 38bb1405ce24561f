import assert from 'node:assert/strict';
import { renameSync, rmSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { fakeHost } from '../../network/endpoint/host.test-support.ts';
import { AddressClaimants } from './address-claimants.ts';
import { FakeDockerFolder, idOf } from './docker.test-support.ts';

const POOL = '10.210.0.0/24';
const POOL6 = 'fd00:210::/64';

async function setUp(context: TestContext) {
  const [folder, host] = [new FakeDockerFolder(), fakeHost()];
  await host.network('n-app', {}, { pool: POOL, pool6: POOL6 });
  await host.network('n-db', {}, { pool: '10.210.1.0/24' });
  await host.endpoints.setNetworkName('n-app', 'app');
  await host.endpoints.setNetworkName('n-db', 'db');
  const { networks, endpoints } = host;
  /** Containers that dockerd has not locked. */
  const unlocked = new Set<string>();
  const docker = { isLocked: async (id: string): Promise<boolean> => !unlocked.has(id) };
  const claimants = new AddressClaimants({ folder: () => folder, networks, endpoints, docker });
  context.after(() => claimants.close());
  const find = async (subnet = POOL, name?: string): Promise<string | undefined> =>
    (await claimants.find(subnet, name))?.claimant?.name;
  let used = 1;
  /** Creates an endpoint, as dockerd does after it has got an address. */
  const create = (endpointId: string, networkId = 'n-app'): Promise<string> =>
    endpoints.create({ networkId, endpointId, addresses: { ipv4: `10.210.9.${++used}` } });
  const join = async (endpointId: string, container: string, networkId = 'n-app'): Promise<void> => {
    host.runtime.facts.set(endpointId, {
      networkName: networkId.slice(2),
      container: { id: idOf(container), name: container, labels: {}, networks: [] },
    });
    await endpoints.join({ networkId, endpointId, sandbox: `/ns/${endpointId}` });
  };
  const remove = (endpointId: string): Promise<void> => endpoints.remove(endpointId);
  return { folder, claimants, endpoints, unlocked, find, create, join, remove };
}

test('finds the starting container by its mounted root file system', async (context) => {
  const { folder, find } = await setUp(context);
  for (const name of ['old', 'web']) folder.container(name);
  folder.container('elsewhere', { networks: { db: null } });
  folder.container('running', { isRunning: true });
  assert.equal(await find(), undefined, 'docker network connect to a running container');
  for (const name of ['running', 'elsewhere', 'web']) folder.mount(name);
  assert.equal(await find(), 'web');
  assert.equal(await find('10.210.1.0/24'), 'elsewhere');
  assert.equal(await find('192.0.2.0/24'), undefined, 'a network of another driver');
});

test('returns all containers and their configured addresses', async (context) => {
  const { folder, claimants } = await setUp(context);
  folder.container('web', { networks: { app: { IPAMConfig: { IPv4Address: '10.210.0.9' } } } });
  folder.container('db', { isRunning: true });
  assert.deepEqual(await claimants.find(POOL), {
    existing: new Set([idOf('web'), idOf('db')]),
    configured: new Set(['10.210.0.9']),
  });
});

test('uses the container name if the request contains it', async (context) => {
  const { folder, find } = await setUp(context);
  for (const name of ['a', 'b']) folder.container(name);
  folder.mount('a');
  assert.equal(await find(POOL, 'b'), 'b');
  assert.equal(await find(POOL, 'c'), undefined);
});

test('assigns concurrent starts in the order of their mounts', async (context) => {
  const { folder, find, create, join } = await setUp(context);
  for (const name of ['a', 'b', 'c']) folder.container(name);
  for (const name of ['c', 'a', 'b']) folder.mount(name);
  assert.equal(await find(), 'c');
  assert.equal(await find(POOL6), 'c', 'the other family of the same container');
  await create('e1');
  assert.equal(await find(), 'a');
  await create('e2');
  await join('e1', 'c');
  assert.equal(await find(), 'b');
});

test('a wrong assignment does not affect a third container', async (context) => {
  const { folder, find, create, join } = await setUp(context);
  for (const name of ['a', 'b', 'c']) folder.container(name);
  for (const name of ['a', 'b', 'c']) folder.mount(name);
  assert.equal(await find(), 'a');
  await create('e1');
  assert.equal(await find(), 'b');
  await create('e2');
  await join('e1', 'b');
  assert.equal(await find(), 'c');
});

test('assigns restarts in the order in which Docker has stopped the containers', async (context) => {
  const { folder, find, claimants, create } = await setUp(context);
  for (const name of ['a', 'b', 'c']) folder.container(name, { finishedAt: 5000 });
  for (const name of ['a', 'b', 'c']) folder.mount(name, 1000);
  claimants.handleEvent({ action: 'stop', id: idOf('c'), time: 5001 });
  claimants.handleEvent({ action: 'stop', id: idOf('b'), time: 5002 });
  assert.equal(await find(), 'c');
  await create('e1');
  assert.equal(await find(), 'b');
  await create('e2');
  assert.equal(await find(), 'a', 'its stop has not been reported yet');
});

test('uses the order of new network namespaces, which Docker 28 mounts first', async (context) => {
  const { folder, find } = await setUp(context);
  folder.container('a');
  folder.container('b', { sandbox: '0'.repeat(64) });
  folder.container('c');
  for (const name of ['a', 'b', 'c']) folder.mount(name);
  folder.namespace('b', '0'.repeat(12));
  folder.namespace('c', '1'.repeat(12));
  folder.namespace('a', '2'.repeat(12));
  assert.equal(await find(), 'c');
});

test('without mounts by the storage driver, finds only a single stopped container', async (context) => {
  const { folder, find } = await setUp(context);
  folder.container('a', { storage: 'btrfs' });
  assert.equal(await find(), 'a');
  folder.container('b', { storage: 'btrfs' });
  assert.equal(await find(), undefined);
});

test('ignores a stopped container that is being committed or exported', async (context) => {
  const { folder, find, claimants, unlocked } = await setUp(context);
  for (const name of ['old', 'back']) folder.container(name, { finishedAt: 5000 });
  folder.mount('old', 60_000);
  unlocked.add(idOf('old'));
  assert.equal(await find(), undefined, 'docker network connect to a running container');
  folder.mount('back', 1000);
  claimants.handleEvent({ action: 'stop', id: idOf('back'), time: 60_002 });
  assert.equal(await find(), 'back');
});

test('sends no request to Docker for a start that has just begun', async (context) => {
  const { folder, find, unlocked } = await setUp(context);
  folder.container('web');
  folder.mount('web', Date.now());
  unlocked.add(idOf('web'));
  assert.equal(await find(), 'web');
});

test('ignores a stopped container from which files are copied', async (context) => {
  const { folder, find, claimants } = await setUp(context);
  for (const name of ['old', 'back']) folder.container(name, { finishedAt: 5000 });
  folder.mount('old', 60_000);
  claimants.handleEvent({ action: 'archive-path', id: idOf('old'), time: 60_001 });
  assert.equal(await find(), undefined, 'docker network connect to a running container');
  folder.mount('back', 1000);
  claimants.handleEvent({ action: 'stop', id: idOf('back'), time: 60_002 });
  assert.equal(await find(), 'back');
});

test("with containerd's image store, tells a copy of files from a start after a copy", async (context) => {
  const { folder, find, claimants } = await setUp(context);
  for (const name of ['old', 'web']) {
    folder.container(name, { storage: 'overlayfs', finishedAt: 5000 });
    claimants.handleEvent({ action: 'archive-path', id: idOf(name), time: 60_001 });
  }
  folder.mountSnapshot('old', 60_000);
  assert.equal(await find(), undefined, 'docker network connect to a running container');
  folder.mountSnapshot('web', 60_002);
  assert.equal(await find(), 'web');
});

test('ignores a container that was mounted long before another one', async (context) => {
  const { folder, find, claimants } = await setUp(context);
  for (const name of ['old', 'back']) folder.container(name, { finishedAt: 5000 });
  folder.mount('old', 60_000);
  folder.mount('back', 1000);
  claimants.handleEvent({ action: 'stop', id: idOf('back'), time: 80_000 });
  assert.equal(await find(), 'back');
});

test('finds a container that starts while it is exported', async (context) => {
  const { folder, find } = await setUp(context);
  folder.container('old');
  folder.mount('old', 1000);
  assert.equal(await find(), 'old', 'it is locked');
});

test('finds a container that restarts after files were copied from it', async (context) => {
  const { folder, find, claimants } = await setUp(context);
  folder.container('web', { finishedAt: 3000 });
  folder.mount('web', 1000);
  claimants.handleEvent({ action: 'archive-path', id: idOf('web'), time: 2000 });
  assert.equal(await find(), 'web');
});

test('ignores a container with a configured address, which Docker requests explicitly', async (context) => {
  const { folder, find } = await setUp(context);
  folder.container('fixed', { networks: { app: { IPAMConfig: { IPv4Address: '10.210.0.9' } } } });
  folder.container('web');
  for (const name of ['fixed', 'web']) folder.mount(name);
  assert.equal(await find(), 'web');
});

test('finds a running container that is reconnected after a disconnect', async (context) => {
  const { folder, find, create, join, remove } = await setUp(context);
  folder.container('web');
  folder.mount('web');
  assert.equal(await find(), 'web');
  await create('e1');
  await join('e1', 'web');
  folder.container('web', { isRunning: true, networks: {} });
  folder.container('other', { isRunning: true, networks: {} });
  assert.equal(await find(), undefined, 'it is still connected');
  await remove('e1');
  assert.equal(await find(), 'web');
});

test('does not list a container that Compose 1 has renamed to replace it', async (context) => {
  const { folder, claimants } = await setUp(context);
  const old = idOf('old');
  folder.container('old');
  folder.write(`containers/${old}/config.v2.json`, {
    ...{ ID: old, Name: `/${old.slice(0, 12)}_web`, Image: '', Driver: 'overlay2' },
    ...{ State: { Pid: 0, FinishedAt: '' }, Config: {}, NetworkSettings: {} },
  });
  folder.container('web');
  assert.deepEqual((await claimants.find(POOL))?.existing, new Set([idOf('web')]));
});

test('among many changes, a request reads no file of a container that runs on its network, until that has left', async (context) => {
  const { folder, claimants, create, join, remove } = await setUp(context);
  const configured = async (): Promise<string[]> => [...(await claimants.find(POOL))!.configured];
  const configure = (IPv4Address: string): void =>
    folder.container('web', { networks: { app: null, db: { IPAMConfig: { IPv4Address } } } });
  configure('10.210.1.7');
  await create('e1');
  await join('e1', 'web');
  assert.deepEqual(await configured(), ['10.210.1.7']);
  // Docker replaces the file, so it gets another inode
  const file = `${folder.path}/containers/${idOf('web')}/config.v2.json`;
  renameSync(file, `${file}.old`);
  configure('10.210.1.8');
  for (let at = 0; at < 20; at++) folder.container(`other${at}.`);
  assert.deepEqual(await configured(), ['10.210.1.7']);
  await remove('e1');
  assert.deepEqual(await configured(), ['10.210.1.8']);
});

test('a start that has just begun is found without the mount table, unless another container is mounted', async (context) => {
  const { folder, find, unlocked } = await setUp(context);
  for (const name of ['ended', 'web', 'other']) folder.container(name);
  folder.mount('ended');
  rmSync(`${folder.path}/overlay2/layer-ended/merged`, { recursive: true });
  folder.mount('other', 2000);
  rmSync(`${folder.path}/overlay2/layer-other/merged`, { recursive: true });
  folder.mount('web', Date.now() + 600_000);
  unlocked.add(idOf('web'));
  rmSync(folder.mounts);
  assert.equal(await find(), 'web');
  folder.mount('other', Date.now() + 600_000);
  assert.equal(await find(), 'other', 'the mount table has only this one');
});

test('ignores a container from which files are copied since a moment', async (context) => {
  const { folder, find, claimants } = await setUp(context);
  const time = Date.now() + 600_000;
  folder.container('old');
  folder.mount('old', time);
  claimants.handleEvent({ action: 'archive-path', id: idOf('old'), time: time + 1 });
  assert.equal(await find(), undefined);
});

test('finds a reconnected container that was on the network at an earlier request, although it made none', async (context) => {
  const { folder, find, create, join, remove } = await setUp(context);
  for (const name of ['web', 'brief']) {
    folder.container(name, { isRunning: true, networks: {} });
    await create(name);
    await join(name, name);
  }
  await remove('brief');
  assert.equal(await find(), undefined);
  await remove('web');
  assert.equal(await find(), 'web');
});

test('a request looks up as many endpoints among 20 running containers as among 2', async (context) => {
  const lookUps = async (count: number): Promise<number[]> => {
    const { folder, find, create, join, endpoints } = await setUp(context);
    for (let at = 0; at < count; at++) {
      folder.container(`c${at}.`, { isRunning: true });
      await create(`e${at}`);
      await join(`e${at}`, `c${at}.`);
    }
    await find();
    folder.container('web');
    folder.mount('web');
    const spies = [context.mock.method(endpoints, 'list'), context.mock.method(endpoints, 'ofContainer')];
    assert.equal(await find(), 'web');
    return spies.map(({ mock }) => mock.callCount());
  };
  const [few, many] = [await lookUps(2), await lookUps(20)];
  assert.deepEqual([many, many[0]], [few, 0]);
});
