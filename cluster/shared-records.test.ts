import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { mock, test } from 'node:test';
import { temporaryFolder } from '../base/core/folder.test-support.ts';
import { temporaryStore } from '../base/kvstore/embedded/files.test-support.ts';
import type { Store } from '../base/kvstore/index.ts';
import { SharedRecords } from './shared-records.ts';

const folder = temporaryFolder();

/** Returns the options of a host whose journal no earlier process has written. */
function optionsOf(store: Store, node: string, local = store) {
  const journals = mkdtempSync(join(folder, 'journals-'));
  return { store, local, journals, prefix: 'things/', node, onChange: () => {} };
}

function open(store: Store, node: string, local = store) {
  let seen: [string, number][] = [];
  const records = new SharedRecords<number>({
    ...optionsOf(store, node, local),
    onChange: (others) => (seen = [...others]),
  });
  records.open();
  return { records, seen: () => seen };
}

test('reads the records of other hosts, and replaces its own after a restart', async () => {
  const store = await temporaryStore();
  const one = open(store, 'one');
  await one.records.publish(new Map([['a', 1], ['b', 2]])); // oxfmt-ignore
  const two = open(store, 'two');
  await two.records.publish(new Map([['a', 3]]));
  assert.deepEqual(two.seen(), [['one/a', 1], ['one/b', 2]]); // oxfmt-ignore
  assert.deepEqual(one.seen(), [['two/a', 3]]);
  one.records.close();
  const again = open(store, 'one');
  await again.records.publish(new Map([['b', 4]]));
  assert.deepEqual(two.seen(), [['one/b', 4]]);
  const before = (await store.get('things/one/b'))?.revision;
  await again.records.publish(new Map([['b', 4]]));
  assert.equal((await store.get('things/one/b'))?.revision, before, 'unchanged records are not written');
  again.records.close();
  two.records.close();
});

test('restores the records from the shared store if there is no local copy', async () => {
  const store = await temporaryStore();
  const local = await temporaryStore();
  const one = open(store, 'one');
  await one.records.publish(new Map([['a', 1]]));
  const restored = async (shared: Store): Promise<[string, number][]> => {
    const options = optionsOf(shared, 'two', local);
    return [...(await new SharedRecords<number>(options).restore())];
  };
  assert.deepEqual(await restored(store), [['one/a', 1]]);
  assert.deepEqual(await restored({ ...store, list: () => Promise.reject(new Error('down')) }), []);
  const isAlive = setInterval(() => {}, 1_000); // the time limit does not keep the process alive
  assert.deepEqual(await restored({ ...store, list: () => new Promise(() => {}) }), []);
  clearInterval(isAlive);
  one.records.close();
  await Promise.all([store.close(), local.close()]);
});

test('restores records that the local copy lacks if the current ones are needed, or no journal was kept', async () => {
  const store = await temporaryStore();
  const [one, two] = [open(store, 'one'), open(store, 'two')];
  await one.records.publish(new Map([['a', 1]]));
  await two.records.keepCopy();
  await one.records.publish(new Map([['a', 1], ['b', 2]])); // oxfmt-ignore
  const restored = async (current: boolean): Promise<string[]> => {
    const options = optionsOf(store, 'two');
    return [...(await new SharedRecords<number>(options).restore({ current })).keys()];
  };
  assert.deepEqual(await restored(false), ['one/a']);
  assert.deepEqual(await restored(true), ['one/a', 'one/b']);
  // A process whose run folder is lost may have put the second record into the datapath.
  const upgraded = new SharedRecords<number>({ ...optionsOf(store, 'two'), journals: join(folder, 'none') });
  assert.deepEqual([...(await upgraded.restore()).keys()], ['one/a', 'one/b']);
  for (const { records } of [one, two]) records.close();
});

test('publishes more records than fit into one transaction', async () => {
  const store = await temporaryStore();
  const { records } = open(store, 'one');
  await records.publish(new Map(Array.from({ length: 250 }, (_, number) => [String(number), number])));
  assert.equal((await store.list('things/one/')).length, 250);
  records.close();
});

test('publishes records again that another host has deleted', async () => {
  const store = await temporaryStore();
  const { records } = open(store, 'one');
  const own = new Map([['a', 1]]);
  await records.publish(own);
  await store.delete('things/one/a');
  await records.publish(own);
  assert.equal((await store.get('things/one/a'))?.value, 1);
  records.close();
});

test('writes only changed records to the local copy', async () => {
  const [store, local] = [await temporaryStore(), await temporaryStore()];
  const [one, two] = [open(store, 'one'), open(store, 'two', local)];
  const revisions = async (): Promise<[string, number][]> =>
    (await local.list('')).map(({ key, revision }) => [key, revision]);
  await one.records.publish(new Map([['a', 1], ['b', 2], ['c', 3]])); // oxfmt-ignore
  await two.records.publish(new Map([['own', 0]]));
  await two.records.keepCopy();
  const before = await revisions();
  assert.deepEqual(before, [['cluster/things/one/a', 1], ['cluster/things/one/b', 1], ['cluster/things/one/c', 1]]); // oxfmt-ignore
  await one.records.publish(new Map([['a', 1], ['b', 4]])); // oxfmt-ignore
  await two.records.keepCopy();
  assert.deepEqual(await revisions(), [['cluster/things/one/a', 1], ['cluster/things/one/b', 2]]); // oxfmt-ignore
  two.records.close();
  const again = open(store, 'two', local);
  assert.deepEqual([...(await again.records.restore())], [['one/a', 1], ['one/b', 4]]); // oxfmt-ignore
  await again.records.publish(new Map());
  await again.records.keepCopy();
  assert.deepEqual((await revisions()).length, 2);
  for (const { records } of [one, again]) records.close();
  for (const each of [store, local]) await each.close();
});

test('deletes the record of a removed container also if the response to its creation was lost', async () => {
  const store = await temporaryStore();
  const one = open(store, 'one');
  await one.records.publish(new Map([['a', 1]]));
  const apply = store.apply.bind(store);
  const { mock: fault } = mock.method(store, 'apply', async (...all: Parameters<typeof apply>) => {
    await apply(...all);
    throw new Error('no answer');
  });
  await assert.rejects(one.records.publish(new Map([['b', 2]])));
  fault.restore();
  await one.records.publish(new Map());
  assert.deepEqual(await store.list('things/'), []);
  await store.put('things/one/late', 3); // a request that has failed long ago
  await one.records.publish(new Map());
  assert.deepEqual(await store.list('things/'), []);
  one.records.close();
});

test('ignores events that are older than the last write', async () => {
  const store = await temporaryStore();
  const watch = store.watch.bind(store);
  const writes: (() => void)[] = [];
  mock.method(store, 'watch', (...[prefix, onEvent]: Parameters<typeof watch>) =>
    watch(prefix, (event) => event.type === 'put' && writes.push(() => onEvent(event))),
  );
  const { records } = open(store, 'one');
  await records.publish(new Map([['a', 1]]));
  const revision = await records.publish(new Map([['a', 2]]));
  writes[0]!();
  assert.equal(await records.publish(new Map([['a', 2]])), revision);
  records.close();
});

test('the local copy also has the records that existed before the first start', async () => {
  const store = await temporaryStore();
  await store.put('things/one/a', 1);
  const records = new SharedRecords(optionsOf(store, 'two'));
  await records.restore();
  await records.keepCopy();
  assert.equal((await store.get('cluster/things/one/a'))?.value, 1);
});

test('records that a host sends itself count until it has written them, but not for names of others', async () => {
  const store = await temporaryStore();
  const { records, seen } = open(store, 'own');
  await store.put('things/one/a', 1);
  await store.put('things/two/b', 2);
  records.receive('one', Object.entries({ b: 3, c: 4 }));
  records.close();
  records.open();
  await store.put('other', 0);
  assert.deepEqual(Object.fromEntries(seen()), { 'two/b': 2, 'one/c': 4 });
  records.receive('one', undefined);
  records.review();
  await store.put('other', 0);
  assert.deepEqual(Object.fromEntries(seen()), { 'two/b': 2, 'one/a': 1 });
});

test('writes large records in transactions that etcd accepts', async () => {
  const store = await temporaryStore();
  const apply = mock.method(store, 'apply');
  const records = new SharedRecords<string>(optionsOf(store, 'one'));
  await records.publish(new Map(Array.from({ length: 100 }, (_, at) => [`name${at}`, 'x'.repeat(20_000)])));
  assert.ok(apply.mock.calls.every((call) => JSON.stringify(call.arguments).length < 1_500_000));
  assert.equal((await store.list('things/')).length, 100);
});

test('the local copy of hundreds of records takes several writes, and a failed one is repeated', async (t) => {
  const store = await temporaryStore();
  await store.apply(Array.from({ length: 600 }, (_, value) => ({ put: `things/one/${value}`, value })));
  const options = optionsOf(store, 'two');
  const records = new SharedRecords<number>(options);
  await records.restore();
  const apply = t.mock.method(store, 'apply');
  apply.mock.mockImplementationOnce(() => Promise.reject(new Error('the disk is full')), 1);
  await assert.rejects(records.keepCopy(), /disk is full/);
  await records.keepCopy();
  assert.deepEqual(
    apply.mock.calls.map(({ arguments: [operations] }) => operations.length),
    [250, 250, 250, 100],
  );
  assert.equal((await store.list('cluster/things/')).length, 600);
});

test('a process that is killed at any change leaves all records to the next one, also without the shared store', async (t) => {
  const store = await temporaryStore();
  const options = optionsOf(store, 'own');
  const down = { ...store, list: () => Promise.reject(new Error('down')) };
  const restart = (): SharedRecords<number> => new SharedRecords({ ...options, store: down });
  const records = new SharedRecords<number>(options);
  const restores = async (expected: object): Promise<void> =>
    assert.deepEqual(Object.fromEntries(await restart().restore()), expected);
  await store.put('things/one/a', 1);
  await records.restore();
  await restores({ 'one/a': 1 });
  await records.keepCopy();
  await store.apply([{ delete: 'things/one/a' }, { put: 'things/one/b', value: 2 }]);
  records.open();
  await records.followed(await store.put('things/one/c', 3), 60_000);
  await restores({ 'one/b': 2, 'one/c': 3 });
  records.close();
  records.receive('two', [['d', 4]]);
  await restores({ 'one/b': 2, 'one/c': 3, 'two/d': 4 });

  const written = records.keepCopy();
  records.receive('two', [['d', 5]]);
  await written;
  const next = restart();
  await next.restore();
  const failing = t.mock.method(store, 'apply', () => Promise.reject(new Error('the disk is full')));
  await assert.rejects(next.keepCopy(), /disk is full/);
  failing.mock.restore();
  await next.keepCopy();
  assert.deepEqual(readdirSync(options.journals), []);
  await restores({ 'one/b': 2, 'one/c': 3, 'two/d': 5 });
});
