import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { stateFile } from '../state-file.ts';
import { afterWatching, NOTE_MS, type Outage, Outages } from './outages.ts';

test('the next agent finds the time in which none has run, and a short pause is no outage', async () => {
  const folder = temporaryFolder();
  const path = join(folder, 'outages.json');
  const startAt = async (now: number): Promise<Outage[]> => {
    const outages = new Outages(stateFile(path), () => now);
    await outages.load();
    const before = outages.list();
    await outages.note();
    assert.deepEqual(outages.list(), before);
    return before;
  };
  assert.deepEqual([await startAt(0), await startAt(2 * NOTE_MS)], [[], []]);
  const found = [[2 * NOTE_MS, 10 * NOTE_MS]];
  assert.deepEqual([await startAt(10 * NOTE_MS), await startAt(11 * NOTE_MS)], [found, found]);
  writeFileSync(path, '{}');
  assert.deepEqual(await startAt(20 * NOTE_MS), []);
});

test('only outages within a time prolong it, and those of two hosts count once', () => {
  const end = (...outages: Outage[]): number => afterWatching(100, 50, outages);
  assert.deepEqual(
    [
      end(),
      end([0, 90]),
      end([150, 200]),
      end([90, 110]),
      end([120, 160], [110, 130]),
      end([110, 200], [230, 300]),
    ],
    [150, 150, 150, 160, 200, 310],
  );
});
