import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { countTurns } from '../../base/core/turns.test-support.ts';
import { Entries, FOREVER } from './entries.ts';
import { entriesOf } from './host.test-support.ts';
import {
  changeInTurns,
  countWithoutInTurns,
  digestInTurns,
  SLICE,
  uniteInTurns,
  withoutInTurns,
} from './in-turns.ts';
import { parseList } from './parse/list.ts';
import { MAPPED, type Prefix, prefixText } from './prefix.ts';

function multiples(step: number, count: number, until = FOREVER): Entries {
  const words = new Uint32Array(6 * count);
  for (let at = 0; at < count; at++) words.set([0, 0, MAPPED, at * step, 128, until], 6 * at);
  return new Entries(words);
}

const [EVEN, THIRDS, FEW] = [multiples(2, 3 * SLICE), multiples(3, SLICE, 100), multiples(5, 10)];
const bytesOf = ({ words }: Entries): Buffer => Buffer.from(words.buffer, words.byteOffset, words.byteLength);
const isSame = (a: Entries, b: Entries): boolean => bytesOf(a).equals(bytesOf(b));

test('slices have all entries in order, cut before the same prefixes, and are not larger than asked', () => {
  const lists = [multiples(2, 50), multiples(7, 30), Entries.NONE];
  const slices = [...Entries.slices(lists, 12)];
  const addresses = (all: Entries[]): number[] =>
    all.flatMap((each) => Array.from(each, ([prefix]) => prefix[3]));
  for (const [at, list] of lists.entries())
    assert.deepEqual(addresses(slices.map((slice) => slice[at]!)), addresses([list]));
  for (const [at, slice] of slices.entries()) {
    assert.ok(addresses(slice).length <= 12);
    assert.ok(Math.max(...addresses(slice)) < Math.min(...addresses(slices[at + 1] ?? [])));
  }
});

test('operations on large lists have the results of those in one step, and let other work run', async () => {
  const digest = createHash('sha256').update(EVEN.words).digest('hex');
  for (const isRight of [
    async () => isSame(await uniteInTurns([THIRDS, EVEN, FEW]), EVEN.union(THIRDS).union(FEW)),
    async () => isSame(await withoutInTurns(EVEN, THIRDS), EVEN.without(THIRDS)),
    async () => (await countWithoutInTurns(THIRDS, EVEN)) === SLICE / 2,
    async () => (await changeInTurns(EVEN, (slice) => slice.at(1))) === EVEN,
    async () => (await digestInTurns(createHash('sha256'), EVEN)) === digest,
  ]) {
    const { result, turns } = await countTurns(isRight);
    assert.deepEqual([result, turns > 0], [true, true], String(isRight));
  }
});

test('operations on small lists end within their turn of the event loop', async () => {
  const { turns } = await countTurns(async () =>
    withoutInTurns(await uniteInTurns([FEW, multiples(7, 9)]), FEW),
  );
  assert.equal(turns, 0);
});

test('a file that is sorted in several parts has each of its entries once', async () => {
  const prefixes = Array.from(multiples(3, SLICE), ([prefix]): Prefix => prefix).toReversed();
  const text = [...prefixes, ...prefixes.slice(0, 100)].map(prefixText).join('\n');
  assert.ok(isSame(await parseList({ name: 'a', chunks: [Buffer.from(text)] }, 100), THIRDS));
});

test('an operation that changes nothing returns the same set, so that the kernel needs no update', async () => {
  const entries = entriesOf('20.0.0.1', '20.0.0.2');
  for (const same of [
    entries.union(Entries.NONE),
    Entries.NONE.union(entries),
    await uniteInTurns([Entries.NONE, entries]),
  ])
    assert.equal(same, entries);
  const large = Entries.of(Array.from({ length: 2 * SLICE }, (_, at) => [0, 0, MAPPED, at, 128] as const));
  assert.equal(await changeInTurns(large, (part) => part), large);
  assert.equal(await withoutInTurns(large, large), Entries.NONE);
});

test('a large list is not walked if the other list is empty', async () => {
  const { result, turns } = await countTurns(async () => [
    await withoutInTurns(EVEN, Entries.NONE),
    await withoutInTurns(Entries.NONE, EVEN),
    await countWithoutInTurns(EVEN, Entries.NONE),
    await countWithoutInTurns(Entries.NONE, EVEN),
  ]);
  assert.deepEqual([result[0] === EVEN, ...result.slice(1), turns], [true, Entries.NONE, EVEN.size, 0, 0]);
});

test('a small list is hashed within its turn of the event loop', async () => {
  assert.equal((await countTurns(() => digestInTurns(createHash('sha256'), FEW))).turns, 0);
});
