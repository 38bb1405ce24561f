import assert from 'node:assert/strict';
import test from 'node:test';
import { alignedDelay, SharedTimers } from './aligned-delay.ts';

const end = (delayMs: number, now: number): number => now + alignedDelay(delayMs, now);

test('whole seconds end together, whenever they start', () => {
  assert.deepEqual([end(5_000, 1_002), end(3_000, 3_999), end(1_000, 5_340)], [6_002, 6_002, 6_002]);
});

test('multiples of 100 ms end together, and with the seconds', () => {
  assert.deepEqual([end(500, 1_690), end(400, 1_790), end(300, 1_740)], [2_002, 2_002, 2_002]);
});

test('a delay keeps at least half of its time, and the next one is in step', () => {
  assert.deepEqual([end(1_000, 1_990), end(1_000, 2_490)], [2_490, 3_002]);
});

test('a delay never grows, and other delays stay as they are', () => {
  assert.deepEqual(
    [alignedDelay(100, 1_001), ...[0, 20, 250].map((ms) => alignedDelay(ms, 1_040))],
    [100, 0, 20, 250],
  );
});

test('a shared timer calls each callback once, except for those that are cancelled', ({ mock }) => {
  mock.timers.enable({ apis: ['setTimeout'] });
  const timers = new SharedTimers();
  const called: string[] = [];
  const add = (name: string): (() => void) => timers.after(1_000, () => called.push(name));
  add('alone')();
  const [, cancel] = ['first', 'second', 'third'].map(add);
  cancel?.();
  mock.timers.tick(1_000);
  add('later');
  mock.timers.tick(1_000);
  assert.deepEqual(called.toSorted(), ['first', 'later', 'third']);
});
