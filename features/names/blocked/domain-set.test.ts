import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deserialize, serialize } from 'node:v8';
import { countTurns } from '../../../base/core/turns.test-support.ts';
import { DomainCollector, DomainSet, EXACT, EXCEPTION, NEVER } from './domain-set.ts';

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

test('the table of a set finds the same entries in another process', async () => {
  const set = await setOf(numbered(100), EXACT);
  const copy = DomainSet.fromTable(deserialize(serialize(set.table)) as DomainSet['table']);
  for (const name of numbered(100))
    assert.deepEqual(copy.named(name), [{ name, flags: EXACT, until: NEVER }]);
  assert.deepEqual(copy.named('other.test'), []);
});
