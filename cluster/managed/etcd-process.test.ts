import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { EtcdProcess } from './etcd-process.ts';

const folder = temporaryFolder();
const path = process.env['PATH'];
process.env['PATH'] = `${folder}:${path}`;
const etcd = new EtcdProcess(folder, silentLog);
const membership = {
  ...{ cluster: 'shop', node: 'host1', address: '192.0.2.1', urls: [] },
  etcd: { peers: '', state: 'new' as const },
};
after(async () => {
  await etcd.stop();
  process.env['PATH'] = path;
});

/** Replaces etcd by a shell script. */
function install(script: string): void {
  writeFileSync(join(folder, 'etcd'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

/** Starts a member that keeps running. Waits until its shell has read the script, which the next test replaces. */
async function startLastingMember(): Promise<void> {
  const mark = join(folder, 'running');
  rmSync(mark, { force: true });
  install(`touch ${mark}; while :; do sleep 0.1; done`);
  await etcd.start(membership);
  await eventually(() => assert.ok(existsSync(mark)));
}

/** Returns the processes that run the script. */
function processes(): string[] {
  return readdirSync('/proc').filter((pid) => {
    try {
      return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(`${folder}/etcd\0`);
    } catch {
      return false;
    }
  });
}

test('no member runs whose process ID cannot be stored, because nothing could stop it', async () => {
  install('while :; do sleep 0.1; done');
  mkdirSync(join(folder, 'etcd.pid'));
  await assert.rejects(etcd.start(membership), { code: 'EISDIR' });
  await eventually(() => assert.ok(processes().length === 0));
  rmSync(join(folder, 'etcd.pid'), { recursive: true });
});

test('reports why the member has ended, until it runs', async () => {
  install('echo "2026-12-24 12:00:00 C | listen tcp: address already in use" >&2; exit 1');
  await etcd.start(membership);
  await eventually(() => assert.ok(etcd.problem === 'listen tcp: address already in use'));
  await startLastingMember();
  assert.equal(etcd.problem, undefined);
});

for (const [output, reason, isDamaged] of [
  ['panic: freepages: bad page\\n\\ngoroutine 1:\\n\\tmain.go:28 +0x17', 'panic: freepages: bad page', true],
  ['{"level":"fatal","msg":"failed","error":"walpb: crc mismatch"}', 'walpb: crc mismatch', true],
  ['12:00:00 C | bind: address already in use', 'bind: address already in use', false],
] as const)
  test(`a member that ends three times with "${reason}" is ${isDamaged ? '' : 'not '}damaged`, async () => {
    await etcd.stop();
    install(`printf '${output}\\n' >&2; exit 2`);
    for (let round = 0; round < 3; round++) {
      assert.equal(etcd.isDamaged, false);
      await etcd.start(membership);
      await eventually(() => assert.ok(etcd.problem !== undefined));
    }
    await startLastingMember();
    assert.deepEqual([etcd.lastingProblem, etcd.isDamaged], [reason, isDamaged]);
  });

test('the log of a running member does not grow without limit', async () => {
  const log = join(folder, 'etcd.log');
  writeFileSync(log, 'x'.repeat(10_000_000));
  await etcd.start(membership);
  assert.equal(statSync(log).size, 0);
  assert.equal(statSync(`${log}.1`).size, 10_000_000);
});

test('a log that cannot be copied, as on a full disk, does not prevent the start', async () => {
  const log = join(folder, 'etcd.log');
  rmSync(`${log}.1`, { force: true });
  mkdirSync(`${log}.1`);
  writeFileSync(log, 'x'.repeat(10_000_000));
  await etcd.start(membership);
  assert.equal(statSync(log).size, 0);
});
