import assert from 'node:assert/strict';
import test from 'node:test';
import { includesSelector } from './dns-name.ts';

test('a selector includes another only if it selects all of its names', () => {
  for (const pair of ['* **.a.io', '**.a.io *.x.a.io', '**.io **.a.io', '*.a.io x*.a.io', '*.a.io x.a.io']) {
    const [outer = '', inner = ''] = pair.split(' ');
    assert.deepEqual([includesSelector(outer, inner), includesSelector(inner, outer)], [true, false], pair);
  }
  assert.equal(includesSelector('_.a.io', '*.a.io'), false);
  assert.equal(includesSelector('**.*.a.io', '**.a.io'), false);
});
