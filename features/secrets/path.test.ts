import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isPathPattern } from './path.ts';

test('the path of a secret has at most 1,024 characters, and is that of an HTTP request', () => {
  const alternatives = (count: number): string => `/[${'a'.repeat(count - 3)}]`;
  assert.deepEqual([alternatives(1_024), alternatives(1_025), 'produce orders'].map(isPathPattern), [
    true,
    false,
    false,
  ]);
});
