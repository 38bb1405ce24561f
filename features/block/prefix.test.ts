import assert from 'node:assert/strict';
import { test } from 'node:test';
import { prefixOf } from './host.test-support.ts';
import {
  contains,
  enclosing,
  isIpv4,
  prefixesAround,
  prefixesOfRange,
  prefixText,
  tryPrefix,
} from './prefix.ts';

test('a prefix loses its host bits, in each word of its address', () => {
  const address = 'ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff';
  assert.deepEqual(
    [0, 1, 32, 33, 64, 96, 127, 128].map((length) => prefixText(prefixOf(`${address}/${length}`))),
    [
      ...['::/0', '8000::/1', 'ffff:ffff::/32', 'ffff:ffff:8000::/33', 'ffff:ffff:ffff:ffff::/64'],
      ...['ffff:ffff:ffff:ffff:ffff:ffff::/96', `${address.slice(0, -1)}e/127`, address],
    ],
  );
});

test('other text is no prefix', () => {
  for (const text of ['', 'x/8', '10.0.0.0/', '10.0.0.0/-1', '10.0.0.0/1e1', '10.0.0.0/33', '::/129'])
    assert.equal(tryPrefix(text), undefined, text);
});

test('only addresses in ::ffff:0:0/96 are of IPv4', () => {
  const texts = ['0.0.0.0/0', '::ffff:1.2.3.4', '::1', '1::ffff:1.2.3.4', '0:0:1::ffff:1.2.3.4'];
  assert.deepEqual(texts.map(prefixOf).map(isIpv4), [true, true, false, false, false]);
});

test('a prefix contains its parts, but no wider prefix and nothing of the other family', () => {
  for (const [outer, inner, expected] of [
    ['10.0.0.0/8', '10.0.0.0/8', true],
    ['10.0.0.0/8', '10.255.0.1', true],
    ['10.0.0.0/9', '10.0.0.0/8', false],
    ['10.0.0.0/8', '11.0.0.0', false],
    ['::/0', '10.0.0.0', false],
    ['::/0', '2001:db8::1', true],
  ] as const)
    assert.equal(contains(prefixOf(outer), prefixOf(inner)), expected, `${outer} ${inner}`);
  assert.deepEqual(enclosing(prefixOf('192.0.0.0/2')).map(prefixText), [
    '192.0.0.0/2',
    '128.0.0.0/1',
    '0.0.0.0/0',
  ]);
  assert.deepEqual(enclosing(prefixOf('8000::/1')).map(prefixText), ['8000::/1', '::/0']);
});

test('the prefixes of a range, and those around holes, cross the words of an address', () => {
  assert.deepEqual(prefixesOfRange(prefixOf('1::ffff:ffff'), prefixOf('1::1:0:2')).map(prefixText), [
    ...['1::ffff:ffff', '1::1:0:0/127', '1::1:0:2'],
  ]);
  const holes = ['2001:db8::/33', '2001:db9::/32', '2001:db9::1', '2002::/16'].map(prefixOf);
  assert.deepEqual(prefixesAround(prefixOf('2001:db8::/30'), holes).map(prefixText), [
    ...['2001:db8:8000::/33', '2001:dba::/31'],
  ]);
});
