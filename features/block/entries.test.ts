import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Entries } from './entries.ts';
import { publicPart } from './exemptions.ts';
import { prefixText, tryPrefix } from './prefix.ts';

const prefixes = (...texts: string[]) => texts.map((text) => tryPrefix(text)!);
const textsOf = (entries: Entries): string[] => Array.from(entries, ([prefix]) => prefixText(prefix));

test('entries are sorted and unique, in both families', () => {
  const entries = Entries.of(
    prefixes('2001:db8::1', '200.0.0.1', '10.0.0.0/9', '::5', '10.0.0.0/8', '200.0.0.1'),
  );
  assert.deepEqual(textsOf(entries), ['::5', '10.0.0.0/8', '10.0.0.0/9', '200.0.0.1', '2001:db8::1']);
});

test('a wide entry goes around a hole, and entries inside the hole stay', () => {
  const entries = Entries.of(prefixes('200.0.0.0/6', '201.0.0.0/9', '201.0.0.7', 'fc00::/7'), 50);
  const rest = entries.around(prefixes('201.0.0.0/8', 'fd00::/8'));
  assert.deepEqual(textsOf(rest), ['200.0.0.0/8', '201.0.0.0/9', '201.0.0.7', '202.0.0.0/7', 'fc00::/8']);
  assert.equal(rest.until(tryPrefix('202.0.0.0/7')!), 50);
});

test('the public part has no private or reserved address, and all others', () => {
  const entries = Entries.of(
    prefixes('10.0.0.0/7', '192.168.1.5', '224.0.0.0/3', '9.9.9.9', 'fd00::1', '2a00::/12'),
  );
  assert.deepEqual(textsOf(publicPart(entries)), ['9.9.9.9', '11.0.0.0/8', '2a00::/12']);
});
