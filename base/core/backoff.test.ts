import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backoffMs } from './backoff.ts';

test('the delay doubles up to its limit, and stays there after any number of failures', () => {
  assert.deepEqual(
    [1, 2, 3, 4, 5, 5_000].map((retry) => backoffMs(retry, 100, 1_000)),
    [100, 200, 400, 800, 1_000, 1_000],
  );
});
