import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { openHost, specOf } from './hosts.test-support.ts';

/** Returns a host that lacks the cluster's network "shop". */
async function open(Labels = {}) {
  const shared = memoryStore();
  await shared.put('networks/shop', { ...specOf('shop', '10.210.9.0/24'), Labels });
  const host = await openHost('a', shared);
  const outcome = (): unknown => [host.named('shop').map((each) => each.Labels), host.docker.most];
  return { ...host, outcome };
}

/** Starts a process that has the name of Compose, and this argument. */
async function startCompose(context: TestContext, command: string): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'weir-compose-'));
  symlinkSync('/bin/sh', join(folder, 'docker-compose'));
  const child = spawn(join(folder, 'docker-compose'), ['-c', 'echo; read line', command]);
  context.after(async () => {
    child.kill();
    await once(child, 'exit');
    rmSync(folder, { recursive: true });
  });
  await once(child.stdout, 'data');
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

test('the copy of a network of Compose waits while Compose starts a project, but not for ever', async (context) => {
  const [host, plain] = [await open({ 'com.docker.compose.project': 'shop' }), await open()];
  await startCompose(context, 'up');
  await Promise.all([host.compare(), plain.compare()]);
  assert.deepEqual([host.docker.most, plain.docker.most], [0, 1]);
  host.state.now = 30_000;
  await host.compare();
  assert.equal(host.docker.most, 1);
});
