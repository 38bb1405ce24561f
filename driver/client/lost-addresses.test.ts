import assert from 'node:assert/strict';
import test from 'node:test';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import type { Task } from '../../base/core/index.ts';
import { releaseLostAddresses } from './lost-addresses.ts';

const SNAPSHOT = { subnets: ['10.1.0.0/24'], addresses: ['10.210.0.5'] };

/** Runs everything that is ready to run. */
async function runPending(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate);
}

/** Starts the task. `calls` collects the arguments of `reconcile`. */
function start(takeSnapshot: (signal: AbortSignal) => Promise<typeof SNAPSHOT>): {
  task: Task;
  calls: object[];
} {
  const calls: object[] = [];
  const ipam = {
    hasUnconfirmed: true,
    async reconcile(inUse: object): Promise<typeof SNAPSHOT> {
      calls.push(inUse);
      ipam.hasUnconfirmed = false;
      return { addresses: [], subnets: [] };
    },
  };
  const endpoints = {
    list: () =>
      [
        { ipv4: '10.210.0.9', ipv6: '' },
        { ipv4: '', ipv6: 'fd00::9' },
      ] as never,
  };
  const options = { docker: { snapshot: takeSnapshot }, ipam, endpoints, log: silentLog };
  return { calls, task: new Supervisor(silentLog).start(releaseLostAddresses(options)) };
}

test('reconciles once after Docker has repeated interrupted calls, and counts endpoints as in use', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { calls } = start(async () => SNAPSHOT);
  context.mock.timers.tick(19_999);
  await runPending();
  assert.deepEqual(calls, []);
  context.mock.timers.tick(1);
  await runPending();
  assert.deepEqual(calls, [{ subnets: ['10.1.0.0/24'], addresses: ['10.210.0.5', '10.210.0.9', 'fd00::9'] }]);
  context.mock.timers.tick(100_000);
  await runPending();
  assert.equal(calls.length, 1);
});

test('retries until Docker answers', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  let attempts = 0;
  const { calls } = start(async () => {
    attempts += 1;
    if (attempts < 3) throw new Error('connection refused');
    return SNAPSHOT;
  });
  context.mock.timers.tick(20_000);
  for (let second = 0; second < 12; second++) {
    context.mock.timers.tick(1_000);
    await runPending();
  }
  assert.deepEqual([attempts, calls.length], [3, 1]);
});

test('aborts a request that hangs, and stops when the task stops', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  let attempts = 0;
  const hang = (signal: AbortSignal): Promise<never> => {
    attempts += 1;
    return new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));
  };
  const { task, calls } = start(hang);
  context.mock.timers.tick(20_000);
  await runPending();
  context.mock.timers.tick(10_000);
  await runPending();
  context.mock.timers.tick(5_000);
  await runPending();
  assert.equal(attempts, 2);
  await task.stop();
  await runPending();
  context.mock.timers.tick(100_000);
  await runPending();
  assert.deepEqual([attempts, calls], [2, []]);
});
