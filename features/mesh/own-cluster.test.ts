import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { MeshOptions } from './options.ts';
import { OwnCluster } from './own-cluster.ts';
import { HOST_RECORD } from './peer.test-support.ts';

const FACTS = { publicKey: HOST_RECORD.publicKey, session: 'first' };

/** Returns the host `here` of a cluster with a working host, a stopped one, and one without the mesh. */
function ownCluster() {
  const world = { answers: true, probes: 0, published: 0, address: '192.0.2.1' as string | undefined };
  const nodes = { isKnown: true, namesake: undefined as never };
  const onChange = new Listeners();
  const probe = async (): Promise<void> => {
    world.probes++;
    if (!world.answers) throw new Error('no answer');
  };
  const own = new OwnCluster(
    sketchOf<MeshOptions>({
      address: () => world.address,
      cluster: { node: 'here', urls: ['https://192.0.2.1:2379'], nodes, store: { probe, roundTripMs: 0 } },
      containers: { onPublishing: new Listeners(), onOthers: new Listeners() },
      datapath: {
        hosts: { onChange },
        ipcache: { sources: { host: ['192.0.2.1'], nodes: [{ address: '192.0.2.2' }, { address: '::2' }] } },
      },
      hosts: {
        publish: async () => void world.published++,
        health: { isReady: (name) => name !== 'stopped' },
        peers: new Map([
          ['works', { address: '10.0.0.2', mesh: { ...FACTS, address: '192.0.2.2' } }],
          ['stopped', { address: '10.0.0.3', mesh: { ...FACTS, address: '192.0.2.3' } }],
          ['old', { address: '10.0.0.4' }],
        ]),
      },
    }),
  );
  return { own, world, nodes, onChange };
}

test('the beat lists etcd until it has answered once, and again after two failed checks in a row', async () => {
  const { own, world } = ownCluster();
  const silent = { node: 'here', silentStore: ['192.0.2.1:2379'] };
  assert.deepEqual(own.beat(), silent);
  await own.check();
  world.answers = false;
  await own.check();
  assert.deepEqual([own.beat(), world.probes], [{ node: 'here' }, 1]);
  await own.check();
  assert.deepEqual([own.beat(), world.probes], [{ node: 'here' }, 2]);
  await own.check();
  assert.deepEqual(own.beat(), silent);
});

test('a change of this host is published once, as soon as etcd answers and no other host has its name', async () => {
  const { own, world, nodes } = ownCluster();
  const publishedAfter = async (change: () => unknown): Promise<number> => {
    change();
    await own.check();
    return world.published;
  };
  assert.equal(await publishedAfter(() => {}), 0);
  assert.equal(await publishedAfter(() => own.describe(FACTS)), 1);
  assert.equal(await publishedAfter(() => own.describe(FACTS)), 1);
  own.describe({ ...FACTS, session: 'second' });
  assert.equal(await publishedAfter(() => (world.answers = false)), 1);
  world.answers = true;
  assert.equal(await publishedAfter(() => (nodes.isKnown = false)), 1);
  assert.equal(await publishedAfter(() => Object.assign(nodes, { isKnown: true, namesake: {} })), 1);
  assert.equal(await publishedAfter(() => Object.assign(nodes, { namesake: undefined })), 2);
});

test('other clusters learn of all hosts, but get only the addresses of those that serve the mesh', () => {
  const { own, world, onChange } = ownCluster();
  onChange.emit();
  assert.deepEqual([...own.catalog.hosts.keys()], ['works', 'stopped', 'old']);
  assert.match(own.catalog.hosts.get('old')?.problem ?? '', /has not started the mesh/);
  assert.deepEqual(own.readyHosts(), ['here', 'works']);
  own.describe(FACTS);
  assert.deepEqual(own.catalog.hosts.get('here'), HOST_RECORD);
  assert.deepEqual(own.addresses(), ['192.0.2.1', '192.0.2.2']);
  world.address = undefined;
  own.describe(FACTS);
  assert.deepEqual([own.catalog.hosts.has('here'), own.addresses()], [false, ['192.0.2.2']]);
});

test('the addresses of this host and of the others of its cluster count as its own', () => {
  const { own } = ownCluster();
  const found = ['192.0.2.1', '192.0.2.2', '192.0.2.9'].map((address) => own.isOwnAddress(address));
  assert.deepEqual(found, [true, true, false]);
});
