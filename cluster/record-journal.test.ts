import assert from 'node:assert/strict';
import { appendFileSync, existsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../base/core/folder.test-support.ts';
import { RecordJournal } from './record-journal.ts';

const folder = temporaryFolder();

test('an incompletely written change does not hide the changes around it', () => {
  const path = join(folder, 'new', 'torn');
  const journal = new RecordJournal(path, () => []);
  journal.append([['a', 1]]);
  appendFileSync(path, '\n{"key":"b","val');
  journal.append([['a', undefined]]);
  assert.deepEqual(journal.read(), [['a', 1], ['a', undefined]]); // oxfmt-ignore
});

test('a journal stays bounded while its record changes and is never copied', () => {
  const path = join(folder, 'growing');
  let value = '';
  const journal = new RecordJournal(path, () => [['a', value]]);
  for (let round = 0; round < 40; round++) journal.append([['a', (value = `${round}`.padEnd(100_000))]]);
  assert.ok(statSync(path).size < 2_000_000);
  assert.deepEqual(journal.read().at(-1), ['a', value]);
});

test('a journal that cannot be written does not stop a change', () => {
  writeFileSync(join(folder, 'file'), '');
  const journal = new RecordJournal(join(folder, 'file', 'journal'), () => []);
  journal.append([['a', 1]]);
  assert.deepEqual(journal.read(), []);
});

test('a journal without changes has no file, and its compaction does no work', () => {
  const path = join(folder, 'idle');
  const journal = new RecordJournal(path, () => assert.fail('it has read the records'));
  journal.append([]);
  journal.compact();
  assert.equal(existsSync(path), false);
});
