import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { silentLog } from './log.ts';
import type { Log } from './log.ts';
import { Supervisor } from './supervisor.ts';

/** A supervisor with mocked timers, and its log messages. */
function setUp({ mock }: TestContext): {
  supervisor: Supervisor;
  logged: string[];
  pass(ms: number): Promise<void>;
} {
  mock.timers.enable({ apis: ['setTimeout'] });
  const logged: string[] = [];
  const log: Log = {
    ...silentLog,
    warn: (message) => logged.push(`warn ${message}`),
    info: (message) => logged.push(`info ${message}`),
    error: (message) => logged.push(`error ${message}`),
  };
  const settle = async (): Promise<void> => {
    for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate);
  };
  const pass = async (ms: number): Promise<void> => {
    mock.timers.tick(ms);
    await settle();
  };
  return { supervisor: new Supervisor(log), logged, pass };
}

test('runs a task after its delay, then at its interval, until it is stopped', async (context) => {
  const { supervisor, pass } = setUp(context);
  let runs = 0;
  const task = supervisor.start({ name: 'count', afterMs: 10, everyMs: 100, run: () => void runs++ });
  await pass(9);
  assert.equal(runs, 0);
  await pass(1);
  assert.equal(runs, 1);
  await pass(100);
  assert.equal(runs, 2);
  await task.stop();
  await pass(1_000);
  assert.equal(runs, 2);
});

test('a long run that works is not reported as failing', async (context) => {
  const { supervisor, logged, pass } = setUp(context);
  let isReachable = false;
  const run = async (_signal: AbortSignal, works: () => void): Promise<void> => {
    if (!isReachable) throw new Error('no such file');
    works();
    await new Promise(() => {});
  };
  supervisor.start({ name: 'follow events', run });
  await pass(0);
  assert.equal(supervisor.failing.length, 1);
  isReachable = true;
  await pass(100);
  assert.deepEqual(supervisor.failing, []);
  assert.deepEqual(logged.slice(1), ['info a background task works again']);
});

test('retries a task that fails with growing delays, warns once, and reports it until it works', async (context) => {
  const { supervisor, logged, pass } = setUp(context);
  let [runs, isBroken] = [0, true];
  const run = async (): Promise<void> => {
    runs++;
    if (isBroken) throw new Error('disk full');
  };
  supervisor.start({ name: 'write', everyMs: 5_000, maxRetryMs: 300, run });
  await pass(0);
  for (const delay of [100, 200, 300, 300]) {
    const before = runs;
    await pass(delay - 1);
    assert.equal(runs, before);
    await pass(1);
    assert.equal(runs, before + 1);
  }
  assert.deepEqual(supervisor.failing, [{ name: 'write', reason: 'disk full', failures: 5 }]);
  isBroken = false;
  await pass(300);
  assert.deepEqual(supervisor.failing, []);
  assert.deepEqual(logged, ['warn cannot write, trying again', 'info a background task works again']);
  await supervisor.stop();
});

test('retries a task that throws synchronously', async (context) => {
  const { supervisor, pass } = setUp(context);
  const run = (): never => {
    throw new Error('no');
  };
  supervisor.start({ name: 'throw', run });
  await pass(0);
  assert.equal(supervisor.failing[0]?.reason, 'no');
  await supervisor.stop();
});

test('a task without an interval ends after its first success, unless it returns the delay of its next run', async (context) => {
  const { supervisor, pass } = setUp(context);
  const runs = { once: 0, own: 0 };
  supervisor.start({ name: 'run once', run: () => void runs.once++ });
  supervisor.start({ name: 'run three times', run: () => (++runs.own < 3 ? 50 : undefined) });
  for (const ms of [0, 50, 50, 50, 1_000]) await pass(ms);
  assert.deepEqual(runs, { once: 1, own: 3 });
});

test('wake starts a run now, or after the current one; runs do not overlap', async (context) => {
  const { supervisor, pass } = setUp(context);
  let [runs, atOnce, finish] = [0, 0, (): void => undefined];
  const run = async (): Promise<void> => {
    runs++;
    assert.equal(++atOnce, 1);
    await new Promise<void>((resolve) => (finish = resolve));
    atOnce--;
  };
  const task = supervisor.start({ name: 'compare', everyMs: 60_000, run });
  await pass(0);
  task.wake();
  task.wake();
  await pass(0);
  assert.equal(runs, 1);
  finish();
  await pass(0);
  await pass(0);
  assert.equal(runs, 2);
  finish();
  await pass(0);
  task.wake();
  await pass(0);
  assert.equal(runs, 3);
  const stopped = supervisor.stop();
  finish();
  await stopped;
});

test('stop aborts the signal and waits for the current run; an error after the abort is not reported', async (context) => {
  const { supervisor, logged, pass } = setUp(context);
  const run = (signal: AbortSignal): Promise<void> =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));
  supervisor.start({ name: 'follow', run });
  await pass(0);
  await supervisor.stop();
  assert.deepEqual([supervisor.failing, logged], [[], []]);
});

test('counts and logs unhandled rejections', (context) => {
  const { supervisor, logged } = setUp(context);
  supervisor.noteRejection(new Error('lost'));
  supervisor.noteRejection('text');
  assert.equal(supervisor.rejections, 2);
  assert.deepEqual(logged, ['error bug: unhandled rejection', 'error bug: unhandled rejection']);
});

test('a task that has ended is reported when it fails after it was woken', async (context) => {
  const { supervisor, pass } = setUp(context);
  let runs = 0;
  const task = supervisor.start({ name: 'repair', run: () => assert.equal(++runs, 1, 'no') });
  await pass(0);
  task.wake();
  await pass(0);
  assert.deepEqual(
    supervisor.failing.map(({ name }) => name),
    ['repair'],
  );
  await supervisor.stop();
  assert.deepEqual(supervisor.failing, []);
});

test('a task with the same inputs runs every tenth time, and after a change, a failure or a call of wake', async (context) => {
  const { supervisor, pass } = setUp(context);
  const state: { inputs: number[] | undefined; fails: boolean } = { inputs: [1], fails: false };
  let runs = 0;
  const run = (): void => {
    runs++;
    if (state.fails) throw new Error('no answer');
  };
  const task = supervisor.start({
    name: 'count',
    everyMs: 100,
    maxRetryMs: 100,
    inputs: () => state.inputs,
    run,
  });
  const runsIn = async (periods: number): Promise<number> => {
    runs = 0;
    for (let period = 0; period < periods; period++) await pass(100);
    return runs;
  };
  assert.equal(await runsIn(30), 3);
  state.inputs = [2];
  assert.equal(await runsIn(3), 1);
  task.wake();
  assert.equal(await runsIn(3), 1);
  state.inputs = undefined;
  assert.equal(await runsIn(3), 3);
  [state.inputs, state.fails] = [[2], true];
  assert.equal(await runsIn(3), 3);
  assert.equal(supervisor.failing.length, 1);
  state.fails = false;
  assert.equal(await runsIn(3), 1);
  await task.stop();
});
