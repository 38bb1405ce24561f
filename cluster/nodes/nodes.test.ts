import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { Nodes } from './nodes.ts';

const FACTS = { address: '192.0.2.1', version: '1', subnets: [], canStore: false };

function open(store: Store, name: string, id = name): Nodes {
  const nodes = new Nodes({ store, name, id, log: silentLog });
  nodes.open();
  return nodes;
}

test('lists all running hosts with their latest data', async () => {
  const store = await temporaryStore();
  const [one, two] = [open(store, 'one'), open(store, 'two')];
  await one.publish(FACTS);
  await two.publish({ ...FACTS, address: '192.0.2.2' });
  await one.publish({ ...FACTS, version: '2' });
  const expected = [
    { name: 'one', isLocal: false, ...FACTS, version: '2' },
    { name: 'two', isLocal: true, ...FACTS, address: '192.0.2.2' },
  ];
  assert.deepEqual(two.list(), expected);
  let changes = 0;
  two.onPresence.add(() => void changes++);
  await one.close();
  assert.deepEqual([two.list(), changes], [[expected[1]], 1]);
  await two.close();
});

test('a host that withdraws frees its name at once, but not that of a namesake, and can come back', async () => {
  const store = await temporaryStore();
  const [leaving, other, namesake] = [open(store, 'web'), open(store, 'db'), open(store, 'web', 'b')];
  await leaving.publish(FACTS);
  await namesake.withdraw();
  assert.ok(other.isPresent('web'));
  await leaving.withdraw();
  await leaving.publish(FACTS);
  assert.ok(!other.isPresent('web'));
  leaving.resume();
  await leaving.publish(FACTS);
  assert.ok(other.isPresent('web'));
  for (const each of [leaving, other, namesake]) await each.close();
});

test('refuses the name of another host while that is running', async () => {
  const store = await temporaryStore();
  const [first, clone] = [open(store, 'web', 'a'), open(store, 'web', 'b')];
  await first.publish(FACTS);
  await assert.rejects(clone.publish(FACTS), /the host at 192\.0\.2\.1 has the name "web" too/);
  await first.publish({ ...FACTS, version: '2' });
  await first.close();
  await clone.publish(FACTS);
  assert.equal(clone.namesake, undefined);
  await clone.close();
});

test('a host is lost if it is missing for 30 seconds, also if it was never present', async () => {
  const store = await temporaryStore();
  let now = 0;
  const nodes = new Nodes({ store, name: 'one', id: 'one', log: silentLog, clock: { now: () => now } });
  await store.put('nodes/two', { ...FACTS, id: 'two' });
  nodes.open();
  await store.get('nodes/two'); // the first event arrives before
  const lost = (): boolean[] => ['two', 'never-seen'].map((name) => nodes.isLost(name));
  now = 20_000;
  await store.delete('nodes/two');
  assert.deepEqual(lost(), [false, false]);
  now = 31_000;
  assert.deepEqual(lost(), [false, true]);
  now = 51_000;
  assert.deepEqual(lost(), [true, true]);
  await store.put('nodes/two', { ...FACTS, id: 'two' });
  assert.deepEqual(lost(), [false, true]);
  await nodes.close();
});

for (const name of ['original', 'copy'])
  test(`refuses a copy of a running host that has the name "${name}"`, async () => {
    const store = await temporaryStore();
    const [original, copy] = [open(store, 'original', 'a'), open(store, name, 'a')];
    await original.publish(FACTS);
    await original.publish({ ...FACTS, address: '192.0.2.3' });
    const facts = { ...FACTS, address: '192.0.2.2' };
    await assert.rejects(copy.publish(facts), /host original at 192\.0\.2\.3 has the id of this host/);
    await original.publish(FACTS);
    await original.close();
    await copy.publish(facts);
    await copy.close();
  });

test('a host whose name has changed is no copy of itself while its former entry exists', async () => {
  const store = await temporaryStore();
  const [killed, renamed] = [open(store, 'before', 'a'), open(store, 'after', 'a')];
  await killed.publish(FACTS);
  await assert.doesNotReject(renamed.publish(FACTS));
  await Promise.all([killed.close(), renamed.close()]);
});
