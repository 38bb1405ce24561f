import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempDisposableSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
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

/** Runs `work` beside a process that has the name of Compose and these arguments, in a folder of this name. */
async function withCompose(
  { args = 'up', name = 'shop', env = {}, files = {} as Record<string, string> },
  work: () => Promise<unknown>,
): Promise<void> {
  using top = mkdtempDisposableSync(join(tmpdir(), 'weir-compose-'));
  const [program, cwd] = [join(top.path, 'docker-compose'), join(top.path, name)];
  symlinkSync('/bin/sh', program);
  mkdirSync(cwd);
  for (const [file, text] of Object.entries(files)) writeFileSync(join(cwd, file), text);
  const child = spawn(program, ['-c', 'echo; read line', ...args.split(' ')], { cwd, env });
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

test('a copy waits only for a Compose that starts the project of its network, and not for ever', async () => {
  for (const [run, copies] of [
    [{ name: 'Shop!' }, 0],
    [{ name: 'blog' }, 1],
    [{ args: 'down' }, 1],
    [{ name: 'blog', files: { 'compose.yaml': 'name: "shop"' } }, 0],
    [{ files: { 'compose.yaml': 'name: shop', '.env': 'COMPOSE_PROJECT_NAME=blog' } }, 1],
    [{ args: '-p blog up' }, 1],
    [{ name: 'blog', args: '--project-name=shop run -p 80 web' }, 0],
    [{ name: 'blog', args: '-f ../shop/a.yaml -f b.yaml up' }, 0],
    [{ name: 'blog', env: { COMPOSE_PROJECT_NAME: 'shop' } }, 0],
  ] as const)
    await withCompose(run, async () => {
      const { compare, docker, state } = await open(OF_COMPOSE);
      await compare();
      assert.equal(docker.most, copies, JSON.stringify(run));
      state.now = 10_000;
      await compare();
      assert.equal(docker.most, 1);
    });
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
  await withCompose({}, async () => {
    await compare();
    await assert.rejects(docker.create(specOf('shop', '10.210.7.0/24')), { code: 'NETWORK_IN_USE' });
    for (const spec of [back, specOf('shop')]) await docker.create(spec);
    await compare();
  });
  assert.match(await run('shop'), /^10\.210\.9\./);
});

test('a network that another host has removed stays for a Compose that starts its project', async () => {
  const { compare, shared, named } = await open(OF_COMPOSE);
  await compare();
  await shared.delete('networks/shop');
  await withCompose({}, compare);
  assert.deepEqual([named('shop').length, (await shared.list('networks/')).length], [1, 1]);
});
