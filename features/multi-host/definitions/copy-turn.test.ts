import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { symlinkSync } from 'node:fs';
import os from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { openHost, specOf } from './hosts.test-support.ts';

const OF_COMPOSE = { 'com.docker.compose.project': 'shop' };

/** Returns a host that lacks the cluster's network "shop". */
async function open(Labels = {}) {
  const shared = memoryStore();
  await shared.put('networks/shop', { ...specOf('shop', '10.210.9.0/24'), Labels });
  const host = await openHost('a', shared);
  const outcome = (): unknown => [host.named('shop').map((each) => each.Labels), host.docker.most];
  return { ...host, shared, outcome };
}

/** Runs `work` beside a process that has the name and the arguments of this command. */
async function beside(command: string, work: () => Promise<unknown>): Promise<void> {
  const [name, ...args] = command.split(' ');
  const program = join(temporaryFolder(), name!);
  symlinkSync('/bin/sh', program);
  const child = spawn(program, ['-c', 'echo; read line', ...args]);
  await once(child.stdout, 'data');
  await work().finally(() => (child.kill(), once(child, 'exit')));
}

for (const step of ['pool', 'driver', 'store'] as const)
  test(`Docker never has two networks of a name if a client begins before the copy's step "${step}"`, async () => {
    const { docker, compare, cluster, outcome } = await open();
    let client: Promise<string> | undefined;
    docker.before[step] = async () => {
      client = docker.create(specOf('shop'));
      await nextTurn();
    };
    await compare();
    await client;
    assert.deepEqual([outcome(), cluster.problems], [[[{}], 1], []]);
  });

test("no copy begins while a slow Docker has requested a client's pool, but not yet created its network", async () => {
  const { docker, compare, state, outcome } = await open();
  docker.before.driver = () => ((state.now += 5_000), compare());
  await docker.create(specOf('shop'));
  assert.deepEqual(outcome(), [[{}], 1]);
});

test('a copy waits for a Compose that starts, also over SSH, but not for ever', async () => {
  for (const [command, labels, copies] of [
    ['docker-compose up', OF_COMPOSE, 0],
    ['docker-compose -p blog run web', OF_COMPOSE, 0],
    ['docker compose create', OF_COMPOSE, 0],
    ['docker system dial-stdio', OF_COMPOSE, 0],
    ['docker-compose down', OF_COMPOSE, 1],
    ['docker run nginx', OF_COMPOSE, 1],
    ['docker-compose up', {}, 1],
  ] as const)
    await beside(command, async () => {
      const { compare, docker, state } = await open(labels);
      await compare();
      assert.equal(docker.most, copies, command);
      state.now = 10_000;
      await compare();
      assert.equal(docker.most, 1);
    });
});

test('a copy does not wait for a Compose that has been in the foreground for minutes', async (context) => {
  const { compare, docker } = await open(OF_COMPOSE);
  await beside('docker-compose up', () => {
    const later = os.uptime() + 301;
    context.mock.method(os, 'uptime', () => later);
    return compare();
  });
  assert.equal(docker.most, 1);
});

test('Compose creates its unchanged networks again while other hosts use one of them', async () => {
  const { compare, docker, state, run } = await open(OF_COMPOSE);
  const back = { ...specOf('back'), Options: { 'weir.span': 'cluster', 'weir.isolation': 'none' } };
  await compare();
  await docker.create(back);
  await compare();
  await docker.remove([...docker.specs.keys()][1]!);
  await compare();
  await docker.remove([...docker.specs.keys()][0]!);
  state.users = ['b'];
  await beside('docker-compose up', async () => {
    await compare();
    await assert.rejects(docker.create(specOf('shop', '10.210.7.0/24')), { code: 'NETWORK_IN_USE' });
    for (const spec of [back, specOf('shop')]) await docker.create(spec);
    await compare();
  });
  assert.match(await run('shop'), /^10\.210\.9\./);
});

test('a network that another host has removed stays for a starting Compose, and then only if it is used', async () => {
  const cases = [['down', {}, 0, 0], ['up', {}, 1, 0], ['up', { isUsed: true }, 1, 1], ['up', { users: ['b'] }, 1, 1]] as const; // oxfmt-ignore
  for (const [command, use, kept, left] of cases) {
    const { compare, cluster, docker, shared, state } = await open(OF_COMPOSE);
    const counts = async () => [docker.specs.has('a-1') ? 1 : 0, (await shared.list('networks/')).length];
    await compare();
    await shared.delete('networks/shop');
    await beside(`docker-compose ${command}`, () => (kept === 1 ? compare().then(compare) : compare()));
    assert.deepEqual([await counts(), cluster.isWaiting], [[kept, kept], kept === 1]); // oxfmt-ignore
    Object.assign(state, use);
    await compare();
    assert.deepEqual([await counts(), cluster.isWaiting], [[left, left], false]); // oxfmt-ignore
  }
});
