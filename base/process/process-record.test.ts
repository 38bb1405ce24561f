import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../core/folder.test-support.ts';
import { until } from '../core/wait.test-support.ts';
import { isRunning, readRecords, retire, signal, untilEnded } from './process-record.ts';
import { idleProcess, stoppedClock } from './process.test-support.ts';

test('finds the processes that run, and deletes the records of the others', async (context) => {
  const folder = temporaryFolder();
  const [running, gone] = [idleProcess(context, folder), idleProcess(context, folder)];
  writeFileSync(join(folder, 'output.log'), 'no JSON');
  gone.kill();
  await gone.ended;
  assert.deepEqual([readRecords(folder), readRecords(join(folder, 'none'))], [[running.record], []]);
  assert.deepEqual(readdirSync(folder).toSorted(), [`${running.record.pid}.pid`, 'output.log']);
});

test('signals no later process with the same ID, and reports errors other than the end of the process', async (context) => {
  const { record, ended } = idleProcess(context, temporaryFolder());
  signal({ ...record, birth: 'earlier' }, 'SIGKILL');
  assert.throws(() => signal(record, 'SIGINFO'), { code: 'ERR_UNKNOWN_SIGNAL' });
  signal(record, 'SIGINT');
  assert.equal(await ended, 'SIGINT');
});

test('a process that is retired gets its signal once, and is killed when its shortest limit is over', async (context) => {
  const [folder, advance] = [temporaryFolder(), stoppedClock(context)];
  const { record, ended } = idleProcess(context, folder);
  retire(folder, { ...record, stopSignal: 'SIGCONT' }, 1_000);
  const again = (limitMs: number): void =>
    retire(folder, { ...readRecords(folder)[0]!, stopSignal: 'SIGINT' }, limitMs);
  for (const limitMs of [500, 9_000]) again(limitMs);
  assert.equal(readRecords(folder)[0]?.deadline, 1_000_500);
  advance(500);
  again(9_000);
  assert.equal(await ended, 'SIGKILL');
  const other = idleProcess(context, folder);
  retire(folder, other.record);
  await until('it has ended', () => !isRunning(other.record));
  assert.equal(await other.ended, 'SIGTERM');
});

test('waits for the end of a process, but no longer than the limit', async (context) => {
  const { record, kill } = idleProcess(context, temporaryFolder());
  await untilEnded(record, 1);
  assert.equal(isRunning(record), true);
  setTimeout(kill, 1);
  await untilEnded(record, 600_000);
  assert.equal(isRunning(record), false);
});
