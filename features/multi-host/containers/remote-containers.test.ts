import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../../base/core/index.ts';
import { sized } from '../../../base/core/long.test-support.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { MultiHostOptions } from '../options.ts';
import type { ClusterBackends } from './backends.ts';
import type { SharedContainer } from './shared-container.ts';
import { RemoteContainers } from './remote-containers.ts';

const BACKEND = { containerId: 'c1', ports: '80', state: 'healthy' } as const;

function container(name: string, more: Partial<SharedContainer> = {}): SharedContainer {
  const labels = [`container:app=${name}`, 'weir:network=shop'];
  return { name, network: 'shop', identity: 300, labels, host: '192.0.2.1', ...more };
}

function open() {
  const calls: string[] = [];
  /** Name of containers that cannot be connected. */
  const full = { name: '' };
  const { datapath, networks } = sketchOf<MultiHostOptions>({
    datapath: {
      overlay: {
        add: (address, { name, network, groups }) => {
          if (name === full.name) throw new Error('the policy map is full');
          calls.push(`add ${name} ${address} ${network} ${groups?.join() ?? ''}`);
        },
        remove: (address) => void calls.push(`remove ${address}`),
      },
    },
    networks: { list: () => [{ name: 'shop', isSpanned: true }, { name: 'own' }], groupOf: () => 7 },
  });
  const backends = {
    update: async (declaring: ReadonlyMap<string, unknown>) =>
      void calls.push(`backends ${[...declaring.keys()].join()}`),
  } as Partial<ClusterBackends> as ClusterBackends;
  const all = new Map<string, SharedContainer>();
  /** Addresses that this host uses otherwise. */
  const local = new Set<string>();
  const remote = new RemoteContainers({
    nameMap: { setContainer: () => {} },
    address: () => '192.0.2.9',
    isLocal: (address) => local.has(address),
    datapath,
    networks,
    backends,
    onLabels: () => {},
    isAbsent: () => false,
    log: silentLog,
  });
  const change = async (key: string, next: SharedContainer | undefined): Promise<string[]> => {
    if (next === undefined) all.delete(key);
    else all.set(key, next);
    remote.update(all, key);
    await remote.settle();
    return calls.splice(0);
  };
  return { all, remote, calls, change, full, local };
}

test('a change of one container processes no other container', async () => {
  const { all, remote, calls, change } = open();
  const count = sized(200, 5_000);
  for (let number = 0; number < count; number++) all.set(`host${number}/10.0.0.1${number}`, container('web'));
  remote.update(all);
  await remote.settle();
  assert.equal(calls.splice(0).length, count + 1);
  assert.deepEqual(await change('host1/10.0.9.9', container('new')), ['add new 10.0.9.9 7 7', 'backends ']);
  assert.deepEqual(await change('host1/10.0.9.9', undefined), ['backends ', 'remove 10.0.9.9']);
});

test('disconnects a container after services have stopped using it', async () => {
  const { change } = open();
  const key = 'one/10.0.0.2';
  const added = await change(key, container('web', { backend: BACKEND }));
  assert.deepEqual(added, ['add web 10.0.0.2 7 7', `backends ${key}`]);
  assert.deepEqual(await change(key, undefined), ['backends ', 'remove 10.0.0.2']);
});

test('an address that another host has claimed stays connected when its former host removes it', async () => {
  const { change } = open();
  await change('one/10.0.0.2', container('old'));
  assert.deepEqual(await change('two/10.0.0.2', container('new')), ['add new 10.0.0.2 7 7', 'backends ']);
  assert.deepEqual(await change('one/10.0.0.2', undefined), ['backends ']);
});

test('containers that are missing after a resync are disconnected', async () => {
  const { all, remote, calls, change } = open();
  await change('one/10.0.0.2', container('web'));
  all.clear();
  remote.update(all);
  await remote.settle();
  assert.deepEqual(calls, ['backends ', 'remove 10.0.0.2']);
});

test('a container that could not be connected is tried again until it works or is removed', async () => {
  const { remote, calls, change, full } = open();
  full.name = 'web';
  assert.deepEqual(await change('one/10.0.0.2', container('web')), ['backends ']);
  assert.deepEqual(await change('one/10.0.0.3', container('web')), ['backends ']);
  assert.throws(() => remote.retry(), /2 have no connection/);
  await change('one/10.0.0.3', undefined);
  full.name = '';
  calls.length = 0;
  remote.retry();
  remote.retry();
  assert.deepEqual(calls, ['add web 10.0.0.2 7 7']);
});

test('a container is not connected while this host uses its address otherwise', async () => {
  const { remote, calls, change, local } = open();
  const refresh = async (): Promise<string[]> => {
    remote.refresh();
    await remote.settle();
    return calls.splice(0);
  };
  local.add('10.0.0.2');
  assert.deepEqual(await change('one/10.0.0.2', container('web')), ['backends ']);
  local.clear();
  assert.deepEqual(await refresh(), ['add web 10.0.0.2 7 7', 'backends ']);
  local.add('10.0.0.2');
  assert.deepEqual(await refresh(), ['backends ', 'remove 10.0.0.2']);
});

test('containers that this host has published with a former name are not connected', async () => {
  const { change } = open();
  assert.deepEqual(await change('former/10.0.0.2', container('web', { host: '192.0.2.9' })), ['backends ']);
});

function addMany(all: Map<string, SharedContainer>): void {
  for (let number = 0; number < 300; number++) all.set(`host${number}/10.0.1.${number}`, container('web'));
}

test('hundreds of containers are connected in the background, and services follow when all are', async () => {
  const { all, remote, calls } = open();
  addMany(all);
  remote.update(all);
  assert.equal(calls.length, 0);
  await remote.settle();
  assert.deepEqual([calls.indexOf('backends '), remote.pending], [300, undefined]);
});

test('a claimed address is in force at once, and stays so when the background reaches its former holder', async () => {
  const { all, remote, calls } = open();
  addMany(all);
  remote.update(all);
  remote.update(all.set('two/10.0.1.299', container('new')), 'two/10.0.1.299');
  assert.equal(calls.at(-1), 'add new 10.0.1.299 7 7');
  await remote.settle();
  assert.equal(
    calls.findLast((call) => call.includes('10.0.1.299')),
    'add new 10.0.1.299 7 7',
  );
});

test('disconnects a container on a bridge that has the name of a cluster-wide network', async () => {
  const { change } = open();
  const on = async (bridge: string) =>
    (await change('one/10.0.0.2', container('web', { bridges: [bridge] })))[0];
  assert.deepEqual([await on('own'), await on('shop')], ['add web 10.0.0.2 7 7', 'remove 10.0.0.2']);
});
