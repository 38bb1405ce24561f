import assert from 'node:assert/strict';
import { test } from 'node:test';
import { countTurns } from '../../../base/core/turns.test-support.ts';
import { DomainCollector, DomainSet, NEVER } from './domain-set.ts';
import { domainText, EXACT, EXCEPTION, tryDomainEntry, tryName } from './entry.ts';

const setOf = (names: string[], flags = 0): Promise<DomainSet> =>
  DomainSet.NONE.changed(
    () => true,
    names.map((name) => ({ name, flags, until: NEVER })),
  );
const numbered = (length: number): string[] => Array.from({ length }, (_, at) => `n${at}.test`);

test('a large set is built and visited in a few turns, so that queries are answered meanwhile', async () => {
  const built = await countTurns(() => setOf(numbered(20_000)));
  const visited = await countTurns(() => built.result.countWithout(DomainSet.NONE));
  assert.equal(visited.result, 20_000);
  for (const { turns } of [built, visited]) assert.ok(turns >= 2 && turns < 10, `${turns} turns`);
});

test('a name can have several entries with different flags, and of equal ones the latest end counts', async () => {
  const entries = [0, 0, EXACT, EXCEPTION].map((flags, at) => ({ name: 'a.test', flags, until: 10 + at }));
  const set = await DomainSet.NONE.changed(() => true, entries);
  assert.deepEqual([...set], entries.slice(1));
});

test('the start of a listed name is not listed', async () => {
  // A set of one name has four buckets, so many of these pairs share one.
  for (const name of numbered(100)) assert.deepEqual((await setOf([`${name}.example`])).named(name), []);
});

test('a list with too many domains is refused', () => {
  const entry = { name: 'a'.repeat(250), flags: 0 };
  const collector = new DomainCollector();
  const fill = (): void => {
    for (let count = 0; count < 400_000; count++) collector.add(entry, NEVER);
  };
  assert.throws(fill, { code: 'BLOCK_LIST_FULL' });
});

test('each form of an entry is printed as it is read', () => {
  const texts = ['a.test', '|a.test^', '||zip^', '@@a.test', '@@|a.test^'];
  assert.deepEqual(
    texts.map((text) => domainText(tryDomainEntry(text)!)),
    texts,
  );
});

test('a name has at most 253 characters, also in ASCII, and no part of a URL', () => {
  const longest = `${`${'a'.repeat(62)}.`.repeat(3)}${'a'.repeat(59)}.test`;
  assert.deepEqual([tryName(longest), tryName(`${longest}.`)], [longest, longest]);
  for (const text of [`a${longest}`, longest.replace('a', 'ü'), 'bücher.test/path', 'bücher%2etest'])
    assert.equal(tryName(text), undefined, text);
});
