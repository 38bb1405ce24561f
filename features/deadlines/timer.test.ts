import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { until } from '../../base/core/wait.test-support.ts';
import { DeadlineTimer } from './timer.ts';

const FAR = 4_000_000_000_000;

/** Returns a timer whose command renames its file to `done`, which also ends it. */
function timerIn(context: TestContext) {
  const folder = mkdtempSync(join(tmpdir(), 'weir-timer-'));
  const [file, done] = [join(folder, 'deadline'), join(folder, 'done')];
  const timer = new DeadlineTimer(file, ['mv', file, done]);
  context.after(() => {
    rmSync(folder, { recursive: true });
    timer.close();
  });
  const read = (): number[] => readFileSync(file, 'utf8').split(' ').map(Number);
  return { timer, file, done, read };
}

function ended(id: number): Promise<void> {
  return until('the timer ends', () => !existsSync(`/proc/${id}`));
}

test('one timer has the first deadline of all kinds, and ends with the last', async (context) => {
  const { timer, file, read } = timerIn(context);
  timer.set('rules', FAR + 5_000);
  const [id = 0] = read();
  timer.set('sandbox', FAR + 1);
  assert.deepEqual(read(), [id, FAR / 1_000 + 1]);
  timer.set('sandbox', Infinity);
  assert.deepEqual(read(), [id, FAR / 1_000 + 5]);
  timer.set('rules', Infinity);
  assert.equal(existsSync(file), false);
  await ended(id);
});

test("an agent without a deadline removes an earlier agent's file", (context) => {
  const { timer, file } = timerIn(context);
  writeFileSync(file, '1 1\n');
  timer.set('rules', Infinity);
  assert.equal(existsSync(file), false);
});

test('a timer that was killed is replaced', async (context) => {
  const { timer, read } = timerIn(context);
  timer.set('rules', FAR);
  const [id = 0] = read();
  process.kill(id, 'SIGKILL');
  await ended(id);
  timer.set('rules', FAR);
  assert.notEqual(read()[0], id);
});

test('the timer runs its command when the agent has ended and the deadline has passed', async (context) => {
  const { timer, done } = timerIn(context);
  timer.set('rules', 1_000);
  timer.close();
  await until('the command runs', () => existsSync(done));
});
