import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { after, test } from 'node:test';
import { Etcd3 } from 'etcd3';
import { silentLog } from '../../core/index.ts';
import { longTest, sized } from '../../core/long.test-support.ts';
import { until } from '../../core/wait.test-support.ts';
import { storeConformance } from '../store-conformance.test-support.ts';
import type { Store, WatchEvent } from '../store.ts';
import { EtcdServer } from '../etcd-server.test-support.ts';
import { EtcdStore } from './etcd-store.ts';

const server = await EtcdServer.start();
after(() => server[Symbol.asyncDispose]());
let count = 0;
const BREAKS = sized(2, 6);

function open(prefix = `/test${++count}/`): Store {
  return new EtcdStore({ urls: [server.url], prefix, log: silentLog });
}

storeConformance('etcd', async () => {
  const prefix = `/test${++count}/`;
  const subject = {
    store: open(prefix),
    async restart(): Promise<Store> {
      await subject.store.close();
      subject.store = open(prefix);
      return subject.store;
    },
    dispose: (): Promise<void> => subject.store.close(),
  };
  return subject;
});

/** Collects the entries that a watcher receives. */
function follow(store: Store): { keys: () => string; resyncs: () => number } {
  const entries = new Map<string, unknown>();
  let resyncs = 0;
  store.watch('', (event: WatchEvent) => {
    if (event.type === 'put') entries.set(event.entry.key, event.entry.value);
    else if (event.type === 'delete') entries.delete(event.key);
    else {
      resyncs++;
      entries.clear();
      for (const { key, value } of event.entries) entries.set(key, value);
    }
  });
  return {
    keys: () =>
      [...entries]
        .map(([key, value]) => `${key}=${String(value)}`)
        .toSorted()
        .join(),
    resyncs: () => resyncs,
  };
}

/** Waits until a write succeeds again. */
async function recovered(store: Store): Promise<void> {
  await until('a write succeeds', async () => {
    try {
      await store.put('recovered', 1);
      await store.delete('recovered');
      return true;
    } catch {
      return false;
    }
  });
}

test('lists more entries than fit into one response', async () => {
  const store = open();
  for (let first = 0; first < 1200; first += 100)
    await store.apply(Array.from({ length: 100 }, (_, n) => ({ put: `key${first + n}`, value: n })));
  assert.equal(new Set((await store.list('key')).map(({ key }) => key)).size, 1200);
  await store.close();
});

test('a watch loses nothing when connections break or the server is killed', async () => {
  const [reader, writer] = [open('/shared/'), open('/shared/')];
  const seen = follow(reader);
  for (let round = 0; round < BREAKS; round++) {
    await writer.put(`before${round}`, round);
    if (round % 2 === 0) server.cut();
    else {
      await server.kill();
      await server.run();
    }
    await recovered(writer);
    await writer.put(`after${round}`, round);
    await writer.delete(`before${round}`);
    await until('the watch continues', () => seen.keys().includes(`after${round}`));
  }
  const expected = Array.from({ length: BREAKS }, (_, round) => `after${round}=${round}`).join();
  await until('all events', () => seen.keys() === expected);
  assert.equal(seen.resyncs(), 1);
  await Promise.all([reader.close(), writer.close()]);
});

test('a store is connected only while it has a watch that etcd serves', async () => {
  const store = open();
  assert.equal(store.isConnected, false);
  follow(store);
  await until('the watch is accepted', () => store.isConnected === true);
  await server.kill();
  await until('the watch has ended', () => store.isConnected === false);
  await server.run();
  await until('the watch continues', () => store.isConnected === true);
  await store.close();
});

test('a watch lists all entries again if etcd has compacted the events that it missed', async () => {
  const [reader, writer] = [open('/compacted/'), open('/compacted/')];
  const seen = follow(reader);
  await writer.put('a', 1);
  await until('the first event', () => seen.keys() === 'a=1');
  server.stall();
  server.cut();
  const direct = new Etcd3({ hosts: server.directUrl });
  await direct.put('/compacted/b').value('2');
  const { header } = await direct.delete().key('/compacted/a').exec();
  await direct.kv.compact({ revision: header.revision, physical: true });
  await direct.put('/compacted/c').value('3');
  direct.close();
  server.resume();
  await until('the missed changes', () => seen.keys() === 'b=2,c=3');
  await Promise.all([reader.close(), writer.close()]);
});

test('watches continue after an interruption if etcd has compacted the last event of one of them', async () => {
  const [reader, writer] = [open('/quiet/'), open('/quiet/')];
  const changes = { quiet: 0, busy: 0 };
  for (const name of ['quiet', 'busy'] as const) reader.watch(name, () => changes[name]++);
  await until('the watches have started', () => changes.quiet === 1 && changes.busy === 1);
  await writer.put('quiet', 0);
  await writer.put('busy', 0);
  const revision = await writer.put('busy', 0);
  await until('all events', () => changes.quiet === 2 && changes.busy === 3);
  const direct = new Etcd3({ hosts: server.directUrl });
  await direct.kv.compact({ revision, physical: true });
  direct.close();
  server.cut();
  await recovered(writer);
  for (let round = 0; round < 5; round++) {
    const before = { ...changes };
    await Promise.all([writer.put('quiet', round), writer.put('busy', round)]);
    await until('later events', () => changes.quiet > before.quiet && changes.busy > before.busy);
  }
  await Promise.all([reader.close(), writer.close()]);
});

test('a lease that etcd has ended is granted again while its holder keeps writing', async () => {
  const holder = open('/busy/');
  const direct = new Etcd3({ hosts: server.directUrl });
  const lease = await holder.lease(30);
  await holder.put('here', 1, { lease });
  const { kvs } = await direct.get('/busy/here').exec();
  await direct.leaseClient.leaseRevoke({ ID: kvs[0]!.lease });
  await until('a write succeeds', () => holder.put('here', 2, { lease }).then(Boolean, () => false));
  assert.equal(await direct.get('/busy/here').string(), '2');
  direct.close();
  await holder.close();
});

test('the renewal of a lease undoes no later write', async () => {
  const holder = open('/renewed/');
  const direct = new Etcd3({ hosts: server.directUrl });
  const lease = await holder.lease(30);
  const keys = Array.from({ length: 40 }, (_, at) => `key${at}`);
  await Promise.all(keys.map((key) => holder.put(key, 1, { lease })));
  const { kvs } = await direct.get('/renewed/key0').exec();
  const seen = follow(holder);
  await direct.leaseClient.leaseRevoke({ ID: kvs[0]!.lease });
  const write = (key: string) =>
    until('a write succeeds', () => holder.put(key, 2, { lease }).then(Boolean, () => false));
  await Promise.all(keys.map(write));
  await holder.put('key-last', 2);
  await until('all events', () => seen.keys().includes('key-last=2'));
  direct.close();
  await holder.close();
  assert.equal(seen.keys().match(/=2/g)?.length, keys.length + 1);
});

longTest('keys under a lease that etcd has ended are written again', async () => {
  const [holder, other] = [open('/leased/'), open('/leased/')];
  const lease = await holder.lease(2);
  await holder.put('here', 1, { lease });
  server.stall();
  await until('the lease has expired', async () => {
    const direct = new Etcd3({ hosts: server.directUrl });
    const found = await direct.get('/leased/here').exists();
    direct.close();
    return !found;
  });
  server.resume();
  await until('the key is back', async () => (await other.get('here').catch(() => undefined))?.value === 1);
  await lease.revoke();
  assert.equal(await other.get('here'), undefined);
  await Promise.all([holder.close(), other.close()]);
});

test('a call over a connection without response fails with one line, and later calls work', async () => {
  const store = open();
  await store.put('a', 1);
  follow(store);
  await until('the watch is accepted', () => store.isConnected === true);
  server.stall();
  await assert.rejects(store.put('a', 2), { code: 'STORE_UNREACHABLE', retryable: true });
  assert.equal(store.isConnected, false);
  await assert.rejects(store.put('unsent', 1), { code: 'STORE_UNREACHABLE' });
  server.resume();
  await recovered(store);
  assert.equal(await store.get('unsent'), undefined, 'no write is sent until etcd answers again');
  await store.close();
});

// waits for several timeouts of the client
longTest('a connection that hangs while it opens is replaced', async (context) => {
  server.cut();
  await new Promise((resolve) => setTimeout(resolve, 100));
  server.stall();
  const store = open();
  context.after(() => {
    server.resume();
    return store.close();
  });
  await assert.rejects(store.get('key'));
  server.resumeNew();
  for (
    let tries = 0;
    await store.probe().then(
      () => false,
      () => true,
    );
    tries++
  )
    assert.ok(tries < 10);
});

test('entries that are no JSON have no value, and do not interrupt a watch', async () => {
  const store = open('/damaged/');
  const seen = follow(store);
  const direct = new Etcd3({ hosts: server.directUrl });
  await direct.put('/damaged/a').value('');
  await direct.put('/damaged/b').value('{');
  await store.put('c', 1);
  await until('all events', () => seen.keys() === 'a=undefined,b=undefined,c=1');
  assert.deepEqual(await store.list('a'), [
    { key: 'a', value: undefined, revision: (await store.get('a'))?.revision },
  ]);
  direct.close();
  await store.close();
});

longTest('a member that does not answer delays only the first request', async () => {
  const sockets: Socket[] = [];
  const hole = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1');
  await once(hole, 'listening');
  const { port } = hole.address() as AddressInfo;
  const urls = [`http://127.0.0.1:${port}`, server.url];
  const store = new EtcdStore({ urls, prefix: '/half/', log: silentLog });
  for (let number = 0; number < 12; number++) await store.put(`key${number}`, number);
  assert.equal((await store.list('key')).length, 12);
  await store.close();
  hole.close();
  for (const socket of sockets) socket.destroy();
});

longTest('a lease that cannot start leaves nothing behind', async () => {
  const store = open('/leases/');
  const direct = new Etcd3({ hosts: server.directUrl });
  const leases = async (): Promise<string[]> =>
    (await direct.leaseClient.leaseLeases()).leases.map(({ ID }) => ID);
  const before = await leases();
  await server.kill();
  await assert.rejects(store.lease(30));
  await server.run();
  await recovered(store);
  await new Promise((resolve) => setTimeout(resolve, 1500));
  // leases of other tests may expire meanwhile
  assert.deepEqual(
    (await leases()).filter((id) => !before.includes(id)),
    [],
  );
  direct.close();
  await store.close();
});

test('a watch lists all entries again if etcd has lost its data', async () => {
  const store = open('/lost/');
  const seen = follow(store);
  for (let number = 0; number < 5; number++) await store.put('a', number);
  await until('the events', () => seen.keys() === 'a=4');
  await server.forget();
  await recovered(store);
  await store.put('b', 1);
  await until('the new data', () => seen.keys() === 'b=1');
  await store.close();
});
