import { test } from 'node:test';
import assert from 'node:assert/strict';
import { readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { temporaryFolder } from './folder.test-support.ts';
import { removeStaleTemporaries, writeDurably } from './durable-file.ts';

const folder = temporaryFolder();
const file = path.join(folder, 'state.json');

test('writeDurably replaces a file, with mode 0600, and leaves no temporary file', async () => {
  await writeDurably(file, 'one');
  await writeDurably(file, 'two');
  assert.equal(readFileSync(file, 'utf8'), 'two');
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.deepEqual(readdirSync(folder), ['state.json']);
});

test('a failed write leaves no temporary file', async () => {
  const target = path.join(folder, 'folder');
  await assert.rejects(writeDurably(path.join(target, 'x'), 'text'), { code: 'ENOENT' });
  await assert.rejects(writeDurably(folder, 'text'), /EISDIR|ENOTEMPTY|EEXIST/);
  assert.deepEqual(readdirSync(folder), ['state.json']);
});

test('removeStaleTemporaries removes only temporary files of the given file', async () => {
  for (const name of ['state.json.77-1.tmp', 'state.json.tmp', 'state.json.journal', 'other.json.77-1.tmp']) {
    writeFileSync(path.join(folder, name), '');
  }
  await removeStaleTemporaries(file);
  assert.deepEqual(readdirSync(folder).toSorted(), [
    'other.json.77-1.tmp',
    'state.json',
    'state.json.journal',
    'state.json.tmp',
  ]);
});
