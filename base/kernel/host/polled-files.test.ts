import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../core/folder.test-support.ts';
import { PolledFiles } from './polled-files.ts';

test('a polled file is empty until it exists, and then has its present content', (context) => {
  const folder = temporaryFolder();
  const [files, path] = [new PolledFiles(), join(folder, 'names')];
  context.after(() => files.close());
  assert.equal(files.read(path), '');
  for (const text of ['filter\nnat\n', 'raw\n']) {
    writeFileSync(path, text);
    assert.equal(files.read(path), text);
  }
});
