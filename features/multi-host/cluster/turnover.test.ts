import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { monotonicClock, silentLog } from '../../../base/core/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { type Reachability, Silence } from '../../../cluster/index.ts';
import { Turnover } from './turnover.ts';

/** Returns a cluster of this host and of `old`, which runs at 192.0.2.2. */
function cluster(t: TestContext) {
  const world = {
    ...{ ms: 0, isConnected: true, hasEntry: true, state: 'reachable' as Reachability | undefined },
    ...{ evicted: [] as string[], onTurn: async () => true, onEvict: async () => {}, releases: 0 },
  };
  t.mock.reset(); // A test may build several clusters.
  t.mock.method(monotonicClock, 'now', () => world.ms);
  const [store, hosts] = [memoryStore(), new Map(Object.entries({ me: '192.0.2.1', old: '192.0.2.2' }))];
  const silence = new Silence({
    isConnected: () => world.isConnected,
    hasEntry: (name) => name === 'me' || world.hasEntry,
    reachability: (name) => (name === 'me' ? undefined : world.state),
  });
  const turnover = new Turnover({
    ...{ store, node: 'me', silence, hosts: () => hosts, log: silentLog },
    turn: { take: () => world.onTurn(), release: async () => void world.releases++ },
    evict: (name) => (hosts.delete(name), world.evicted.push(name), world.onEvict()),
  });
  const pass = (seconds: number, change: Partial<typeof world> = {}): void => {
    silence.review(Object.assign(world, change) && hosts.keys());
    world.ms += seconds * 1000;
  };
  const apply = async (name: string, address: string, mayReplace = true): Promise<string> => {
    try {
      turnover.requireRoom({ name, address }, mayReplace);
      return 'admitted';
    } catch (error) {
      await setImmediate();
      return (error as { code: string }).code;
    }
  };
  return { world, store, hosts, turnover, pass, apply };
}

const DEAD = { state: 'unreachable', hasEntry: false } as const;

for (const [what, name, address] of [
  ['name', 'old', '192.0.2.3'],
  ['address', 'new', '192.0.2.2'],
] as const)
  test(`a successor with the ${what} of a dead host replaces it after 30 s, and only if it asks to`, async (t) => {
    const { world, pass, apply } = cluster(t);
    pass(29, DEAD);
    assert.deepEqual([await apply(name, address), world.evicted], ['JOIN_PENDING', []]);
    pass(1);
    assert.deepEqual([await apply(name, address, false), world.evicted], ['JOIN_REFUSED', []]);
    assert.deepEqual([await apply(name, address), world.evicted], ['JOIN_PENDING', ['old']]);
    assert.equal(await apply(name, address), 'admitted');
  });

for (const [condition, change] of [
  ['its agent is stopped', { hasEntry: false }],
  ['only its tunnel is blocked', { state: 'unreachable' }],
  ['it answers no probes, but has its entry', { state: undefined }],
  ['this host is the one that is cut off', { ...DEAD, isConnected: false }],
] as const)
  test(`no host is replaced or removed if ${condition}`, async (t) => {
    const { world, store, turnover, pass, apply } = cluster(t);
    await store.put('temporary/old', { seconds: 60 });
    pass(600, change);
    await turnover.removeTemporary();
    assert.deepEqual([await apply('old', '192.0.2.3'), world.evicted], ['JOIN_PENDING', []]);
    assert.equal(await apply('me', '192.0.2.3'), 'JOIN_REFUSED');
  });

test('a host is evicted only if it is temporary, and a sign of life starts its time again', async (t) => {
  const { world, store, turnover, pass } = cluster(t);
  pass(600, DEAD);
  await turnover.removeTemporary();
  await store.put('temporary/old', { seconds: 60 });
  pass(1, { state: 'reachable' });
  pass(59, DEAD);
  await turnover.removeTemporary();
  assert.deepEqual(world.evicted, []);
  pass(1);
  await turnover.removeTemporary();
  assert.deepEqual([world.evicted, (await store.get('silent/old'))?.value], [['old'], true]);
});

test('a host is not evicted out of turn, or after a successor has got its name', async (t) => {
  const { world, store, pass, apply } = cluster(t);
  await store.put('claims/identities 1', { id: 'first', name: 'old' });
  pass(60, { ...DEAD, onTurn: async () => false });
  await apply('old', '192.0.2.3');
  world.onTurn = async () => (await store.put('claims/identities 1', { id: 'second', name: 'old' })) > 0;
  await apply('old', '192.0.2.3');
  assert.deepEqual(world.evicted, []);
});

test('a refusal says whether the name or the address is taken, and whether that host runs', (t) => {
  const { turnover, pass } = cluster(t);
  const refuses = (name: string, address: string, message: RegExp): void =>
    assert.throws(() => turnover.requireRoom({ name, address }, false), { code: 'JOIN_REFUSED', message });
  refuses('old', '192.0.2.3', /has a host old already; start the agent with --node-name$/);
  refuses('new', '192.0.2.2', /has the host old at 192.0.2.2 already; give this one another address$/);
  pass(1, DEAD);
  refuses('old', '192.0.2.3', /has a host old that does not run/);
});

test('a successor waits until the eviction has ended, which runs once and lets no replaced host return', async (t) => {
  const { world, store, hosts, pass, apply } = cluster(t);
  const events = new EventEmitter();
  const turn = once(events, 'turn').then(() => true);
  pass(60, { ...DEAD, onTurn: () => turn });
  await apply('old', '192.0.2.3');
  await apply('old', '192.0.2.3');
  const put = t.mock.method(store, 'put');
  world.onEvict = async () => void (await once(events, 'evicted'));
  events.emit('turn');
  await setImmediate();
  assert.deepEqual([hosts.has('old'), await apply('old', '192.0.2.3')], [false, 'JOIN_PENDING']);
  events.emit('evicted');
  await setImmediate();
  assert.deepEqual(
    [await apply('old', '192.0.2.3'), world.releases, put.mock.callCount()],
    ['admitted', 1, 0],
  );
});

test('a host is not evicted if it returns, or another host evicts it, while this one waits for its turn', async (t) => {
  const { world, hosts, pass, apply } = cluster(t);
  for (const meanwhile of [() => (world.hasEntry = true), () => hosts.delete('old')]) {
    pass(60, { ...DEAD, onTurn: async () => (meanwhile(), true) });
    await apply('old', '192.0.2.3');
  }
  assert.deepEqual([world.evicted, world.releases], [[], 2]);
});

test('the store is not read while no host is silent, and no turn is taken before a host is due', async (t) => {
  const { world, store, turnover, pass } = cluster(t);
  await store.put('temporary/old', { seconds: 60 });
  const list = t.mock.method(store, 'list');
  await turnover.removeTemporary();
  assert.equal(list.mock.callCount(), 0);
  pass(59, DEAD);
  await turnover.removeTemporary();
  assert.equal(world.releases, 0);
});

test("a host's silence begins with its last sign of life: its entry, unless probes have missed it before", async (t) => {
  for (const [state, evicted] of [
    ['unreachable', ['old']],
    [undefined, []],
  ] as const) {
    const { world, pass, apply } = cluster(t);
    pass(60, { state });
    pass(1, { hasEntry: false });
    await apply('old', '192.0.2.3');
    assert.deepEqual(world.evicted, evicted);
  }
});
