/** The record of an unconfirmed change, on this host and in the shared store, and how its end is reported. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { Host, rulesOf } from './host.test-support.ts';
import { type Pending, PENDING_KEY } from './pending.ts';
import { POLICY_KEY } from './state.ts';

const NOT_PENDING = { code: 'POLICY_NOT_PENDING', message: 'no change waits for a confirmation' };
const ROLLED_BACK = 'rolled back an unconfirmed change of the policy';
const EMPTY = { revision: 1, rules: [] };

async function inCluster() {
  const shared = memoryStore();
  const [host, other] = [await Host.start(shared), await Host.start(shared)];
  const record = async (): Promise<Pending | undefined> => (await shared.get(PENDING_KEY))?.value as Pending;
  return { shared, host, other, record };
}

test('a change can be neither confirmed nor undone if none is pending, and not confirmed after its time', async () => {
  const host = await Host.start();
  await assert.rejects(host.rollback.confirm(), NOT_PENDING);
  await assert.rejects(host.rollback.undo(), NOT_PENDING);
  await host.add('a', 60);
  host.advance(60);
  await assert.rejects(host.rollback.confirm(), { message: 'revision 2 was not confirmed in time' });
});

test('each deadline wakes the listeners once, and a refused change does not move it', async () => {
  const host = await Host.start();
  let count = 0;
  host.policy.pending.onDeadline.add(() => void count++);
  await host.add('a');
  await host.add('b', 60);
  host.advance(20);
  await assert.rejects(host.add('c'), { code: 'POLICY_PENDING' });
  assert.deepEqual([count, host.rollback.waiting?.seconds], [1, 40]);
});

test('a confirmation and a rollback are logged and leave no record, and only rollbacks are counted', async () => {
  const { host, record } = await inCluster();
  const records = async (): Promise<unknown[]> => [await record(), await host.local.get(PENDING_KEY)];
  for (const end of [() => host.rollback.confirm(), () => host.rollback.undo(), () => host.pass(60)]) {
    await host.add(`rule${host.policy.revision}`, 60);
    assert.equal((await record())?.revision, host.policy.revision);
    await end();
    assert.deepEqual(await records(), [undefined, undefined]);
  }
  assert.deepEqual(host.logged, ['a pending change of the policy was confirmed', ROLLED_BACK, ROLLED_BACK]);
  assert.deepEqual([host.rollback.count, host.rollback.undone], [2, 5]);
  await host.add('next');
  assert.equal(host.rollback.undone, undefined);
});

test('the confirmation of a change that leaves the rules as they were is no rollback', async () => {
  const host = await Host.start();
  await host.policy.delete('all', { rollbackSeconds: 60 });
  await host.rollback.confirm();
  assert.equal(host.rollback.count, 0);
});

test('a host that has missed the confirmation and the next change does not roll back', async () => {
  const { host, other } = await inCluster();
  await host.add('a', 60);
  await other.rollback.confirm();
  await other.add('b');
  await host.pass(60);
  assert.deepEqual([host.names, host.logged], ['a b', ['a pending change of the policy was replaced']]);
});

test('a host that has not yet received a pending change refuses others, and undoes it with its own', async () => {
  const { shared, host, other } = await inCluster();
  const third = await Host.start(shared);
  await host.add('a', 60);
  await assert.rejects(other.add('b'), { code: 'POLICY_PENDING' });
  await third.add('c', 60);
  await third.pass(60);
  assert.equal(third.names, '');
});

test('the time of an old change does not end a newer one of another host', async () => {
  const { host, other, record } = await inCluster();
  await host.add('a', 60);
  await other.add('b', 600);
  await host.pass(60);
  assert.deepEqual([host.names, host.rollback.waiting?.seconds, (await record())?.revision], ['a b', 600, 3]);
});

test('a rollback on this host alone and that of the cluster count as one', async () => {
  const { host } = await inCluster();
  await host.add('cut', 60);
  await assert.rejects(host.pass(60), { code: 'STORE_UNREACHABLE' });
  assert.deepEqual(
    [host.rollback.count, host.rollback.undone, await host.policy.hasFollowed(1)],
    [1, 2, false],
  );
  await host.pass(0);
  assert.deepEqual([host.rollback.count, host.logged], [1, [`${ROLLED_BACK} on this host`, ROLLED_BACK]]);
});

test('a single host with a full disk still rolls back, and does not report a problem with etcd', async () => {
  const host = await Host.start();
  await host.add('a', 60);
  host.local.put = () => Promise.reject(new Error('disk full'));
  for (const seconds of [60, 1]) await assert.rejects(host.pass(seconds), /disk full/);
  assert.deepEqual([host.names, host.policy.problem, host.logged.length], ['', undefined, 1]);
});

test('the record of a change that could not be stored has no effect, and is deleted after its time', async () => {
  const host = await Host.start();
  const { put } = host.local;
  host.local.put = (key, value) =>
    key === POLICY_KEY ? Promise.reject(new Error('disk full')) : put(key, value);
  await assert.rejects(host.add('a', 60), /disk full/);
  host.local.put = put;
  await host.policy.update(async () => undefined);
  await assert.rejects(host.rollback.undo(), NOT_PENDING);
  assert.deepEqual([host.rollback.waiting, host.logged], [undefined, []]);
  await host.pass(60);
  assert.deepEqual([host.policy.revision, await host.local.get(PENDING_KEY)], [1, undefined]);
});

test('the time that a reboot has taken is stored, and a full disk does not keep the host from starting', async () => {
  const host = await Host.start();
  await host.add('a', 60);
  host.now = { boot: 'second', sinceBoot: 1_000, wall: host.now.wall + 45_000 };
  const { put } = host.local;
  host.local.put = () => Promise.reject(new Error('disk full'));
  await host.restart();
  host.local.put = put;
  await host.restart();
  host.now = { ...host.now, wall: 0 };
  await host.restart();
  assert.equal(await host.pass(0), 15_000);
});

test('a change whose record is damaged or belongs to another one stays in force without a deadline', async () => {
  const record = { previous: EMPTY, revision: 2, seconds: 60 };
  const others = [
    { previous: 'x' },
    { revision: '2' },
    { seconds: '60' },
    { previous: { ...EMPTY, revision: 7 } },
  ];
  for (const change of others) {
    const { shared, host } = await inCluster();
    await shared.put(PENDING_KEY, { ...record, ...change });
    await shared.put(POLICY_KEY, { revision: 2, rules: rulesOf('a'), rollbackTo: 1 });
    await host.policy.catchUp();
    assert.deepEqual(
      [host.names, host.rollback.waiting, host.policy.pending.remainingMs],
      ['a', undefined, 0],
    );
  }
});

test('the record is published again after a conflict, but not for a revision that another host has made', async () => {
  const { shared, host, record } = await inCluster();
  const { compareAndSwap } = shared;
  shared.compareAndSwap = async () => ((shared.compareAndSwap = compareAndSwap), false);
  await host.add('a', 60);
  await host.policy.pending.announce(EMPTY, 5);
  assert.deepEqual(await record(), { previous: EMPTY, revision: 2, seconds: 60 });
});
