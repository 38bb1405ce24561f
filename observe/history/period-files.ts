/**
 * A folder with one file of totals for each period, named START-END in milliseconds since 1970. As periods get older, they
 * are joined to longer ones. Each file stands alone, so damage costs only its period. Make one call at a time.
 */
import { mkdir, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { EdgeTable, type Row } from './edge-table.ts';
import { isDamage, SUFFIX } from './history-file.ts';
import { readRows, writeRows } from './rows-file.ts';

const [MINUTE, HOUR] = [60_000, 3_600_000];
/** Periods are joined to one of this length when it has been over for that time. */
const LENGTHS = [
  { length: 24 * HOUR, age: 25 * HOUR },
  { length: 3 * HOUR, age: 4 * HOUR },
  { length: HOUR, age: 65 * MINUTE },
  { length: 5 * MINUTE, age: 6 * MINUTE },
];
const NAME = /^(\d{1,15})-(\d{1,15})\.gz$/;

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

function blockOf({ start }: Span, now: number): string | undefined {
  const fitting = LENGTHS.find(({ length, age }) => start - (start % length) + length + age <= now);
  return fitting && `${fitting.length} ${Math.floor(start / fitting.length)}`;
}

export class PeriodFiles {
  readonly #options: PeriodFilesOptions;
  /** The oldest first. */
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
    for (const name of await readdir(folder)) {
      const [, start, end] = NAME.exec(name) ?? [];
      const path = join(folder, name);
      if (name.endsWith('.tmp')) await rm(path, { force: true });
      else if (start !== undefined) found.push({ start: +start, end: +end!, bytes: (await stat(path)).size });
    }
    this.#periods = [];
    for (const period of found.toSorted((a, b) => a.start - b.start || b.end - a.end))
      if (period.end > (this.end ?? -1)) this.#periods.push(period);
      else await rm(this.#pathOf(period), { force: true }); // it has been joined to the one before
  }

  get start(): number | undefined {
    return this.#periods[0]?.start;
  }

  /** The end of the newest period. A new one must not start before it. */
  get end(): number | undefined {
    return this.#periods.at(-1)?.end;
  }

  async add(span: Span, rows: readonly Row[]): Promise<void> {
    await mkdir(this.#options.folder, { recursive: true, mode: 0o700 }); // a user may have deleted it
    const bytes = await writeRows(this.#pathOf(span), rows);
    this.#periods = [...this.#periods, { ...span, bytes }].toSorted((a, b) => a.start - b.start);
  }

  /** Returns the periods that end after a time, the newest first. */
  after(time: number): Span[] {
    return this.#periods.filter(({ end }) => end > time).toReversed();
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
      const block = blockOf(period, now);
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
    await this.add({ start: periods[0]!.start, end: periods.at(-1)!.end }, table.rows());
    for (const period of periods) await this.#remove(period);
  }

  async #read(span: Span): Promise<Iterable<Row> | undefined> {
    try {
      return await readRows(this.#pathOf(span));
    } catch (error) {
      this.#options.onLost(span, this.#pathOf(span), error);
      if (isDamage(error)) await this.#remove(span).catch(() => {});
      return undefined;
    }
  }

  async #remove(span: Span): Promise<void> {
    await rm(this.#pathOf(span), { force: true });
    this.#periods = this.#periods.filter((period) => period !== span);
  }

  #pathOf({ start, end }: Span): string {
    return join(this.#options.folder, `${start}-${end}${SUFFIX}`);
  }
}
