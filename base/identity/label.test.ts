import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../core/index.ts';
import * as fc from '../core/random.test-support.ts';
import { canonicalLabels, formatLabel, networkLabel, parseLabel } from './label.ts';

const READINGS: [text: string, source: string, key: string, value: string][] = [
  ['container:id=app1', 'container', 'id', 'app1'],
  ['id=app1', 'unspec', 'id', 'app1'],
  ['reserved:host', 'reserved', 'host', ''],
  ['a.b=c', 'unspec', 'a.b', 'c'],
  ['container.id=x', 'unspec', 'container.id', 'x'],
  ['com.example/team:web=1', 'unspec', 'com.example/team:web', '1'],
  ['container:team:web=1', 'container', 'team:web', '1'],
  ['container:container:id=1', 'container', 'container:id', '1'],
  ['command=a=b', 'unspec', 'command', 'a=b'],
  ['url=http://web:80', 'unspec', 'url', 'http://web:80'],
  [':x=1', 'unspec', ':x', '1'],
  [networkLabel('app-net'), 'weir', 'network', 'app-net'],
];

for (const [text, source, key, value] of READINGS) {
  test(`parses label ${text} as source ${source}, key ${key}`, () => {
    assert.deepEqual(parseLabel(text), { source, key, value });
  });
}

for (const text of ['', '=x', 'container:', 'container:=1', 'a b=1', 'a\nb', 'k\u0000']) {
  test(`rejects the invalid label ${JSON.stringify(text)}`, () => {
    assert.throws(
      () => parseLabel(text),
      (error) => error instanceof UserError && error.code === 'LABEL_INVALID',
    );
  });
}

test('canonical labels are sorted, without duplicates, and have a source', () => {
  assert.deepEqual(canonicalLabels(['b=2', 'unspec:a=1', 'b=2', 'a=1']), ['unspec:a=1', 'unspec:b=2']);
});

test('parsing a formatted label returns the same label', async () => {
  const text = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 8 });
  await fc.assert(
    fc.property(fc.constantFrom('container', 'weir', 'unspec'), text, text, (source, key, value) => {
      fc.pre(!/[=\s\p{Cc}]/u.test(key));
      assert.deepEqual(parseLabel(formatLabel({ source, key, value })), { source, key, value });
    }),
  );
});
