import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../base/core/random.test-support.ts';
import { Entries, EntryCollector, FOREVER, uniteEntries } from './entries.ts';
import { publicPart } from './exemptions.ts';
import { textsOf } from './host.test-support.ts';
import { prefixText, tryPrefix } from './prefix.ts';

const prefixes = (...texts: string[]) => texts.map((text) => tryPrefix(text)!);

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

/** In the order of entries. */
const POOL = [
  '::/0',
  '::5',
  '10.0.0.0/8',
  '10.0.0.0',
  '10.0.0.1',
  '200.0.0.1',
  '2001:db8::/32',
  '2001:db8::1',
];
type Model = [text: string, until: number][];

const models = fc.array(fc.tuple(fc.constantFrom(...POOL), fc.constantFrom(10, 128, 300, FOREVER)), {
  maxLength: 6,
});

function build(model: Model): Entries {
  const collector = new EntryCollector();
  for (const [text, until] of model) collector.add(tryPrefix(text)!, until);
  return collector.finish();
}

function untilIn(model: Model, text: string): number {
  return Math.max(0, ...model.flatMap(([each, until]) => (each === text ? until : [])));
}

const normal = (model: Model): Model =>
  POOL.map((text): Model[number] => [text, untilIn(model, text)]).filter(([, until]) => until > 0);
const read = (entries: Entries): Model =>
  Array.from(entries, ([prefix, until]) => [prefixText(prefix), until]);

test('sets of entries behave as maps from a prefix to its latest time', async () => {
  const check = (a: Model, b: Model): void => {
    const [own, other, model] = [build(a), build(b), normal(a)];
    const rest = model.filter(([text]) => untilIn(b, text) === 0);
    assert.deepEqual(read(own), model);
    assert.deepEqual(read(own.union(other)), normal([...a, ...b]));
    assert.deepEqual(read(uniteEntries([own, Entries.NONE, other])), normal([...a, ...b]));
    assert.deepEqual([read(own.without(other)), own.countWithout(other)], [rest, rest.length]);
    assert.deepEqual(
      read(own.changedFrom(other)),
      model.filter(([text, until]) => untilIn(b, text) !== until),
    );
    assert.deepEqual(
      read(own.at(128)),
      model.filter(([, until]) => until > 128),
    );
    assert.deepEqual(
      read(own.shifted(-20)),
      model.map(([text, until]) => [text, until === FOREVER ? until : Math.max(0, until - 20)]),
    );
    assert.deepEqual(
      POOL.map((text) => own.until(tryPrefix(text)!)),
      POOL.map((text) => untilIn(a, text)),
    );
    assert.deepEqual(
      own.within(tryPrefix('10.0.0.0/8')!).map(prefixText),
      model.map(([text]) => text).filter((text) => text.startsWith('10.')),
    );
    assert.equal(own.addresses, model.filter(([text]) => !text.includes('/')).length);
    assert.equal(own.firstExpiry, Math.min(FOREVER, ...model.map(([, until]) => until)));
  };
  await fc.assert(fc.property(models, models, check), { numRuns: 150 });
});

test('many entries in any order are all kept', () => {
  const texts = ['10.0.0.', '2001:db8::'].flatMap((start) =>
    Array.from({ length: 9 }, (_, at) => `${start}${at + 1}`),
  );
  const repeated = Array.from({ length: 12 }, () => texts.toReversed()).flat();
  assert.deepEqual(textsOf(Entries.of(prefixes(...repeated))), texts);
});

test('a single address stays although it is a hole, and an entry that is a hole goes', () => {
  const entries = Entries.of(prefixes('9.9.9.9', '10.0.0.0/8'));
  assert.deepEqual(textsOf(entries.around(prefixes('9.9.9.9', '10.0.0.0/8', '11.0.0.0/8'))), ['9.9.9.9']);
});

test('an operation that removes no entry returns the same set', () => {
  const entries = Entries.of(prefixes('9.9.9.9', '10.0.0.0/8'), 50);
  for (const same of [
    entries.without(Entries.of(prefixes('8.8.8.8'))),
    entries.changedFrom(Entries.NONE),
    entries.around(prefixes('11.0.0.0/8')),
  ])
    assert.equal(same, entries);
});

test('a set keeps the memory that it was built in only if it fills most of it', () => {
  const words = new Uint32Array(120);
  assert.equal(Entries.atStartOf(words, 114).words.buffer, words.buffer);
  assert.equal(Entries.atStartOf(words, 6).words.buffer.byteLength, 24);
});

test('the prefixes of each family are listed apart, also those of IPv6 below the mapped range', () => {
  const entries = Entries.of(prefixes('::5', '10.0.0.0/8', '2001:db8::1'));
  assert.deepEqual(
    ([4, 6] as const).map((family) => Array.from(entries.ofFamily(family), prefixText)),
    [['10.0.0.0/8'], ['::5', '2001:db8::1']],
  );
});
