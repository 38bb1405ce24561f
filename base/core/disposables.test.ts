import assert from 'node:assert/strict';
import test from 'node:test';
import { Disposables } from './disposables.ts';

test('disposes of each resource once, the last one first, even if one throws', () => {
  const ended: string[] = [];
  const held = new Disposables();
  held.use({ [Symbol.dispose]: () => ended.push('first') });
  held.use(undefined);
  held.use({ [Symbol.dispose]: () => assert.fail('broken') });
  held.use({ [Symbol.dispose]: () => ended.push('last') });
  assert.throws(() => held[Symbol.dispose](), /broken/);
  held[Symbol.dispose]();
  assert.deepEqual(ended, ['last', 'first']);
});
