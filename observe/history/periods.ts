/** The totals of one class of edges through time: the last seconds and the last minute in memory, the rest in files. */
import { EdgeTable, type Row } from './edge-table.ts';
import { PeriodFiles, type PeriodFilesOptions } from './period-files.ts';

/** A table in memory has this part of the rows of a file. */
const MEMORY_SHARE = 0.2;

interface Open {
  start: number;
  table: EdgeTable;
}

export interface Totals {
  /** When the oldest of their periods began. */
  start: number;
  rows: Row[];
}

export class Periods {
  readonly files: PeriodFiles;
  readonly #capacity: number;
  /** Edges are counted here. */
  #current: Open;
  /** The one before it. Its totals are also in `#unwritten`, or in a file. */
  #previous: Open;
  #unwritten: Open;

  constructor(options: PeriodFilesOptions, now: number) {
    this.files = new PeriodFiles(options);
    this.#capacity = options.capacity;
    [this.#current, this.#previous, this.#unwritten] = [this.#open(now), this.#open(now), this.#open(now)];
  }

  get table(): EdgeTable {
    return this.#current.table;
  }

  get hasUnwritten(): boolean {
    return this.#unwritten.table.size > 0;
  }

  get writtenUntil(): number {
    return this.#unwritten.start;
  }

  /** Begins a new table. Call it every few seconds. */
  turn(now: number): void {
    this.#unwritten.table.merge(this.table.rows());
    [this.#previous, this.#current] = [this.#current, this.#open(now)];
  }

  /** Writes the totals up to the last `turn`, and returns whether there were any. If it rejects, they stay in memory. */
  async write(): Promise<boolean> {
    const [written, end] = [this.#unwritten, this.#current.start];
    this.#unwritten = this.#open(end);
    if (written.table.size === 0) return false;
    try {
      await this.files.add({ start: Math.min(written.start, end - 1), end }, written.table.rows());
      return true;
    } catch (error) {
      written.table.merge(this.#unwritten.table.rows());
      this.#unwritten = written;
      throw error;
    }
  }

  /** Returns the totals of the periods that end after a time. Not during `write`. */
  async since(time: number, now: number): Promise<Totals> {
    const table = new EdgeTable(this.#capacity);
    const isRecent = time >= this.#previous.start;
    const before = isRecent ? this.#previous : this.#unwritten;
    const spans = isRecent ? [] : this.files.after(time, now);
    for (const open of [this.#current, before]) table.merge(open.table.rows());
    for await (const rows of this.files.read(spans)) table.merge(rows);
    return { start: Math.min(before.start, spans.at(-1)?.start ?? time, time), rows: table.rows() };
  }

  /** Yields the rows of each period that ends after a time, the newest first. Not during `write`. */
  async *each(time: number, now: number): AsyncGenerator<Iterable<Row>> {
    const spans = this.files.after(time, now);
    yield* [this.table.rows(), this.#unwritten.table.rows()];
    yield* this.files.read(spans);
  }

  #open(start: number): Open {
    return { start, table: new EdgeTable(this.#capacity * MEMORY_SHARE) };
  }
}
