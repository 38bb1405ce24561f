import assert from 'node:assert/strict';
import { test } from 'node:test';
import { longTest } from '../../base/core/long.test-support.ts';
import { container, run } from '../../network/service/service.test-support.ts';
import type { SharedContainer } from '../multi-host/index.ts';
import { ClusterNames } from './names.ts';
import { APP, DB, Site } from './services.test-support.ts';

function own(name: string, network = 'app'): SharedContainer {
  return { name, network, aliases: ['api'], identity: 256, labels: [], host: '192.0.2.1' };
}

test('a container of a peer has its name, aliases and services below its cluster, and no plain name', async () => {
  const site = await Site.start();
  const change = { aliases: ['Api'], backend: { ports: 'web:80', defined: 'shop:81', state: 'healthy' } };
  for (const address of ['10.222.0.2', 'fd22::2']) await site.add(address, 'Shop_1', change);
  for (const name of ['shop_1', 'api', 'web', 'shop']) {
    assert.deepEqual(site.resolve(`${name}.us.weir`), ['10.222.0.2', 'fd22::2']);
    assert.equal(site.resolve(name), undefined);
    assert.equal(site.resolve(`${name}.asia.weir`), null);
  }
  assert.equal(site.resolve('api.us.weir', [DB]), null);
  assert.equal(site.names.ofMesh('none.us.weir', [APP]), null);
  assert.equal(site.names.ofMesh('example.org', [APP]), undefined);
});

test('containers on a network that is no mesh network here have no names', async () => {
  const site = await Site.start();
  await site.add('10.222.0.2', 'api', { network: 'db' });
  assert.equal(site.resolve('api.us.weir', [APP, DB]), null);
});

test('names leave out the containers of lost hosts, and keep those of hosts without an agent', async () => {
  const site = await Site.start();
  await site.add('10.222.0.2', 'a', { aliases: ['api'] });
  await site.add('10.222.0.3', 'b', { aliases: ['api'], node: 'us2' });
  assert.deepEqual(site.names.ofMesh('api.us.weir', [APP]), ['10.222.0.2', '10.222.0.3']);
  site.lost.add('us1');
  site.stopped.add('us2');
  site.view.onHealth.emit();
  assert.deepEqual([site.resolve('api.us.weir'), site.resolve('a.us.weir')], [['10.222.0.3'], []]);
  await site.remove('10.222.0.2');
  assert.equal(site.resolve('a.us.weir'), null);
});

test('the name of the own cluster has the containers of all its reachable hosts', async () => {
  const site = await Site.start();
  site.local.set('10.1.0.2', own('a')).set('10.2.0.2', own('c', 'db'));
  site.events.onPublishing.emit();
  site.others.set('eu2/10.1.0.34', own('b'));
  site.events.onOthers.emit('eu2/10.1.0.34');
  assert.deepEqual(site.names.ofMesh('api.eu.weir', [APP, DB]), ['10.1.0.2', '10.1.0.34']);
  site.local.clear();
  site.events.onPublishing.emit();
  assert.deepEqual(site.resolve('api.eu.weir'), ['10.1.0.34']);
  site.lost.add('eu2');
  site.events.onOthers.emit(undefined);
  assert.deepEqual(site.resolve('api.eu.weir'), []);
  site.others.clear();
  site.events.onOthers.emit(undefined);
  assert.equal(site.resolve('api.eu.weir'), null);
});

test('names that DNS cannot carry are ignored, and a dot leads into no other cluster', async () => {
  const site = await Site.start();
  const long = 'l'.repeat(63);
  await site.add('10.222.0.2', 'api.eu', { aliases: ['', '.', 'a..b', 'a\0b', 'ā', 'x'.repeat(64), long] });
  assert.equal(site.resolve('api.eu.weir'), null);
  assert.deepEqual([...site.fake.maps.name.entries()].map(([{ name }]) => name).toSorted(), [
    '',
    '\x03api\x02eu\x02us\x04weir',
  ]);
  assert.deepEqual(site.names.ofMesh(`${long}.us.weir`, [APP]), ['10.222.0.2']);
  assert.equal(site.resolve(`${long}.asia.weir`), null);
  assert.equal(site.problems(), '');
});

test('a name of this cluster on any network hides the same name of a peer, until it is removed', async () => {
  const site = await Site.start();
  await site.add('10.222.0.2', 'api');
  for (const group of [APP, DB, DB]) {
    site.names.setContainer({ name: 'api.us.weir', group, addresses: ['10.2.0.9'] });
    assert.deepEqual(site.resolve('api.us.weir', [APP, DB]), ['10.2.0.9']);
    assert.equal(site.names.ofMesh('api.us.weir', [APP]), undefined);
    site.names.setContainer({ name: 'api.us.weir', group, addresses: [] });
    assert.deepEqual(site.resolve('api.us.weir', [APP, DB]), ['10.222.0.2']);
  }
});

test('the search domain weir leads neither NAME nor NAME.NETWORK to a peer', async () => {
  const site = await Site.start();
  await run(site.host, container('client'));
  await site.serve('10.222.0.2', 'db:5432', { name: 'api' });
  site.names.setSearchGroups([APP]);
  site.names.setContainer({ name: 'api.us', group: DB, addresses: ['10.2.0.9'] });
  assert.deepEqual([site.resolve('db.weir'), site.resolve('api.us.weir')], [null, null]);
  assert.deepEqual(site.resolve('db.us.weir'), ['10.222.0.2']);
  assert.deepEqual(site.names.ofMesh('db.weir', [APP]), ['10.1.0.200']);
});

test('names of a peer make room for those of this cluster, and return when there is room', async () => {
  const site = await Site.start();
  site.fake.raw('weir_name').maxEntries = 40;
  await site.add('10.222.0.2', 'api', { aliases: Array.from({ length: 50 }, (_, at) => `a${at}`) });
  assert.match(site.problems(), /no room for 22 names/);
  const local = Array.from({ length: 39 }, (_, at) => ({
    name: `own${at}`,
    group: APP,
    addresses: ['10.1.0.9'],
  }));
  for (const name of local) site.names.setContainer(name);
  for (const { name } of local) assert.deepEqual(site.resolve(name), ['10.1.0.9']);
  assert.deepEqual(site.names.ofMesh('a49.us.weir', [APP]), ['10.222.0.2']);
  for (const name of local) site.names.setContainer({ ...name, addresses: [] });
  await site.retry();
  assert.deepEqual(site.resolve('api.us.weir'), ['10.222.0.2']);
});

longTest('a peer with too many names leaves the share of another one', async () => {
  const site = await Site.start();
  for (let at = 0; at < 130; at++)
    await site.add(`10.222.0.${at}`, `c${at}`, {
      aliases: Array.from({ length: 63 }, (_, n) => `c${at}-${n}`),
    });
  await site.add('10.223.0.2', 'api', { cluster: 'asia' });
  assert.deepEqual(site.resolve('api.asia.weir'), ['10.223.0.2']);
  assert.match(site.problems(), /^us: cluster us has more than 8000 names: 320 resolve only/);
  for (let at = 0; at < 5; at++) await site.remove(`10.222.0.${at}`);
  await site.retry();
  assert.deepEqual([site.problems(), site.resolve('c129-62.us.weir')], ['', ['10.222.0.129']]);
});

/** Returns the names of `us`, and those of them that the datapath has. */
function namesOfUs() {
  const [written, map] = [new Set<string>(), { isFull: false }];
  const setMesh = ({ name }: { name: string }, isWritten: boolean): void => {
    if (map.isFull) throw new Error('the map is full');
    if (isWritten) written.add(name);
    else written.delete(name);
  };
  const names = new ClusterNames({ cluster: 'us', isOfPeer: true, names: { setMesh } });
  const add = (address: string, name: string): void => {
    names.set(address, { container: own(name), group: APP, isLost: false });
    names.flush();
  };
  return { names, written, map, add };
}

test("the datapath gets only a cluster's share of names, which follows the number of clusters, and the agent answers all", () => {
  const { names, written, add } = namesOfUs();
  const share = (count: number): number => (names.review(24_000 / count), names.flush(), written.size);
  share(2);
  for (const [at, name] of ['a', 'b', 'c'].entries()) add(`10.222.0.${at}`, name);
  assert.deepEqual(
    [[...written].toSorted(), names.resolve('c.us.weir', APP)],
    [['a.us.weir', 'api.us.weir'], ['10.222.0.2']],
  );
  assert.match(names.problem ?? '', /more than 2 names: 2 resolve only/);
  assert.deepEqual([share(3), share(1), share(4), names.problem], [3, 1, 4, undefined]);
});

test('a name that cannot be written is reported until a later attempt succeeds', () => {
  const { names, written, map, add } = namesOfUs();
  map.isFull = true;
  add('10.222.0.2', 'a');
  assert.match(names.problem ?? '', /cannot update the names of cluster us: the map is full/);
  map.isFull = false;
  names.flush();
  assert.deepEqual([written.size, names.problem], [2, undefined]);
});

test('a removed name does not exist, and leaves its place in the datapath to another one', () => {
  const { names, written, add } = namesOfUs();
  names.review(24_000 / 2);
  add('10.222.0.2', 'a');
  names.set('10.222.0.2', undefined);
  names.flush();
  assert.deepEqual([names.resolve('a.us.weir', APP), names.isEmpty], [null, true]);
  add('10.222.0.3', 'b');
  assert.deepEqual([written.has('b.us.weir'), names.problem], [true, undefined]);
  assert.equal(names.resolve('b.asia.weir', APP), undefined);
});

test('a name that is too long with the name of its cluster is left out', () => {
  const { written, add } = namesOfUs();
  add('10.222.0.2', Array.from({ length: 4 }, () => 'a'.repeat(62)).join('.'));
  assert.deepEqual([...written], ['api.us.weir']);
});

test('the containers of all clusters get their names when their network becomes a mesh network here', async () => {
  const site = await Site.start();
  site.local.set('10.2.0.2', own('near', 'db'));
  site.others.set('eu2/10.2.0.34', own('far', 'db'));
  site.events.onPublishing.emit();
  await site.add('10.222.0.2', 'api', { network: 'db' });
  const resolved = (): unknown[] =>
    ['near.eu', 'far.eu', 'api.us'].map((name) => site.resolve(`${name}.weir`, [DB]));
  site.meshNetworks.add('db');
  site.onNetworks.emit();
  assert.deepEqual(resolved(), [['10.2.0.2'], ['10.2.0.34'], ['10.222.0.2']]);
  site.meshNetworks.delete('db');
  site.onNetworks.emit();
  assert.deepEqual(resolved(), [null, null, null]);
});

test('an address that another cluster takes over loses its former name', async () => {
  const site = await Site.start();
  await site.add('10.222.0.2', 'api');
  await site.add('10.222.0.2', 'api', { cluster: 'asia' });
  assert.deepEqual([site.resolve('api.us.weir'), site.resolve('api.asia.weir')], [null, ['10.222.0.2']]);
});

test('the names of a disconnected cluster stay until its containers have left the datapath', async () => {
  const site = await Site.start();
  await site.add('10.222.0.2', 'api');
  site.peers.delete('us');
  await site.retry();
  assert.deepEqual(site.names.ofMesh('api.us.weir', [APP]), ['10.222.0.2']);
  await site.remove('10.222.0.2');
  await site.retry();
  assert.equal(site.names.ofMesh('api.us.weir', [APP]), undefined);
});

test('an address that moves between hosts of this cluster keeps the name of its new container', async () => {
  const site = await Site.start();
  const set = (node: string, name?: string): unknown[] => {
    const key = `${node}/10.1.0.2`;
    if (name === undefined) site.others.delete(key);
    else site.others.set(key, own(name));
    site.events.onOthers.emit(key);
    return ['old', 'new', 'here'].filter((each) => site.resolve(`${each}.eu.weir`) !== null);
  };
  assert.deepEqual([set('two', 'old'), set('three', 'new'), set('two')], [['old'], ['new'], ['new']]);
  assert.deepEqual([set('three'), set('three', 'new')], [[], ['new']]);
  site.local.set('10.1.0.2', own('here'));
  site.events.onPublishing.emit();
  assert.deepEqual(set('two', 'old'), ['here']);
});

/** Connects so many clusters that each has a share of two names. Returns the function that disconnects them. */
function crowd({ peers }: Site): () => void {
  const names = Array.from({ length: 11_997 }, (_, at) => `other${at}`);
  for (const name of names) peers.set(name, peers.get('us')!);
  return () => names.forEach((name) => peers.delete(name));
}

test("each cluster's share of names, also this one's, follows the number of connected clusters", async () => {
  const site = await Site.start();
  const disconnect = crowd(site);
  site.local.set('10.1.0.2', { ...own('a'), aliases: ['b', 'c'] });
  await site.restart();
  assert.match(site.problems(), /^eu: cluster eu has more than 2 names/);
  await site.add('10.222.0.2', 'a', { aliases: ['b', 'c'] });
  assert.match(site.problems(), /^us: cluster us has more than 2 names/);
  disconnect();
  await site.retry();
  assert.deepEqual([site.problems(), site.resolve('c.eu.weir')], ['', ['10.1.0.2']]);
});

test('a container of this cluster on another network has no name in any group', async () => {
  const site = await Site.start();
  site.local.set('10.2.0.2', own('near', 'db'));
  site.events.onPublishing.emit();
  assert.deepEqual(
    [...site.fake.maps.name.entries()].filter(([{ name }]) => name.includes('near')),
    [],
  );
});

test("a change of one container on another host reads no other one's record", async (context) => {
  const site = await Site.start();
  for (const at of [2, 3]) site.others.set(`eu2/10.1.0.${at}`, own(`c${at}`));
  const get = context.mock.method(site.others, 'get');
  site.events.onOthers.emit('eu2/10.1.0.2');
  assert.equal(get.mock.callCount(), 1);
});
