/** What leases and watches do when etcd forgets them, and what they leave behind. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { Etcd3 } from 'etcd3';
import { silentLog } from '../../core/index.ts';
import { eventually, until } from '../../core/wait.test-support.ts';
import { EtcdServer } from '../etcd-server.test-support.ts';
import type { Lease, Store, WatchEvent } from '../store.ts';
import { EtcdStore } from './etcd-store.ts';
import { EtcdWatch, type EtcdWatchOptions } from './watch.ts';

const server = await EtcdServer.start();
const direct = new Etcd3({ hosts: server.directUrl });
after(() => {
  direct.close();
  return server[Symbol.asyncDispose]();
});

function open(t: TestContext, prefix: string): Store {
  const store = new EtcdStore({ urls: [server.url], prefix, log: silentLog });
  t.after(() => store.close());
  return store;
}

/** Waits until etcd serves this number of watches. */
function untilWatches(count: number): Promise<void> {
  return eventually(async () => {
    const metrics = await (await fetch(`${server.directUrl}/metrics`)).text();
    assert.equal(Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(metrics)?.[1]), count);
  });
}

test('a lost lease restores exactly the keys that are still under it', async (t) => {
  const store = open(t, '/restored/');
  const [lease, other, revoked] = [await store.lease(60), await store.lease(60), await store.lease(60)];
  const lose = async (lost: Lease, key: string): Promise<void> => {
    const { kvs } = await direct.get(`/restored/${key}`).exec();
    await direct.leaseClient.leaseRevoke({ ID: kvs[0]!.lease });
    await assert.rejects(store.put(key, 'rejected', { lease: lost }));
  };
  await store.put('revoked', 'old', { lease: revoked });
  for (const key of ['applied', 'deleted', 'moved', 'put', 'swapped', 'unswapped', 'written last'])
    await store.put(key, 'old', { lease });
  await store.apply([{ put: 'applied', value: 'new' }]);
  await store.delete('deleted');
  await store.put('moved', 'new', { lease: other });
  await store.put('put', 'new');
  await store.compareAndSwap('swapped', 'new', await store.revisionOf('swapped'));
  await store.compareAndSwap('unswapped', 'new', 1);
  await lose(revoked, 'revoked');
  await revoked.revoke().catch(() => {});
  await lose(lease, 'written last');
  await until('the keys are back', async () => (await store.get('written last')) !== undefined);
  assert.deepEqual(
    (await store.list('')).map(({ key, value }) => `${key}=${String(value)}`),
    ['applied=new', 'moved=new', 'put=new', 'swapped=new', 'unswapped=old', 'written last=old'],
  );
});

test('an entry that is too large is refused, and an empty batch changes nothing', async (t) => {
  const store = open(t, '/large/');
  store.watch('', () => {});
  await until('the watch is accepted', () => store.isConnected === true);
  await assert.rejects(store.put('a', 'x'.repeat(1_700_000)), { code: 'ENTRY_TOO_LARGE' });
  assert.equal(store.isConnected, true, 'a refusal is no outage');
  await store.apply([]);
  await store.probe();
  assert.deepEqual(await store.list(''), []);
  await store.close();
  assert.equal(store.isConnected, false);
  await assert.rejects(store.probe());
});

test('a watch from a revision that etcd no longer has, or does not have yet, starts with a resync', async (t) => {
  const store = open(t, '/resumed/');
  const first = await store.put('a', 1);
  await store.put('a', 2);
  const revision = await store.put('a', 3);
  await direct.kv.compact({ revision, physical: true });
  for (const from of [first, revision + 1000]) {
    const event = await new Promise((resolve) => store.watch('', resolve, from));
    assert.deepEqual(event, { type: 'resync', entries: [{ key: 'a', value: 3, revision }], revision });
  }
});

test('a closed watch ends in etcd, and one that is closed at once gets no event', async (t) => {
  const store = open(t, '/closed/');
  const events: WatchEvent[] = [];
  await untilWatches(0);
  store.watch('', (event) => events.push(event)).close();
  const [one, other] = [store.watch('', () => {}), store.watch('', () => {})];
  await untilWatches(2);
  one.close();
  await untilWatches(1);
  assert.equal(store.isConnected, true);
  other.close();
  await untilWatches(0);
  assert.deepEqual([store.isConnected, events], [false, []]);
});

/** Starts a watch of a prefix without entries. `interrupt` breaks its connection, and waits until it has a new one. */
async function follow(t: TestContext, prefix: string, head: EtcdWatchOptions['head']) {
  const keys = new Etcd3({ hosts: server.url });
  const types: string[] = [];
  const seen = { types, attempts: 0 };
  const watch = new EtcdWatch({
    keys,
    prefix,
    onEvent: ({ type }) => void types.push(type),
    list: async () => ({ entries: [], revision: Number((await direct.get(prefix).exec()).header.revision) }),
    head: () => (seen.attempts++, head()),
    onClose: () => {},
    log: silentLog,
  });
  t.after(() => {
    watch.close();
    keys.close();
  });
  watch.start(undefined);
  await until('the watch is accepted', () => watch.isConnected);
  const interrupt = async (): Promise<void> => {
    const before = seen.attempts;
    server.cut();
    await until('the watch continues', () => seen.attempts > before && watch.isConnected);
  };
  return { types, interrupt };
}

test('a watch lists all entries again if etcd was restored from a backup, even with a later revision', async (t) => {
  let history = 'first';
  const { types, interrupt } = await follow(t, '/backup/', async () => ({ revision: Infinity, history }));
  history = 'restored';
  await interrupt();
  assert.deepEqual(types, ['resync', 'resync']);
});

test('a watch repeats a start that fails, and lists all entries after three attempts without an event', async (t) => {
  let calls = 0;
  const { types, interrupt } = await follow(t, '/stuck/', async () => {
    if (calls++ === 0) throw new Error('no answer');
    return { revision: Infinity, history: 'same' };
  });
  for (let round = 0; round < 3; round++) await interrupt();
  assert.deepEqual(types.slice(0, 2), ['resync', 'resync']);
});

test('a watch that has missed entries gets them, although together they are larger than one message', async (t) => {
  const store = open(t, '/pages/');
  const [first, value] = [await store.put('first', 1), 'x'.repeat(1_450_000)];
  for (let number = 0; number < 24; number++) await store.put(`large/${number}`, value);
  const keys = new Set<string>();
  const onEvent = (event: WatchEvent): void => {
    if (event.type === 'delete') return;
    for (const { key } of event.type === 'put' ? [event.entry] : event.entries) keys.add(key);
  };
  store.watch('large/', onEvent, first);
  await until('the watch has all entries', () => keys.size === 24);
});

test('a watch gets what it has missed in an outage, although etcd is 600 ms away afterwards', async (t) => {
  const store = open(t, '/distant/');
  let events = '';
  store.watch('', (event) => (events += JSON.stringify(event)));
  await until('the watch is accepted', () => store.isConnected === true);
  t.after(() => (server.roundTripMs = 0));
  server.maxBytes = 0;
  await assert.rejects(store.probe());
  await direct.put('/distant/permission').value('"withdrawn"');
  [server.maxBytes, server.roundTripMs] = [Infinity, 600];
  await until('the change arrives', () => events.includes('withdrawn'));
});

test('a store follows a change of its URLs, with its watches and leases', async (t) => {
  const urls = [server.url];
  const store = new EtcdStore({ urls, prefix: '/moved/', log: silentLog });
  t.after(() => store.close());
  const [lease, keys] = [await store.lease(60), [] as string[]];
  store.watch('', (event) => keys.push(event.type === 'put' ? event.entry.key : event.type));
  await until('the watch has begun', () => keys.length > 0);
  urls.splice(0, 1, 'http://127.0.0.1:1');
  await assert.rejects(store.probe(), /127.0.0.1:1/);
  urls.splice(0, 1, server.directUrl);
  await eventually(() => store.put('leased', 1, { lease }));
  await until('the watch has the change', () => keys.includes('leased'));
});
