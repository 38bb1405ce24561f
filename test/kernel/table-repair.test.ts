/** A table of nf_tables is repaired after each kind of change by another program. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { describe, test, type TestContext } from 'node:test';
import { nft, NftTable, readChains, removeNftTable, type TableContent } from '../../base/kernel/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

enterOwnNamespace();

const NAME = { family: 'inet', table: 'repaired' } as const;
const run = (command: string): string => execFileSync('nft', ['-s', command], { encoding: 'utf8' });
const listed = (): string => run('list table inet repaired');

/** Returns a table whose set has so many addresses: 10.0.0.0, 10.0.0.2 and so on. */
function contentWith(addresses: number): TableContent {
  function* bounds(): Generator<{ key: Uint8Array; isEnd: boolean }> {
    for (let at = 0; at < 2 * addresses; at++)
      yield { key: Buffer.of(10, 0, at >> 8, at), isEnd: at % 2 === 1 };
  }
  const set = { name: 'office', key: [nft.SOURCE[4]], hasIntervals: true, bounds } as const;
  const rules = [[nft.ipVersion(4), nft.inSet(set), nft.accept]];
  return {
    sets: [set],
    chains: [{ name: 'input', base: { hook: 'input', type: 'filter', priority: 0 }, rules }],
  };
}

/** Returns a function that repairs the table as one process does, and returns whether that was needed. */
function openTable(context: TestContext, content: TableContent): () => boolean {
  const table = new NftTable(NAME);
  context.after(() => {
    table.close();
    if (readChains().some((chain) => chain.table === NAME.table)) removeNftTable(NAME);
  });
  return () => table.repair(content, readChains());
}

describe('a table of nf_tables', () => {
  const replaceRule = (): string => {
    const handle = readChains().find(({ table }) => table === NAME.table)?.rules[0]?.handle;
    return `replace rule inet repaired input handle ${handle} drop`;
  };
  for (const [what, command] of [
    ['a flush of its set', () => 'flush set inet repaired office'],
    ['the deletion of an element', () => 'delete element inet repaired office { 10.0.0.2 }'],
    ['a further element', () => 'add element inet repaired office { 192.0.2.1 }'],
    ['the replacement of a rule', replaceRule],
    ['the policy drop', () => 'add chain inet repaired input { policy drop; }'],
    ['the flag dormant', () => 'add table inet repaired { flags dormant; }'],
  ] as const)
    test(`is repaired after ${what}`, (context) => {
      const repair = openTable(context, contentWith(3));
      repair();
      const expected = listed();
      // the first change comes before the table has been read
      for (let round = 0; round < 2; round++) {
        run(command());
        assert.notEqual(listed(), expected);
        assert.deepEqual([repair(), listed(), repair()], [true, expected, false]);
      }
    });

  test('gets a large set back after any change, also from the next process', (context) => {
    const content = contentWith(6_000);
    const repair = openTable(context, content);
    repair();
    const expected = listed();
    assert.equal(repair(), false);
    const element = 'element inet repaired office';
    for (const command of [
      'flush set inet repaired office',
      `delete ${element} { 10.0.0.2 }`,
      `add ${element} { 192.0.2.1 }`,
    ]) {
      run(command);
      assert.deepEqual([repair(), listed() === expected, repair()], [true, true, false], command);
    }
    run('add table inet other; add chain inet other input; add rule inet other input accept');
    run('add table ip repaired; add chain ip repaired input; add rule ip repaired input accept');
    run('delete table inet other; delete table ip repaired');
    assert.equal(repair(), false, 'a chain of the same name in another table is no change');
    run('delete element inet repaired office { 10.0.0.2 }');
    openTable(context, content)();
    assert.ok(listed() === expected);
  });
});
