import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { temporaryFolder } from '../core/folder.test-support.ts';
import { hangDetector, hangs, type Sample } from './hang.ts';
import { idleProcess } from './process.test-support.ts';

/** Returns the number of the first of 10,000 samples at which the process counts as hung, or 0. */
function hungAt(sampleAt: (at: number) => Sample): number {
  const isHung = hangDetector();
  return Array.from({ length: 10_000 }, (_, at) => isHung(sampleAt(at))).indexOf(true) + 1;
}

test('a process hangs if it sleeps or is stopped while a request waits', () => {
  for (const states of ['S', 'SSSS', 'T', 't'])
    assert.equal(
      hungAt(() => ({ states, ticks: 5 })),
      12,
    );
});

test('a process hangs if it computes for 20 s without an answer', () => {
  assert.equal(
    hungAt((at) => ({ states: 'R', ticks: 9_000 + 25 * at })),
    81,
  );
});

test('a process does not hang while one of its threads waits for a CPU, however long', () => {
  for (const states of ['R', 'SSRS'])
    assert.equal(
      hungAt((at) => ({ states, ticks: Math.floor(at / 100) })),
      0,
    );
});

test('a process that waits for a disk hangs only after a minute without progress', () => {
  assert.equal(
    hungAt((at) => ({ states: 'D', ticks: Math.floor(at / 200) })),
    0,
  );
  assert.equal(
    hungAt(() => ({ states: 'D', ticks: 0 })),
    241,
  );
});

test('a process does not hang if its request ends, the caller gives up, or the process is gone', async (context) => {
  const { record, kill, ended } = idleProcess(context, temporaryFolder());
  const [caller, signals] = [new AbortController(), [] as AbortSignal[]];
  const unanswered = (signal: AbortSignal): Promise<void> => new Promise(() => signals.push(signal));
  assert.equal(await hangs(record.pid, () => Promise.reject(new Error('refused')), caller.signal), false);
  assert.deepEqual(getEventListeners(caller.signal, 'abort'), []);
  const verdict = hangs(record.pid, unanswered, caller.signal);
  caller.abort();
  assert.equal(await verdict, false);
  kill();
  await ended;
  assert.equal(await hangs(record.pid, unanswered), false);
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [true, true],
  );
});
