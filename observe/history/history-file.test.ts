import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { countSteps } from '../../base/core/turns.test-support.ts';
import { Column, COLUMNS, EdgeTable, noTotals, type Row } from './edge-table.ts';
import { free, readHistoryFile } from './history-file.ts';
import { PeriodRows, readRows, writeRows } from './period-rows.ts';
import { RowSums } from './row-sums.ts';

const folder = temporaryFolder();
const path = join(folder, 'file');

function rowOf(key: string, lastSeen = 1): Row {
  return [key, Object.assign(noTotals(), { [Column.lastSeen]: lastSeen, [Column.opened]: 1 })];
}

/** Returns a period with a column of zeros, whose header may contradict its keys. */
function periodOf(rows: number, keys: string): PeriodRows {
  return new PeriodRows(
    { rows, columns: 1, flows: [] },
    Buffer.concat([Buffer.alloc(8 * rows), Buffer.from(keys)]),
  );
}

test('a file omits the last columns and the flows if no row has them', async () => {
  await writeRows(path, [rowOf('a'), rowOf('b')]);
  const { content } = await readHistoryFile(path);
  assert.deepEqual(content, { version: 1, rows: 2, columns: Column.opened + 1, flows: [] });
});

test('a search returns only the rows whose keys contain the text, in steps of many rows', async () => {
  const keys = Array.from({ length: 3_000 }, (_, at) => `row ${at}`);
  await writeRows(
    path,
    [...keys, 'a web', 'row 5 web', 'z web'].map((key) => rowOf(key)),
  );
  const { result, steps } = countSteps((await readRows(path)).search('web'));
  assert.deepEqual(result, [rowOf('a web'), rowOf('row 5 web'), rowOf('z web')]);
  assert.ok(steps >= 3 && steps < 30, `${steps} steps`);
});

test('a period without rows, or with more keys than rows, is damaged', () => {
  assert.throws(() => periodOf(0, ''), /rows are missing/);
  assert.throws(() => countSteps(periodOf(1, 'a\0b').search('b')), /rows are missing/);
});

test('only large buffers are freed, because small ones share their memory', () => {
  const [small, large] = [new ArrayBuffer(8_192), new ArrayBuffer(1 << 17)];
  for (const memory of [small, large]) free(memory);
  assert.deepEqual([small.byteLength, large.byteLength], [8_192, 0]);
});

test('a period is freed after its search, and when the next one is added', () => {
  const sums = new RowSums(new EdgeTable(10));
  const [searched, added] = [Buffer.alloc(1 << 17, 'a'), Buffer.alloc(1 << 17, 'a')];
  const open = (bytes: Buffer): PeriodRows => new PeriodRows({ rows: 1, columns: 1, flows: [] }, bytes);
  countSteps(open(searched).search('b'));
  countSteps(periodOf(1, 'b').addTo(sums, countSteps(open(added).addTo(sums)).result));
  assert.deepEqual([searched.length, added.length], [0, 0]);
});

test('the sums have one position for each row, and free their memory when it grows and at the end', () => {
  const sums = new RowSums(new EdgeTable(50_000));
  const add = (count: number): Float64Array => {
    for (let at = 0; at < count; at++) assert.equal(sums.positionOf(`${at}\t`), at);
    return sums.values;
  };
  const [smaller, larger] = [add(2_048), add(2_049)];
  assert.deepEqual([smaller.length, larger.length], [0, 4_096 * COLUMNS]);
  countSteps(sums.finish());
  assert.equal(larger.length, 0);
});

test('a row without a flow takes one that is older than its totals', () => {
  const table = new EdgeTable(10);
  table.merge([rowOf('a', 9)]);
  const sums = new RowSums(table);
  sums.keepNewerFlow(sums.positionOf('a'), 'older', 1);
  assert.equal(table.rowOf('a')[2], 'older');
});
