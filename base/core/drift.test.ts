import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { COMPARE_MS, type Comparison, Drift, PromptRepairs } from './drift.ts';
import { silentLog } from './log.ts';
import { Supervisor } from './supervisor.ts';
import { eventually } from './wait.test-support.ts';

const TIMES = { settleMs: 1, waitMs: 600_000, timeoutMs: 600_000 };

function driftWith(comparisons: Comparison[], times = TIMES): Drift {
  const drift = new Drift(silentLog, times);
  drift.add(comparisons);
  return drift;
}

test('a difference without a repair is a warning until it ends', async () => {
  let lines = ['port 80 is not published: restart web'];
  const drift = driftWith([{ name: 'ports', differences: () => lines }]);
  await drift.compare();
  assert.deepEqual(drift.status(), {
    state: 'warning',
    message: 'port 80 is not published: restart web',
    details: { differences: 1, repaired: 0 },
  });
  lines = [];
  await drift.compare();
  assert.equal(drift.status().state, 'ok');
});

test('a vital difference is a failure and comes first, but a source that does not answer is a warning', async () => {
  let differences = (): string[] => ['port 80 is not published'];
  const drift = driftWith([
    { name: 'versions', differences: () => ['an old version'] },
    { name: 'ports', differences: () => differences(), isVital: true },
  ]);
  await drift.compare();
  const { state, message } = drift.status();
  assert.deepEqual([state, message], ['failure', 'port 80 is not published; an old version']);
  for (differences of [(): string[] => assert.fail('no answer'), (): string[] => []]) {
    await drift.compare();
    assert.equal(drift.status().state, 'warning');
  }
});

test('a repaired difference is counted, and only the others are reported', async () => {
  const lines = new Set(['a', 'b']);
  const drift = driftWith([
    { name: 'ports', differences: () => [...lines], repair: () => void lines.delete('a') },
  ]);
  await drift.compare();
  assert.deepEqual(drift.status(), {
    state: 'warning',
    message: 'b',
    details: { differences: 1, repaired: 1 },
  });
});

test('a difference that ends by itself is neither repaired nor reported', async () => {
  const answers = [['web starts'], ['db starts']];
  const drift = driftWith([
    { name: 'containers', differences: () => answers.shift()!, repair: () => assert.fail('repaired') },
  ]);
  await drift.compare();
  assert.deepEqual(drift.status().details, { differences: 0, repaired: 0 });
});

test('a comparison or repair that fails is a warning, and the others still run', async () => {
  const drift = driftWith([
    { name: 'ports', differences: () => Promise.reject(new Error('no socket')) },
    { name: 'rules', differences: () => ['a'], repair: () => Promise.reject(new Error('no nft')) },
  ]);
  await drift.compare();
  assert.equal(drift.status().message, 'cannot compare ports: no socket; a; cannot repair rules: no nft');
});

test('a source that never answers is a warning, and its signal aborts', async () => {
  let signal: AbortSignal | undefined;
  const hanging = {
    name: 'ports',
    differences: (given: AbortSignal) => new Promise<never>(() => (signal = given)),
  };
  const drift = driftWith([hanging], { ...TIMES, timeoutMs: 10 });
  await drift.compare();
  assert.equal(drift.status().message, 'cannot compare ports: no answer within 0.01 s');
  assert.equal(signal?.aborted, true);
});

test('a slow comparison does not hold up the status, and is not started twice', async () => {
  const answers: ((lines: string[]) => void)[] = [];
  const slow = {
    name: 'ports',
    differences: () => new Promise<string[]>((resolve) => answers.push(resolve)),
  };
  const drift = driftWith([slow], { ...TIMES, waitMs: 1 });
  await drift.compare();
  await drift.compare();
  assert.equal(answers.length, 1);
  answers[0]!(['a']);
  await eventually(() => assert.equal(answers.length, 2));
  answers[1]!(['a']);
  await eventually(() => assert.equal(drift.status().message, 'a'));
});

test('closing ends a comparison that hangs, without a warning', async () => {
  const drift = driftWith([{ name: 'ports', differences: () => new Promise<never>(() => {}) }]);
  await Promise.all([drift.compare(), drift.close()]);
  assert.equal(drift.status().state, 'ok');
});

test('the status shows five differences, and counts the others', async () => {
  const drift = driftWith([{ name: 'ports', differences: () => 'a b c d e f g'.split(' ') }]);
  await drift.compare();
  assert.equal(drift.status().message, 'a; b; c; d; e; and 2 more, which the log has');
});

/** Starts the prompt repair of a device, with mocked timers. Its first `failures` repairs throw. */
function watchDevice({ mock }: TestContext, { followsHost = false, failures = 0 } = {}) {
  mock.timers.enable({ apis: ['setTimeout'] });
  const supervisor = new Supervisor(silentLog);
  const repairs = new PromptRepairs(supervisor);
  const device = { isDown: false, repairs: 0 };
  const repair = repairs.add({
    name: 'repair the device',
    followsHost,
    differences: () => (device.isDown ? ['it is down'] : []),
    repair: () => {
      if (++device.repairs <= failures) throw new Error('no');
      device.isDown = false;
    },
  });
  const repairsAfter = async (ms: number): Promise<number> => {
    mock.timers.tick(ms);
    await new Promise(setImmediate);
    return device.repairs;
  };
  return { supervisor, repairs, repair, device, repairsAfter };
}

test('a prompt repair follows a change of the host at once, but only if something differs', async (t) => {
  const { repairs, device, repairsAfter } = watchDevice(t);
  repairs.noteChange();
  assert.equal(await repairsAfter(1), 0);
  device.isDown = true;
  repairs.noteChange();
  assert.equal(await repairsAfter(1), 1);
});

test('a prompt repair that follows the host runs once for a change, also without a difference', async (t) => {
  const { repairs, repairsAfter } = watchDevice(t, { followsHost: true });
  repairs.noteChange();
  assert.deepEqual([await repairsAfter(1), await repairsAfter(COMPARE_MS)], [1, 1]);
});

test('the status gets the differences of a prompt repair, and starts it', async (t) => {
  const { repairs, device, repairsAfter } = watchDevice(t);
  device.isDown = true;
  assert.deepEqual(
    [repairs.differences(), await repairsAfter(1), repairs.differences()],
    [['it is down'], 1, []],
  );
});

test('a requested repair that fails is vital, and is repeated without a difference', async (t) => {
  const { supervisor, repair, repairsAfter } = watchDevice(t, { failures: 1 });
  repair.request();
  await repairsAfter(1);
  assert.deepEqual(supervisor.failing, [
    { name: 'repair the device', reason: 'no', failures: 1, isVital: true },
  ]);
  assert.deepEqual([await repairsAfter(100), supervisor.failing], [2, []]);
});

test('a prompt repair finds a difference without an event, until it is closed', async (t) => {
  const { repairs, device, repairsAfter } = watchDevice(t);
  device.isDown = true;
  assert.equal(await repairsAfter(COMPARE_MS), 1);
  await repairs.close();
  device.isDown = true;
  assert.equal(await repairsAfter(COMPARE_MS), 1);
});
