/**
 * Reads and writes one file of the traffic history, and adds such files up quickly for `weir top` and `weir ui`. A file
 * covers one span of time, its "period". It has a row of totals for each edge, which the row's key encodes. After a
 * line of JSON come the totals of all rows as little-endian doubles, and then their keys in UTF-8, separated by zero
 * bytes. The rows are sorted by key.
 *
 * To add a row, `addTo` needs the position of that edge's totals in `RowSums`. A month has millions of
 * rows, and decoding and looking up each key would be slow. But most periods have the same edges as the one before. So
 * `addTo` compares the bytes of a run of keys at once with the keys of the previous period, and if they are equal,
 * reuses that period's positions. The run doubles after each match, from 1 to 256 keys, and starts again at 1 after a
 * mismatch. Only keys that differ are searched for their end, decoded and looked up.
 */
import type { Steps } from '../../base/core/index.ts';
import { COLUMNS, FIRST_SUM, noTotals, type Row } from './edge-table.ts';
import { free, readHistoryFile, writeHistoryFile } from './history-file.ts';
import type { RowSums } from './row-sums.ts';

const DOUBLE = 8;
/** The most keys that are compared at once. */
const LONGEST_RUN = 256;
const ROWS_PER_STEP = 1_000;
const MISSING = 'rows are missing';

interface Header {
  rows: number;
  columns: number;
  /** For each row of denials, its newest event as JSON. The list is empty if no row has one. */
  flows: (string | null)[];
}

/** A period, and for each of its rows the position of the sums to which it was added. */
export interface AddedPeriod {
  period: PeriodRows;
  positions: Uint32Array;
  /** Frees the memory of both, after which they are unusable. */
  free: () => void;
}

/**
 * Returns the number of columns without the last ones that are zero in all rows, as those for requests are on a host
 * without L7 rules. All releases read a missing column as zero.
 */
function usedColumns(rows: readonly Row[]): number {
  let columns = COLUMNS;
  while (columns > FIRST_SUM && rows.every(([, totals]) => totals[columns - 1] === 0)) columns--;
  return columns;
}

/** Writes the rows of a period, and returns the size of the file. */
export function writeRows(path: string, unsorted: readonly Row[]): Promise<number> {
  const rows = unsorted.toSorted(([a], [b]) => (a < b ? -1 : 1));
  const columns = usedColumns(rows);
  const totals = Buffer.alloc(rows.length * columns * DOUBLE);
  let at = 0;
  for (const row of rows)
    for (let column = 0; column < columns; column++) at = totals.writeDoubleLE(row[1][column]!, at);
  const flows = rows.some(([, , flow]) => flow !== undefined) ? rows.map(([, , flow = null]) => flow) : [];
  const header: Header = { rows: rows.length, columns, flows };
  return writeHistoryFile(path, header, totals, Buffer.from(rows.map(([key]) => key).join('\0')));
}

/** Reads the rows of a period. */
export async function readRows(path: string): Promise<PeriodRows> {
  const { content, rest } = await readHistoryFile(path);
  return new PeriodRows(content as Header, rest);
}

export class PeriodRows {
  readonly #header: Header;
  readonly #doubles: DataView;
  readonly #keys: Buffer;
  /** The offset of each key, followed by the offset that one more key would have. `addTo` finds them. */
  readonly #starts: Uint32Array;

  constructor(header: Header, bytes: Buffer) {
    const size = header.rows * header.columns * DOUBLE;
    if (!(header.rows > 0 && bytes.length >= size)) throw new Error(MISSING);
    this.#header = header;
    this.#doubles = new DataView(bytes.buffer, bytes.byteOffset, size);
    [this.#keys, this.#starts] = [bytes.subarray(size), new Uint32Array(header.rows + 1)];
  }

  /** Returns the rows. Throws if the file has more or fewer keys than rows. */
  list(): Row[] {
    const keys = this.#keys.toString().split('\0');
    if (keys.length !== this.#header.rows) throw new Error(MISSING);
    return keys.map((key, at) => this.#row(key, at));
  }

  /**
   * Returns the rows whose keys contain a text, and decodes no others. The period is unusable afterwards. Throws if the
   * file has more keys than rows.
   */
  *search(text: string): Steps<Row[]> {
    const [keys, wanted, found] = [this.#keys, Buffer.from(text), [] as Row[]];
    for (let [at, start, match] = [0, 0, keys.indexOf(wanted)]; match >= 0; at++) {
      if (at === this.#header.rows) throw new Error(MISSING);
      const zero = keys.indexOf(0, start);
      const end = zero < 0 ? keys.length : zero;
      if (match < end) {
        found.push(this.#row(keys.toString('utf8', start, end), at));
        match = keys.indexOf(wanted, end);
      }
      start = end + 1;
      if (at % ROWS_PER_STEP === 0) yield;
    }
    free(keys.buffer);
    return found;
  }

  /**
   * Adds all rows to sums. `former` is the result of the last call for these sums; its period is unusable afterwards.
   * Throws before it adds anything if the file has more or fewer keys than rows.
   */
  *addTo(sums: RowSums, former?: AddedPeriod): Steps<AddedPeriod> {
    const positions = yield* this.#findPositions(sums, former);
    former?.free();
    for (let at = 0; at < positions.length; at += ROWS_PER_STEP) {
      this.#addRows(sums, positions, at, Math.min(at + ROWS_PER_STEP, positions.length));
      yield;
    }
    const memory = [this.#keys, this.#starts, positions];
    return { period: this, positions, free: () => memory.forEach(({ buffer }) => free(buffer)) };
  }

  #row(key: string, at: number): Row {
    const { columns, flows } = this.#header;
    const totals = noTotals();
    for (let column = 0; column < Math.min(columns, COLUMNS); column++)
      totals[column] = this.#doubles.getFloat64((at * columns + column) * DOUBLE, true);
    const flow = flows[at];
    return typeof flow === 'string' ? [key, totals, flow] : [key, totals];
  }

  /** Returns the position of each row. Both periods are sorted by key, so it walks through them side by side. */
  *#findPositions(sums: RowSums, former: AddedPeriod | undefined): Steps<Uint32Array> {
    const { rows } = this.#header;
    const [formerPositions, positions] = [former?.positions ?? new Uint32Array(), new Uint32Array(rows)];
    // `next` is the row of the previous period whose key is expected next, and `run` the number of keys to compare.
    for (let [at, next, run] = [0, 0, 1]; at < rows;) {
      const count = Math.min(run, rows - at, formerPositions.length - next);
      if (former !== undefined && count > 0 && this.#takeSameKeys(at, former.period, next, count)) {
        positions.set(formerPositions.subarray(next, (next += count)), at);
        at += count;
        run = Math.min(2 * run, LONGEST_RUN);
      } else if (count > 1) run = 1;
      else {
        // This key is not the expected one. Look it up, and skip the previous period's keys up to it.
        const key = this.#takeKey(at);
        positions[at++] = sums.positionOf(key);
        while (next < formerPositions.length && sums.rowAt(formerPositions[next]!)[0] <= key) next++;
      }
      yield;
    }
    if (this.#starts[rows] !== this.#keys.length + 1) throw new Error(MISSING);
    return positions;
  }

  /** Returns the key of a row, and notes where the next one starts. */
  #takeKey(at: number): string {
    const start = this.#starts[at]!;
    if (start > this.#keys.length) throw new Error(MISSING);
    const zero = this.#keys.indexOf(0, start);
    const end = zero < 0 ? this.#keys.length : zero;
    this.#starts[at + 1] = end + 1;
    return this.#keys.toString('utf8', start, end);
  }

  /**
   * Returns whether the `count` keys from the row `at` on equal those of another period from `otherAt` on. If so, it
   * notes where they start.
   */
  #takeSameKeys(at: number, other: PeriodRows, otherAt: number, count: number): boolean {
    const [keys, starts, others] = [this.#keys, this.#starts, other.#starts];
    const [start, otherStart, otherEnd] = [starts[at]!, others[otherAt]!, others[otherAt + count]! - 1];
    const end = start + otherEnd - otherStart;
    if (end !== keys.length && keys[end] !== 0) return false;
    if (keys.compare(other.#keys, otherStart, otherEnd, start, end) !== 0) return false;
    for (let each = 1; each <= count; each++)
      starts[at + each] = others[otherAt + each]! - otherStart + start;
    return true;
  }

  /**
   * Adds the rows from `first` to before `end` to their positions. The first columns keep their maximum instead of a
   * sum.
   */
  #addRows(sums: RowSums, positions: Uint32Array, first: number, end: number): void {
    const { columns, flows } = this.#header;
    const doubles = this.#doubles;
    const { values } = sums;
    const [used, maxColumns] = [Math.min(columns, COLUMNS), Math.min(columns, FIRST_SUM)];
    for (let at = first; at < end; at++) {
      const from = at * columns * DOUBLE;
      const to = positions[at]! * COLUMNS;
      const flow = at < flows.length ? flows[at] : undefined;
      if (typeof flow === 'string') sums.keepNewerFlow(positions[at]!, flow, doubles.getFloat64(from, true));
      for (let column = 0; column < maxColumns; column++) {
        const value = doubles.getFloat64(from + column * DOUBLE, true);
        if (value > values[to + column]!) values[to + column] = value;
      }
      for (let column = maxColumns; column < used; column++)
        values[to + column]! += doubles.getFloat64(from + column * DOUBLE, true);
    }
  }
}
