import assert from 'node:assert/strict';
import { join } from 'node:path';
import test from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { countSteps } from '../../base/core/turns.test-support.ts';
import { EdgeTable, noTotals, type Row } from './edge-table.ts';
import { type AddedPeriod, readRows, writeRows } from './period-rows.ts';
import { RowSums } from './row-sums.ts';

class CountingTable extends EdgeTable {
  lookups = 0;

  override rowOf(key: string): Row {
    this.lookups++;
    return super.rowOf(key);
  }
}

/** The key of each edge begins with that of the edge whose number is a tenth. */
function rowsOf(edges: readonly number[], time: number): Row[] {
  return edges.map((edge): Row => {
    const [key, totals] = [
      `ü${String(edge)[0]}\t${edge}`,
      noTotals().map((_, column) => time + edge * column),
    ];
    return edge % 3 === 0 ? [key, totals, `flow at ${time}`] : [key, totals];
  });
}

async function added(periods: readonly Row[][]): Promise<CountingTable> {
  const folder = temporaryFolder();
  const [table, path] = [new CountingTable(50_000), join(folder, 'file')];
  const sums = new RowSums(table);
  let former: AddedPeriod | undefined;
  for (const rows of periods) {
    await writeRows(path, rows);
    former = countSteps((await readRows(path)).addTo(sums, former)).result;
  }
  countSteps(sums.finish());
  return table;
}

const byKey = (table: EdgeTable): Map<string, Row> => new Map(table.rows().map((row) => [row[0], row]));

test('the files of periods with any edges add up to the totals and the newest flows of their rows', async () => {
  const absent = fc.uniqueArray(fc.nat(59), { maxLength: 50, size: 'max' });
  const periods = (await fc.sample(absent, { numRuns: 12 })).map((left, at) => {
    const edges = Array.from({ length: 60 }, (_, edge) => edge).filter((edge) => !left.includes(edge));
    return rowsOf(edges, (at * 5) % 12);
  });
  const expected = new EdgeTable(50_000);
  for (const rows of periods) expected.merge(rows);
  assert.deepEqual(byKey(await added(periods)), byKey(expected));
});

test('only the keys that differ from the period before are looked up', async () => {
  const edges = Array.from({ length: 1_000 }, (_, edge) => edge);
  const changed = [...edges.filter((edge) => edge !== 500), 2_500];
  const { lookups } = await added([rowsOf(edges, 1), rowsOf(edges, 2), rowsOf(changed, 3)]);
  assert.equal(lookups, edges.length + 2);
});

test('large files add up although the memory of each is freed when the next is added', async () => {
  const edges = Array.from({ length: 12_000 }, (_, edge) => edge);
  const periods = [3_000, 2_999, 12_000, 2_000].map((count, time) => rowsOf(edges.slice(time, count), time));
  const expected = new EdgeTable(50_000);
  for (const rows of periods) expected.merge(rows.toSorted(([a], [b]) => (a < b ? -1 : 1)));
  assert.deepEqual((await added(periods)).rows(), expected.rows());
});

test('the end of a key is searched only if the period before lacks the key', async (t) => {
  const edges = Array.from({ length: 200 }, (_, edge) => edge);
  const prototype: Pick<Buffer, 'indexOf'> = Buffer.prototype;
  const { mock } = t.mock.method(prototype, 'indexOf');
  await added([rowsOf(edges, 1), rowsOf(edges, 2), rowsOf([...edges, 2_500], 3)]);
  assert.equal(mock.calls.filter((call) => call.arguments[0] === 0).length, edges.length + 1);
});

test('a last key is not taken for a shorter or a longer one of the period before', async () => {
  const periods = [[1], [10], [1], [1, 10], [1, 100]].map((edges, time) => rowsOf(edges, time));
  const expected = new EdgeTable(50_000);
  for (const rows of periods) expected.merge(rows);
  assert.deepEqual(byKey(await added(periods)), byKey(expected));
});
