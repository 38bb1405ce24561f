/**
 * A folder with one file of totals for each period, named START-END in milliseconds since 1970. As periods get older, they
 * are joined to longer ones. Each file stands alone, so damage costs only its period. Make one call at a time.
 */
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { COLUMNS, EdgeTable, noTotals, type Row } from './edge-table.ts';
import { isDamage, readHistoryFile, SUFFIX, writeHistoryFile } from './history-file.ts';

const DOUBLE = 8;

const [MINUTE, HOUR] = [60_000, 3_600_000];
/** The lengths of joined periods. Periods are joined to one of a length when it has been over for that time. */
const LENGTHS = [
  { length: 24 * HOUR, age: 25 * HOUR },
  { length: 3 * HOUR, age: 4 * HOUR },
  { length: HOUR, age: 65 * MINUTE },
  { length: 5 * MINUTE, age: 6 * MINUTE },
];
const NAME = /^(\d{1,15})-(\d{1,15})\.gz(\.joined)?$/;
/** The suffix that a joined period has until its parts are deleted. */
const JOINED = '.joined';

export interface Span {
  start: number;
  end: number;
}

type Period = Span & { bytes: number };

export interface PeriodFilesOptions {
  folder: string;
  limitBytes: number;
  /** Rows in one file. */
  capacity: number;
  /** Called for a file that cannot be read. */
  onLost: (span: Span, path: string, error: unknown) => void;
}

function blockName({ start }: Span, now: number): string | undefined {
  const fitting = LENGTHS.find(({ length, age }) => start - (start % length) + length + age <= now);
  return fitting && `${fitting.length} ${Math.floor(start / fitting.length)}`;
}

export class PeriodFiles {
  readonly #options: PeriodFilesOptions;
  /** The periods that have a file, the oldest first. */
  #periods: Period[] = [];

  constructor(options: PeriodFilesOptions) {
    this.#options = options;
  }

  get bytes(): number {
    return this.#periods.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Finds the files, and deletes what a crash has left. */
  async open(): Promise<void> {
    const { folder } = this.#options;
    await mkdir(folder, { recursive: true, mode: 0o700 });
    const found: Period[] = [];
    let joined: Period | undefined;
    for (const name of await readdir(folder)) {
      const [, start, end, isJoined] = NAME.exec(name) ?? [];
      const path = join(folder, name);
      if (name.endsWith('.tmp')) await rm(path, { force: true });
      if (start === undefined) continue;
      const period = { start: Number(start), end: Number(end), bytes: (await stat(path)).size };
      if (isJoined === undefined) found.push(period);
      else joined = period;
    }
    this.#periods = found.toSorted((a, b) => a.start - b.start);
    const whole = joined;
    if (whole !== undefined)
      await this.#replace(
        found.filter(({ start, end }) => start >= whole.start && end <= whole.end),
        whole,
      );
  }

  get start(): number | undefined {
    return this.#periods[0]?.start;
  }

  async add(span: Span, rows: readonly Row[]): Promise<void> {
    await mkdir(this.#options.folder, { recursive: true, mode: 0o700 }); // a user may have deleted it
    this.#insert({ ...span, bytes: await writeRows(this.#filePath(span), rows) });
  }

  /**
   * Returns the periods that end after a time, the newest first. After the clock was set back, some are in the future:
   * those count that are no further from now than that time.
   */
  after(time: number, now: number): Span[] {
    return this.#periods.filter(({ start, end }) => end > time && start - now <= now - time).toReversed();
  }

  /** Yields the rows of periods, and leaves out those that cannot be read. It unpacks the next file meanwhile. */
  async *read(spans: readonly Span[]): AsyncGenerator<Iterable<Row>> {
    let next = spans[0] && this.#read(spans[0]);
    for (let at = 1; next !== undefined; at++) {
      const rows = await next;
      next = spans[at] && this.#read(spans[at]!);
      if (rows !== undefined) yield rows;
    }
  }

  /** Deletes the periods before a time, and the oldest ones that do not fit. Returns the end of the last of these. */
  async prune(before: number): Promise<number | undefined> {
    let evictedUntil: number | undefined;
    for (const period of this.#periods) {
      if (period.end >= before && this.bytes <= this.#options.limitBytes) break;
      if (period.end >= before) evictedUntil = period.end;
      await this.#remove(period);
    }
    return evictedUntil;
  }

  async compact(now: number): Promise<void> {
    const blocks = new Map<string, Period[]>();
    for (const period of this.#periods) {
      const block = blockName(period, now);
      if (block !== undefined) blocks.set(block, [...(blocks.get(block) ?? []), period]);
    }
    for (const periods of blocks.values()) if (periods.length > 1) await this.#join(periods);
  }

  async #join(periods: readonly Period[]): Promise<void> {
    const table = new EdgeTable(this.#options.capacity);
    for (const period of periods) {
      const rows = await this.#read(period);
      if (rows === undefined) return; // next time, if the file is gone by then
      table.merge(rows);
    }
    const span = { start: periods[0]!.start, end: Math.max(...periods.map(({ end }) => end)) };
    await this.#replace(periods, {
      ...span,
      bytes: await writeRows(this.#filePath(span) + JOINED, table.rows()),
    });
  }

  async #replace(parts: readonly Period[], joined: Period): Promise<void> {
    for (const part of parts) await this.#remove(part);
    await rename(this.#filePath(joined) + JOINED, this.#filePath(joined));
    this.#insert(joined);
  }

  #insert(period: Period): void {
    this.#periods = [...this.#periods, period].toSorted((a, b) => a.start - b.start);
  }

  async #read(span: Span): Promise<Iterable<Row> | undefined> {
    try {
      return await readRows(this.#filePath(span));
    } catch (error) {
      this.#options.onLost(span, this.#filePath(span), error);
      if (isDamage(error)) await this.#remove(span).catch(() => {});
      return undefined;
    }
  }

  async #remove(span: Span): Promise<void> {
    await rm(this.#filePath(span), { force: true });
    this.#periods = this.#periods.filter((period) => period !== span);
  }

  #filePath({ start, end }: Span): string {
    return join(this.#options.folder, `${start}-${end}${SUFFIX}`);
  }
}

// The file of one period. After its line of JSON come the totals of all rows as little-endian doubles, then their keys
// in UTF-8 with a zero byte between two. JSON would take twice as long to read.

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

/** Reads the file of a period. The totals of a row are valid only until the next one is read. */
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
