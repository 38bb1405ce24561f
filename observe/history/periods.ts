/** Joins the history's tables in memory and its files (period-files.ts) into one sequence of periods. */
import { EdgeTable, type Row } from './edge-table.ts';
import { PeriodFiles, type PeriodFilesOptions, type Span } from './period-files.ts';

/** The capacity of a table in memory, as a fraction of a file's capacity. */
const MEMORY_SHARE = 0.2;

/** A table in memory, and the time at which its period began. */
interface MemoryPeriod {
  start: number;
  table: EdgeTable;
}

export interface Totals {
  /** When the oldest of their periods began. */
  start: number;
  rows: Row[];
}

/**
 * The totals of either the allowed or the denied edges through time: the last seconds and the last minute in memory,
 * the rest in files.
 */
export class Periods {
  readonly files: PeriodFiles;
  readonly #capacity: number;
  /** The table in which edges are counted now. */
  #current: MemoryPeriod;
  /** The previous table. Its totals are also in `#unwritten`, or in a file. */
  #previous: MemoryPeriod;
  /** The sum of the finished tables that are not in a file yet. */
  #unwritten: MemoryPeriod;

  constructor(options: PeriodFilesOptions, now: number) {
    this.files = new PeriodFiles(options);
    this.#capacity = options.capacity;
    [this.#current, this.#previous, this.#unwritten] = [
      this.#newPeriod(now),
      this.#newPeriod(now),
      this.#newPeriod(now),
    ];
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
    [this.#previous, this.#current] = [this.#current, this.#newPeriod(now)];
  }

  /**
   * Writes the totals up to the last `turn`, and returns whether there were any. If it rejects, they stay in memory.
   */
  async write(): Promise<boolean> {
    const [written, end] = [this.#unwritten, this.#current.start];
    this.#unwritten = this.#newPeriod(end);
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

  /** Returns the totals of the periods that end after a time. Do not call it while `write` is running. */
  async since(time: number, now: number): Promise<Totals> {
    const table = new EdgeTable(this.#capacity);
    const isRecent = time >= this.#previous.start;
    const before = isRecent ? this.#previous : this.#unwritten;
    const spans = isRecent ? [] : this.files.after(time, now);
    for (const open of [this.#current, before]) table.merge(open.table.rows());
    await this.files.addTo(table, spans);
    return { start: Math.min(before.start, spans.at(-1)?.start ?? time, time), rows: table.rows() };
  }

  /**
   * Yields the rows of each period that ends after a time, the newest first. Do not call it while `write` is running.
   */
  async *each(time: number, now: number): AsyncGenerator<Iterable<Row>> {
    const spans = this.files.after(time, now);
    yield* [this.table.rows(), this.#unwritten.table.rows()];
    yield* this.files.read(spans);
  }

  /**
   * Yields each period that ends after a time, the newest first, with those of its rows whose keys contain a text. Do
   * not call it while `write` is running.
   */
  async *search(text: string, time: number, now: number): AsyncGenerator<[Span, Row[]]> {
    const [current, unwritten] = [this.#current, this.#unwritten];
    // The rows are copied at once, because a `turn` would add the current ones to the unwritten table.
    const copy = ({ table }: MemoryPeriod): Row[] =>
      table
        .rows()
        .filter(([key]) => key.includes(text))
        .map((row) => row.with(1, [...row[1]]) as Row);
    const inMemory: [Span, Row[]][] = [
      [{ start: current.start, end: now }, copy(current)],
      [{ start: unwritten.start, end: current.start }, copy(unwritten)],
    ];
    yield* inMemory;
    yield* this.files.search(this.files.after(time, now), text);
  }

  #newPeriod(start: number): MemoryPeriod {
    return { start, table: new EdgeTable(this.#capacity * MEMORY_SHARE) };
  }
}
