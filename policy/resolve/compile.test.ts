import assert from 'node:assert/strict';
import test from 'node:test';
import { selectsName } from './dns-name.ts';
import { NameSelectors } from './name-selectors.ts';

const SELECTORS = [
  ...['*', '**', '*.com', 'a*.com', '**.com', '*.example.com', 'api.*.com', 'a*i.example.*', '*.*.com'],
  ...['**.example.com', 'api.example.com', '**.e*.com', 'com', '*b.example.com', 'other.example'],
];

test('finds exactly the selectors that select a name, each once', () => {
  const selectors = new NameSelectors([...SELECTORS, ...SELECTORS]);
  assert.deepEqual([...selectors].toSorted(), SELECTORS.toSorted());
  for (const name of [
    'com',
    'api.com',
    'api.example.com',
    'x.api.example.com',
    'api.example.org',
    'a b.com',
  ]) {
    const expected = SELECTORS.filter((selector) => selectsName(selector, name));
    assert.deepEqual(selectors.selecting(name).toSorted(), expected.toSorted(), name);
  }
});
