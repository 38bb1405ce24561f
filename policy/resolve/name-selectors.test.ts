import assert from 'node:assert/strict';
import test from 'node:test';
import { NameSelectors } from './name-selectors.ts';

test('a name gets exactly the selectors that select it, also among those with the same end', () => {
  const selectors = new NameSelectors(['*', 'a.example', '*.example', '**.example', 'b*.example', '*.test']);
  assert.deepEqual(selectors.selecting('a.example'), ['*', 'a.example', '*.example', '**.example']);
  assert.deepEqual(selectors.selecting('x.a.example'), ['*', '**.example']);
});
