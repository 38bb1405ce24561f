import assert from 'node:assert/strict';
import { test } from 'node:test';
import { commandText, type ListChange } from './list-change.ts';

test("a change is shown as its command, with an import's file, and with a long list of entries cut short", () => {
  const textOf = (change: Pick<ListChange, 'how'> & Partial<ListChange>): string =>
    commandText({ list: 'l', query: {}, ...change });
  assert.equal(textOf({ how: 'import', query: { name: 'bad.txt' } }), 'weir block import bad.txt --list l');
  assert.equal(textOf({ how: 'delete' }), 'weir block delete --all --list l');
  assert.match(textOf({ how: 'add', entries: ['a'.repeat(300)] }), /^weir block add a{200}… --list l$/);
});
