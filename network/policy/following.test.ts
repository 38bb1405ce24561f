/** A host follows the policy of its cluster. The tests send the events of the watch, and change the shared store. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HostError } from '../../base/core/index.ts';
import type { WatchEvent } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { Host, namesOf, rulesOf } from './host.test-support.ts';
import { POLICY_KEY, type PolicyState, readState } from './state.ts';

async function setUp() {
  const shared = memoryStore();
  let onEvent: (event: WatchEvent) => void;
  shared.watch = (_key, listener) => ((onEvent = listener), { close() {} });
  const host = await Host.start(shared);
  host.applied.length = 0;
  /** Writes the policy as another host would, and returns the event. */
  const write = async (...names: string[]): Promise<WatchEvent> => {
    const revision = (await shared.revisionOf(POLICY_KEY)) + 2;
    await shared.put(POLICY_KEY, { revision, rules: rulesOf(...names) });
    return { type: 'put', entry: (await shared.get(POLICY_KEY))! };
  };
  /** Resolves when the host has handled the events. */
  const send = async (...events: WatchEvent[]): Promise<void> => {
    for (const event of events) onEvent(event);
    await host.policy.hasFollowed(0);
  };
  const published = async (): Promise<string | undefined> => {
    const state = (await shared.get(POLICY_KEY))?.value as PolicyState | undefined;
    return state && namesOf(state.rules);
  };
  return { shared, host, policy: host.policy, write, send, published };
}

const RESYNC: WatchEvent = { type: 'resync', entries: [], revision: 1 };

test('of several changes that arrive at once only the last is applied, and a late one is ignored', async () => {
  const { host, write, send } = await setUp();
  const [first, second, third] = [await write('a'), await write('b'), await write('c')];
  await send(first, second);
  await send(first);
  assert.deepEqual(host.applied, ['b']);
  await send(third);
  assert.deepEqual(host.applied, ['b', 'c']);
});

test("a late event does not undo this host's own change, and the event of that change applies nothing", async () => {
  const { shared, host, write, send } = await setUp();
  const late = await write('a');
  await host.add('b');
  await send(late);
  await send({ type: 'put', entry: (await shared.get(POLICY_KEY))! });
  assert.deepEqual(host.applied, ['a b']);
});

test('after a resync, the policy of a store that was restored from a backup applies, although its revision is known', async () => {
  const { shared, host, write, send } = await setUp();
  await send(await write('a'));
  await shared.delete(POLICY_KEY);
  await send(RESYNC, await write('restored'));
  assert.equal(host.names, 'restored');
});

test('listeners follow the policy of the cluster, and the host keeps a copy and knows which entry it has', async () => {
  const { host, policy, write, send } = await setUp();
  const followed: string[] = [];
  policy.onApplied.add(async () => void followed.push(host.names));
  const known = (): Promise<boolean[]> => Promise.all([0, 1, 2].map((each) => policy.hasFollowed(each)));
  assert.deepEqual([await known(), policy.isCaughtUp], [[true, false, false], false]);
  await send(await write('a'));
  assert.deepEqual([await known(), policy.isCaughtUp, followed], [[false, true, false], true, ['a']]);
  assert.equal((await Host.start(undefined, host.local)).names, 'a');
});

test('a repair applies the policy of the cluster only if that has failed before', async () => {
  const { host, policy, write, send } = await setUp();
  host.isFull = true;
  await send(await write('a'));
  assert.equal(policy.problem, 'too large');
  host.isFull = false;
  await policy.repair();
  await write('b');
  await policy.repair();
  assert.deepEqual([host.names, policy.problem], ['a', undefined]);
});

test('a policy that this host cannot enforce is not written to the shared store', async () => {
  const { host, published } = await setUp();
  host.isFull = true;
  await assert.rejects(host.add('a'), /too large/);
  assert.equal(await published(), undefined);
});

test('a change succeeds although the host cannot keep its copy', async () => {
  const { host, published } = await setUp();
  host.local.put = () => Promise.reject(new Error('disk full'));
  await host.add('a');
  assert.deepEqual([host.names, await published()], ['a', 'a']);
});

test('a host publishes its policy to a store without one, unless it has no rules or another host is first', async () => {
  const { shared, host, write, send, published } = await setUp();
  await send(RESYNC);
  assert.equal(await published(), undefined);
  await host.add('own');
  await shared.delete(POLICY_KEY);
  await send(RESYNC);
  assert.equal(await published(), 'own');
  await shared.delete(POLICY_KEY);
  shared.create = () => write('first').then(() => false);
  await send(RESYNC);
  assert.equal(host.names, 'first');
});

test('a new cluster gets the policy of its first host even if that is empty, and a joining host counts what it loses', async () => {
  const [first, second, shared] = [await Host.start(), await Host.start(), memoryStore()];
  await second.add('a');
  assert.deepEqual(
    [await second.policy.countReplaced(shared), await second.policy.hasFollowed(0)],
    [0, false],
  );
  await first.policy.initialize(shared);
  await second.policy.initialize(shared);
  assert.equal(await second.policy.countReplaced(shared), 1);
  await shared.put(POLICY_KEY, second.policy.state);
  assert.equal(await second.policy.countReplaced(shared), 0);
});

test('a write without a response fails if it had no effect, and has an unknown outcome if the store stays away', async () => {
  const { shared, host } = await setUp();
  const fail = (reason: Error, isAway: boolean): void => {
    shared.get = async () => undefined;
    shared.compareAndSwap = () => {
      if (isAway) shared.get = () => Promise.reject(reason);
      return Promise.reject(reason);
    };
  };
  const lost = new HostError('STORE_UNREACHABLE', 'no answer');
  fail(lost, false);
  await assert.rejects(host.add('a'), lost);
  fail(lost, true);
  await assert.rejects(host.add('a'), { code: 'OUTCOME_UNKNOWN' });
  fail(new Error('too long'), true);
  await assert.rejects(host.add('a'), { message: 'too long' });
  assert.deepEqual(host.applied, []);
});

test('a shared entry needs a revision and a list of rules', () => {
  for (const value of [undefined, null, 'text', { revision: '2', rules: [] }, { revision: 2, rules: {} }])
    assert.equal(readState(value), undefined);
  assert.deepEqual(readState({ revision: 2, rules: [], rollbackTo: 'x' }), { revision: 2, rules: [] });
});

test('a damaged entry is a problem that says what to do, until the entry is gone', async () => {
  const { shared, policy } = await setUp();
  await shared.put(POLICY_KEY, 'text');
  await policy.catchUp();
  assert.match(policy.problem ?? '', /damaged: import the policy again/);
  await shared.delete(POLICY_KEY);
  await policy.repair();
  assert.equal(policy.problem, undefined);
});
