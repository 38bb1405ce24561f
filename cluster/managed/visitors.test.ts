import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test, type TestContext } from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import type { Store, WatchEvent } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { loadSigning } from '../certificates/load.ts';
import { acceptVisitor, announceVisitors, proveMembership, Visitors } from './visitors.ts';

const HOST = { address: '192.0.2.2', addresses: ['198.51.100.2'] };

/** Returns a store whose watches report each change at once. */
function watchedStore(): Store {
  const inner = memoryStore();
  const events = new Listeners<[key: string, event: WatchEvent]>();
  return {
    ...inner,
    put: (key, value) => {
      events.emit(key, { type: 'put', entry: { key, value, revision: 1 } });
      return inner.put(key, value);
    },
    delete: (key) => {
      events.emit(key, { type: 'delete', key, revision: 1 });
      return inner.delete(key);
    },
    watch: (prefix, onEvent) => {
      events.add((key, event) => void (key.startsWith(prefix) && onEvent(event)));
      return inner.watch(prefix, onEvent);
    },
  };
}

function open(context: TestContext) {
  const store = watchedStore();
  const visitors = new Visitors(store, 'hosts/');
  context.after(() => visitors.close());
  const clock = { now: Date.now() };
  const expect = (current: Visitors['current']): void => assert.deepEqual(visitors.current, current);
  const pass = (ms: number): void => {
    clock.now += ms;
    const now = context.mock.method(Date, 'now', () => clock.now);
    visitors.update();
    now.mock.restore();
  };
  return { store, expect, pass };
}

test('twelve admitted hosts are visitors until they have a record, or for an hour', async (context) => {
  const { store, expect, pass } = open(context);
  const addresses = Array.from({ length: 12 }, (_, at) => `192.0.2.${10 + at}`);
  await Promise.all(addresses.map((address) => announceVisitors(store, [address, 'no address'])));
  expect(addresses);
  await store.put('hosts/a/links', { ...HOST, address: addresses[0] });
  expect(addresses.slice(1));
  pass(2 * 3_600_000);
  expect([]);
});

test('a host that leaves stays a visitor for a minute', async (context) => {
  const { store, expect, pass } = open(context);
  await store.put('hosts/a/links', HOST);
  expect([]);
  await store.delete('hosts/a/links');
  expect(['192.0.2.2', '198.51.100.2']);
  pass(1_800_000);
  expect([]);
});

test('only the key of a valid certificate of the cluster makes a new address a visitor', async (context) => {
  const { store, expect } = open(context);
  const { createAuthority, createHostPair } = await loadSigning();
  const [authority, foreign] = [await createAuthority('a'), await createAuthority('a')];
  const subject = { name: 'one', addresses: ['192.0.2.2'] };
  const [own, other] = [await createHostPair(authority, subject), await createHostPair(foreign, subject)];
  const visit = (proof: unknown, source = '192.0.2.66'): Promise<void> =>
    acceptVisitor(store, authority.certificate, { proof, source });
  for (const proof of [undefined, {}, proveMembership(other), proveMembership({ ...own, key: other.key })])
    await assert.rejects(visit(proof), { code: 'JOIN_REFUSED' });
  await visit(proveMembership(own), '192.0.2.7');
  await store.put(`trust/revoked/${new X509Certificate(own.certificate).serialNumber}`, '');
  await assert.rejects(visit(proveMembership(own)), { code: 'JOIN_REFUSED' });
  expect(['192.0.2.7']);
});

test('an announcement removes those that have ended', async () => {
  const store = memoryStore();
  await store.put('trust/visitors/192.0.2.7', 1);
  for (const address of ['192.0.2.8', '192.0.2.9']) await announceVisitors(store, [address]);
  assert.deepEqual(
    (await store.list('')).map(({ key }) => key),
    ['trust/visitors/192.0.2.8', 'trust/visitors/192.0.2.9'],
  );
});

test('a resync replaces the hosts and adds the announcements, and only a change is reported', () => {
  const watches = new Map<string, (event: WatchEvent) => void>();
  const watch: Store['watch'] = (prefix, onEvent) => (
    watches.set(prefix, onEvent),
    { close: () => watches.delete(prefix) }
  );
  const visitors = new Visitors({ ...memoryStore(), watch }, 'hosts/');
  const resync = (prefix: string, name: string, value: unknown): unknown[] => {
    watches.get(prefix)!({
      type: 'resync',
      entries: [{ key: prefix + name, value, revision: 1 }],
      revision: 1,
    });
    return [visitors.current, visitors.onChange.count];
  };
  assert.deepEqual(resync('trust/visitors/', '192.0.2.7', Infinity), [['192.0.2.7'], 1]);
  assert.deepEqual(resync('hosts/', 'b', { address: '192.0.2.7' }), [[], 2]);
  for (let round = 0; round < 2; round++) assert.deepEqual(resync('hosts/', 'a', HOST), [['192.0.2.7'], 3]);
  visitors.close();
  assert.equal(watches.size, 0);
});
