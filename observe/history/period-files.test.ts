import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { crc32, gunzipSync, gzipSync } from 'node:zlib';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Column, COLUMNS, EdgeTable, FIRST_SUM, noTotals, type Row } from './edge-table.ts';
import { isDamage, LaterFormat, readHistoryFile, writeHistoryFile } from './history-file.ts';
import { PeriodFiles } from './period-files.ts';
import { readRows, writeRows } from './period-rows.ts';

const DAY = 86_400_000;
/** The size of a file's gzip header, which no checksum covers. */
const HEADER_BYTES = 10;
const sending = (sent: number, key = 'a\tb'): Row => [
  key,
  Object.assign(noTotals(), { [Column.sent]: sent }),
];

function setUp() {
  const folder = temporaryFolder();
  const write = (name: string, sent: number): Promise<number> =>
    writeRows(join(folder, name), [sending(sent)]);
  const open = async (limitBytes = 1e6): Promise<PeriodFiles> => {
    const files = new PeriodFiles({ folder, limitBytes, capacity: 100, onLost: () => {} });
    await files.open();
    return files;
  };
  return { folder, write, open, names: () => readdirSync(folder).toSorted() };
}

/** Returns the bytes sent in each period, the newest first. */
async function sentIn(files: PeriodFiles): Promise<number[]> {
  const sent: number[] = [];
  for await (const rows of files.read(files.after(0, DAY)))
    for (const [, totals] of rows) sent.push(totals[Column.sent]!);
  return sent;
}

test('a start finishes an interrupted join without its neighbours, and deletes only temporary files', async () => {
  const { folder, write, open, names } = setUp();
  const periods = { '9-10.gz': 1, '10-20.gz': 2, '20-30.gz': 4, '10-30.gz.joined': 6, '30-40.gz': 8 };
  for (const [name, sent] of Object.entries(periods)) await write(name, sent);
  for (const name of ['notes', '40-50.gz.1-1.tmp']) writeFileSync(join(folder, name), '');
  const files = await open();
  assert.deepEqual(names(), ['10-30.gz', '30-40.gz', '9-10.gz', 'notes']);
  assert.deepEqual([await sentIn(files), files.start], [[8, 6, 1], 9]);
});

test('old periods expire, and only those that are deleted for their size count as evicted', async () => {
  const { write, open, names } = setUp();
  let bytes = 0;
  for (const start of [10, 20, 30, 40]) bytes = await write(`${start}-${start + 10}.gz`, 1);
  assert.deepEqual([await (await open()).prune(25), names().length], [undefined, 3]);
  assert.deepEqual([await (await open(bytes)).prune(0), names()], [40, ['40-50.gz']]);
});

test('periods are not joined while one is in a later format, and without one that is damaged', async () => {
  const { folder, write, open, names } = setUp();
  for (const start of [10, 30]) await write(`${start}-${start + 10}.gz`, start);
  writeFileSync(join(folder, '20-30.gz'), gzipSync('{"version":2}\n'));
  const files = await open();
  for (let round = 0; round < 2; round++) await files.compact(DAY);
  assert.equal(names().length, 3);
  writeFileSync(join(folder, '20-30.gz'), 'x');
  for (let round = 0; round < 2; round++) await files.compact(DAY);
  assert.deepEqual([names(), await sentIn(files)], [['10-40.gz'], [40]]);
});

test('a file keeps the flows of those rows that have one', async () => {
  const path = join(setUp().folder, 'file');
  await writeRows(path, [sending(1, 'b'), ['a', noTotals(), 'flow'], sending(2, 'c')]);
  assert.deepEqual(
    (await readRows(path)).list().map(([key, , ...flow]) => [key, ...flow]),
    [['a', 'flow'], ['b'], ['c']],
  );
});

test('a file with too few or too many keys adds nothing to the totals, and is deleted', async () => {
  for (const keys of ['a', 'a\0b\0c', 'a\0b\0']) {
    const { folder, open, names } = setUp();
    for (const name of ['10-20.gz', '30-40.gz'])
      await writeRows(join(folder, name), [sending(1, 'a'), sending(2, 'b')]);
    const totals = Buffer.from(new Float64Array(2 * COLUMNS).fill(100).buffer);
    const header = { rows: 2, columns: COLUMNS, flows: [] };
    await writeHistoryFile(join(folder, '20-30.gz'), header, totals, Buffer.from(keys));
    const [files, table] = [await open(), new EdgeTable(100)];
    assert.equal(await files.addTo(table, files.after(0, DAY)), false);
    assert.deepEqual(table.rows(), [sending(2, 'a'), sending(4, 'b')]);
    assert.deepEqual(names(), ['10-20.gz', '30-40.gz']);
  }
});

test('a file that lacks keys, totals or its version is damaged, unlike one that cannot be opened just now', async () => {
  const path = join(setUp().folder, 'file');
  const header = { rows: 2, columns: COLUMNS, flows: [] };
  await writeHistoryFile(path, header, Buffer.alloc(2 * COLUMNS * 8), Buffer.from('a'));
  await assert.rejects(async () => (await readRows(path)).list(), /rows are missing/);
  await writeHistoryFile(path, { ...header, rows: 1 }, Buffer.alloc(8));
  await assert.rejects(readRows(path), /rows are missing/);
  writeFileSync(path, gzipSync('{}\n'));
  await assert.rejects(readHistoryFile(path), /it has no version/);
  writeFileSync(path, 'x');
  await assert.rejects(readHistoryFile(path), { code: 'Z_BUF_ERROR' });
  assert.deepEqual([new Error(), new LaterFormat(), { code: 'EMFILE' }].map(isDamage), [true, false, false]);
});

test('a file is read whole although its end announces fewer bytes', async () => {
  const path = join(setUp().folder, 'file');
  const parts = [Buffer.alloc(700_000, 'abc'), Buffer.alloc(150_000, 'defgh')];
  writeFileSync(path, Buffer.concat(['{"version":1}\n', ...parts].map((part) => gzipSync(part))));
  assert.ok((await readHistoryFile(path)).rest.equals(Buffer.concat(parts)));
});

test('gzip reads a file, and a file is damaged if it is cut anywhere or any byte of its data has changed', async () => {
  const path = join(setUp().folder, 'file');
  await writeHistoryFile(path, {}, Buffer.from('abc'));
  const whole = readFileSync(path);
  assert.equal(String(gunzipSync(whole)), '{"version":1}\nabc');
  for (let at = 0; at < whole.length; at++) {
    const changed = at < HEADER_BYTES ? [] : [whole.map((byte, each) => (each === at ? byte ^ 1 : byte))];
    for (const bytes of [whole.subarray(0, at), ...changed]) {
      writeFileSync(path, bytes);
      await assert.rejects(readHistoryFile(path), isDamage);
    }
  }
});

test('a file of an earlier release, with a second checksum in its header, is read and checked by gzip', async () => {
  const path = join(setUp().folder, 'file');
  const body = gzipSync('{"version":1}\nabc').subarray(HEADER_BYTES);
  const file = Buffer.concat([Buffer.from('1f8b080400000000000308007763040000000000', 'hex'), body]);
  file.writeUInt32LE(crc32(body), 16);
  writeFileSync(path, file);
  assert.equal(String((await readHistoryFile(path)).rest), 'abc');
  file.writeUInt32LE(0, file.length - 8);
  writeFileSync(path, file);
  await assert.rejects(readHistoryFile(path), isDamage);
});

test('a file omits the last columns only if they are zero in all rows', async () => {
  const path = join(setUp().folder, 'file');
  const failing: Row = ['b', Object.assign(noTotals(), { [Column.errors]: 1 })];
  const timed: Row = ['c', Object.assign(noTotals(), { [Column.latencyMs]: 0.5 })];
  const columns: number[] = [];
  for (const rows of [[sending(0)], [sending(1)], [sending(1), failing], [failing, timed]]) {
    await writeRows(path, rows);
    assert.deepEqual((await readRows(path)).list(), rows);
    columns.push(((await readHistoryFile(path)).content as { columns: number }).columns);
  }
  assert.deepEqual(columns, [FIRST_SUM, Column.sent + 1, Column.errors + 1, COLUMNS]);
});
