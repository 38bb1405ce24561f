import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withWarnings } from './status.ts';

test('the status shows three warnings of other hosts, counts the others, and keeps a failure', () => {
  const ok = { state: 'ok', message: 'lists' } as const;
  assert.deepEqual([withWarnings(ok, []), withWarnings(undefined, [])], [ok, undefined]);
  assert.deepEqual(withWarnings(ok, ['a', 'b', 'c']), { state: 'warning', message: 'lists; a; b; c' });
  assert.deepEqual(withWarnings({ ...ok, state: 'failure' }, ['a', 'b', 'c', 'd', 'e']), {
    state: 'failure',
    message: 'lists; a; b; c; and 2 more',
  });
});
