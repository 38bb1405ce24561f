import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { DB_OUT, DB_WEB, enforcedSite } from '../site.test-support.ts';
import { EntryFile } from './entry-file.ts';

async function openFile() {
  const folder = temporaryFolder();
  const [site, path] = [await enforcedSite([]), join(folder, 'review.json')];
  return { site, folder, path, file: new EntryFile(path, site.protector.entries) };
}

test('a new entry is saved at once, and a higher count after ten minutes or at the end', async (context) => {
  const { site, path, file } = await openFile();
  let now = 0;
  context.mock.method(performance, 'now', () => now);
  const isSaved = async (connections: string[], laterMs = 0, isLast = false): Promise<boolean> => {
    rmSync(path, { force: true });
    site.connect(...connections);
    now += laterMs;
    await file.save(isLast);
    return existsSync(path);
  };
  assert.deepEqual(
    [await isSaved([]), await isSaved([DB_OUT]), await isSaved([DB_WEB])],
    [false, true, true],
  );
  assert.deepEqual([await isSaved([DB_OUT], 599_999), await isSaved([], 1)], [false, true]);
  assert.deepEqual(
    [await isSaved([], 600_000, true), await isSaved([DB_OUT]), await isSaved([DB_OUT], 0, true)],
    [false, true, true],
  );
});

test('a file of another version is skipped with a warning, a missing one silently, and a left-over is removed', async (context) => {
  const { site, folder, path, file } = await openFile();
  const warn = context.mock.fn();
  writeFileSync(`${path}.4194305-1.tmp`, '');
  await file.load({ warn });
  assert.deepEqual([warn.mock.callCount(), readdirSync(folder)], [0, []]);
  writeFileSync(path, JSON.stringify({ version: 2, entries: [{ id: 'later' }] }));
  await file.load({ warn });
  assert.deepEqual([warn.mock.callCount(), site.protector.entries.list()], [1, []]);
});
