import assert from 'node:assert/strict';
import test from 'node:test';
import { spreadByWeight } from './weights.ts';

/** Returns the number of positions for each of these weights. */
function shares(...weights: number[]): number[] {
  const items = weights.map((weight) => ({ weight }));
  const positions = spreadByWeight(items);
  return items.map((item) => positions.filter((position) => position === item).length);
}

test('equal weights get one position each', () => {
  assert.deepEqual(shares(), []);
  assert.deepEqual(shares(100), [1]);
  assert.deepEqual(shares(5, 5, 5), [1, 1, 1]);
});

test('positions are in proportion to the weights', () => {
  assert.deepEqual(shares(10, 20, 30), [1, 2, 3]);
  assert.deepEqual(shares(1, 100), [1, 100]);
});

test('many different weights have a limited number of positions, and each at least one', () => {
  const positions = shares(...Array.from({ length: 300 }, (_, index) => (index % 100) + 1));
  assert.ok(Math.min(...positions) >= 1);
  assert.ok(positions.reduce((sum, count) => sum + count) <= 1024 + 300);
});
