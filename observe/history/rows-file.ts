/**
 * The file of one period. After its line of JSON come the totals of all rows as little-endian doubles, then their keys in
 * UTF-8 with a zero byte between two. JSON would take twice as long to read.
 */
import { COLUMNS, noTotals, type Row } from './edge-table.ts';
import { readHistoryFile, writeHistoryFile } from './history-file.ts';

const DOUBLE = 8;

interface Header {
  rows: number;
  columns: number;
  /** By row. Empty if none has one. */
  flows: (string | null)[];
}

/** Returns the size of the file. */
export function writeRows(path: string, unsorted: readonly Row[]): Promise<number> {
  const rows = unsorted.toSorted(([a], [b]) => (a < b ? -1 : 1));
  const totals = Buffer.alloc(rows.length * COLUMNS * DOUBLE);
  let at = 0;
  for (const row of rows) for (const value of row[1]) at = totals.writeDoubleLE(value, at);
  const flows = rows.some(([, , flow]) => flow !== undefined) ? rows.map(([, , flow = null]) => flow) : [];
  const header: Header = { rows: rows.length, columns: COLUMNS, flows };
  return writeHistoryFile(path, header, totals, Buffer.from(rows.map(([key]) => key).join('\0')));
}

/** The totals of a row are valid only until the next one is read. */
export async function readRows(path: string): Promise<Iterable<Row>> {
  const { content, rest } = await readHistoryFile(path);
  const header = content as Header;
  const size = header.rows * header.columns * DOUBLE;
  const keys = rest.toString('utf8', size).split('\0');
  if (keys.length !== header.rows || rest.length < size) throw new Error('rows are missing');
  return decodeRows(header, keys, new DataView(rest.buffer, rest.byteOffset, size));
}

function* decodeRows({ columns, flows }: Header, keys: readonly string[], doubles: DataView): Generator<Row> {
  const [totals, known] = [noTotals(), Math.min(columns, COLUMNS)];
  for (let row = 0; row < keys.length; row++) {
    for (let column = 0; column < known; column++)
      totals[column] = doubles.getFloat64((row * columns + column) * DOUBLE, true);
    const flow = flows[row];
    yield typeof flow === 'string' ? [keys[row]!, totals, flow] : [keys[row]!, totals];
  }
}
