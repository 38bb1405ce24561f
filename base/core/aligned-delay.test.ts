import assert from 'node:assert/strict';
import test from 'node:test';
import { alignedDelay } from './aligned-delay.ts';

test('multiples of 100 ms end together, whenever they start', () => {
  const ends = [1_002, 1_040, 1_099].map((now) => now + alignedDelay(1_000, now));
  assert.deepEqual(ends, [2_002, 2_002, 2_002]);
});

test('a delay never grows, and other delays stay as they are', () => {
  assert.deepEqual(
    [alignedDelay(100, 1_001), ...[0, 20, 250].map((ms) => alignedDelay(ms, 1_040))],
    [100, 0, 20, 250],
  );
});
