/** Hosts with a pending change. Embedded stores take the place of etcd, and the tests set the clocks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { type Store } from '../../base/kvstore/index.ts';
import { Host } from './host.test-support.ts';

async function start(shared?: Store): Promise<Host> {
  return Host.start(shared, await temporaryStore());
}

test('an unconfirmed change is undone as a new revision, and leaves no record', async () => {
  const host = await start();
  await host.add('a');
  await host.add('b', 60);
  assert.equal(await host.pass(59), 1000);
  assert.deepEqual([host.names, host.rollback.waiting], ['a b', { revision: 3, previous: 2, seconds: 1 }]);
  await host.pass(1);
  assert.deepEqual([host.names, host.policy.revision, host.rollback.undone], ['a', 4, 3]);
  await assert.rejects(host.rollback.confirm(), {
    code: 'POLICY_NOT_PENDING',
    message: /3 has been rolled back/,
  });
  await eventually(async () => assert.equal(await host.local.get('policy/pending'), undefined));
});

test('a confirmed change stays, with its revision, also after a restart', async () => {
  const host = await start();
  await host.add('a', 60);
  assert.equal((await host.rollback.confirm()).revision, 2);
  await host.restart();
  await host.pass(61);
  assert.deepEqual([host.names, host.rollback.waiting], ['a', undefined]);
});

test('a restart does not extend the time, wherever the wall clock is set', async () => {
  for (const jump of [-1e9, 1e9]) {
    const host = await start();
    await host.add('a', 60);
    await host.pass(40);
    host.now = { ...host.now, wall: host.now.wall + jump };
    await host.restart();
    assert.equal(await host.pass(0), 20_000);
  }
});

test('after a reboot the wall clock gives the remaining time, which is never more than the whole', async () => {
  for (const [passed, remaining] of [
    [45_000, 15_000],
    [-1e9, 60_000],
    [1e9, undefined],
  ] as const) {
    const host = await start();
    await host.add('a', 60);
    host.now = { boot: 'second', sinceBoot: 1_000, wall: host.now.wall + passed };
    await host.restart();
    host.now = { ...host.now, wall: 0 };
    assert.equal(await host.pass(0), remaining);
    await host.pass(60);
    assert.equal(host.names, '');
  }
});

test('a further change needs a rollback too, starts the time again, and is undone with the first', async () => {
  const host = await start();
  await host.add('a');
  await host.add('b', 60);
  await assert.rejects(host.add('c'), { code: 'POLICY_PENDING' });
  await assert.rejects(host.policy.delete('all'), { code: 'POLICY_PENDING' });
  await host.pass(50);
  await host.add('c', 30);
  assert.deepEqual([await host.pass(29), host.names], [1000, 'a b c']);
  await host.rollback.undo();
  assert.equal(host.names, 'a');
  await host.add('d');
});

test('another host confirms a change, or undoes it if the importing host is gone', async () => {
  const shared = await temporaryStore();
  const [first, second] = [await start(shared), await start(shared)];
  await first.add('a', 60);
  await until('the second host has it', () => second.rollback.waiting !== undefined);
  await second.rollback.confirm();
  await first.pass(61);
  await first.add('b', 60);
  await until('the second host has it', () => second.names === 'a b');
  await second.pass(60);
  await until(
    'both have the former rules',
    () => first.rollback.undone === 3 && second.rollback.undone === 3,
  );
  assert.deepEqual([first.names, await shared.get('policy/pending')], ['a', undefined]);
});

test('changes of several hosts at once are all undone', async () => {
  const shared = await temporaryStore();
  const hosts = [await start(shared), await start(shared), await start(shared)];
  await Promise.all(hosts.map((host, at) => host.add(`rule${at}`, 60)));
  await until('all have all rules', () => hosts.every(({ policy }) => policy.revision === 4));
  await Promise.all(hosts.map((host) => host.pass(60)));
  await until('all have none', () =>
    hosts.every(({ names, policy }) => names === '' && policy.revision === 5),
  );
});

test('a host that has rolled back alone keeps saying so while its attempts to read the store fail', async () => {
  const host = await start(await temporaryStore());
  await host.add('a', 60);
  host.isUnplugged = true;
  await assert.rejects(host.pass(60), { code: 'STORE_UNREACHABLE' });
  await host.policy.repair();
  assert.match(String(host.policy.problem), /^revision 2 is rolled back on this host only.*; no answer/);
  host.isUnplugged = false;
  await host.pass(0);
  assert.deepEqual([host.names, host.policy.problem], ['', undefined]);
});

test('hosts that the change cuts off from the store restore their own rules, and then those of the cluster', async () => {
  const shared = await temporaryStore();
  const [first, second] = [await start(shared), await start(shared)];
  await first.add('a');
  await first.add('cut', 60);
  await until('the second host has it', () => second.policy.revision === 3);
  for (const host of [first, second]) {
    await assert.rejects(host.pass(60), { code: 'STORE_UNREACHABLE' });
    await host.policy.repair();
    assert.equal(host.names, 'a');
    assert.match(String(host.policy.problem), /revision 3 is rolled back on this host only/);
  }
  await first.restart();
  await until('it has read the store', () => first.policy.isCaughtUp);
  assert.equal(first.names, 'a');
  await first.pass(0);
  await until('both have the new revision', () => second.policy.revision === 4);
  assert.deepEqual([first.names, second.names, second.policy.problem], ['a', 'a', undefined]);
});
