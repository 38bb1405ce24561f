import assert from 'node:assert/strict';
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
    ...{ evicted: [] as string[], onTurn: async () => true },
  };
  t.mock.method(monotonicClock, 'now', () => world.ms);
  const [store, hosts] = [memoryStore(), new Map(Object.entries({ me: '192.0.2.1', old: '192.0.2.2' }))];
  const silence = new Silence({
    isConnected: () => world.isConnected,
    hasEntry: (name) => name === 'me' || world.hasEntry,
    reachability: (name) => (name === 'me' ? undefined : world.state),
  });
  const turnover = new Turnover({
    ...{ store, node: 'me', silence, hosts: () => hosts, log: silentLog },
    turn: { take: () => world.onTurn(), release: async () => {} },
    evict: async (name) => void (hosts.delete(name), world.evicted.push(name)),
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
  return { world, store, turnover, pass, apply };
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
