import assert from 'node:assert/strict';
import test from 'node:test';
import { exampleName, hostPattern, includesSelector, selectsName } from './dns-name.ts';

test('a selector includes another only if it selects all of its names', () => {
  for (const pair of ['* **.a.io', '**.a.io *.x.a.io', '**.io **.a.io', '*.a.io x*.a.io', '*.a.io x.a.io']) {
    const [outer = '', inner = ''] = pair.split(' ');
    assert.deepEqual([includesSelector(outer, inner), includesSelector(inner, outer)], [true, false], pair);
  }
  assert.equal(includesSelector('_.a.io', '*.a.io'), false);
  assert.equal(includesSelector('**.*.a.io', '**.a.io'), false);
});

test('a selector and its pattern for hosts select the same names, and its example', () => {
  const names = 'a ab aa aba abba b.a ab.a ba.a abb.a b.b.a a.b';
  const selected = {
    '*': names,
    'a*a': 'aa aba abba',
    'a*b*a': 'aba abba',
    '*b*b': '',
    '*.a': 'b.a ab.a ba.a abb.a',
    '*b*b.a': 'abb.a',
    'b*.*': 'b.a ba.a',
    '*b.*': 'b.a ab.a abb.a',
    'b.*.*': 'b.b.a',
    '**.b*': 'a.b',
    '**.a': 'b.a ab.a ba.a abb.a b.b.a',
    '**.*.a': 'b.b.a',
    '**': 'a ab aa aba abba',
  };
  for (const [selector, expected] of Object.entries(selected)) {
    const host = new RegExp(`^${hostPattern(selector)}$`);
    assert.equal(
      names
        .split(' ')
        .filter((name) => selectsName(selector, name))
        .join(' '),
      expected,
      selector,
    );
    assert.equal(
      names
        .split(' ')
        .filter((name) => host.test(name))
        .join(' '),
      expected,
      selector,
    );
    assert.ok(selectsName(selector, exampleName(selector)), selector);
  }
  assert.equal(selectsName('*.a', 'b c.a'), false);
});
