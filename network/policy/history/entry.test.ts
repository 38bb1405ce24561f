import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isEntry } from './entry.ts';

test('a stored entry needs a whole revision and a time', () => {
  const entry = { revision: 2, time: '2026-03-01T00:00:00Z' };
  const values = [entry, null, { ...entry, revision: 1.5 }, { ...entry, time: 0 }];
  assert.deepEqual(values.filter(isEntry), [entry]);
});
