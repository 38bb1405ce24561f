import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { stopClock } from './host.test-support.ts';
import { ImportTimes } from './import-times.ts';

test('the time of an import outlasts a restart, and its file goes with the last list', async (context) => {
  stopClock(context);
  const folder = temporaryFolder();
  const times = new ImportTimes(folder);
  times.forget('unknown');
  assert.equal(times.outdatedFile, undefined);
  times.note('a');
  await times.save();
  assert.deepEqual([...new ImportTimes(folder).all], [['a', Date.now() / 1000]]);
  times.forget('a');
  await times.save();
  assert.deepEqual(readdirSync(folder), []);
});

test('a time that is no number is ignored', () => {
  const folder = temporaryFolder();
  writeFileSync(join(folder, 'imports.json'), '{"a":"yesterday","b":5}');
  assert.deepEqual([...new ImportTimes(folder).all], [['b', 5]]);
});
