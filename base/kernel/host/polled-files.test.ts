import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { PolledFiles } from './polled-files.ts';

test('a polled file is empty until it exists, and then has its present content', (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'weir-polled-'));
  const [files, path] = [new PolledFiles(), join(folder, 'names')];
  context.after(() => {
    files.close();
    rmSync(folder, { recursive: true });
  });
  assert.equal(files.read(path), '');
  for (const text of ['filter\nnat\n', 'raw\n']) {
    writeFileSync(path, text);
    assert.equal(files.read(path), text);
  }
});
