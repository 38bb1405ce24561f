/**
 * Stores weeks of traffic totals, for `weir top` and `weir ui`, in a folder of limited size. Each file has the totals
 * of one span of time, its "period", and is named START-END.gz in milliseconds since 1970. Each file is self-contained,
 * so damage loses only its period. Make one call at a time.
 *
 * A file is added about once a minute. As periods get older, they are merged into longer ones: 5 minutes, an hour,
 * 3 hours, and finally a day. A crash during a merge must neither lose totals nor count them twice. So the merged file
 * is first written with the suffix `.joined`, then its parts are deleted, and then it is renamed. `open` finishes a
 * merge that was interrupted.
 */
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { inTurns } from '../../base/core/index.ts';
import { EdgeTable, type Row } from './edge-table.ts';
import { isDamage, SUFFIX } from './history-file.ts';
import { type AddedPeriod, type PeriodRows, readRows, writeRows } from './period-rows.ts';
import { RowSums } from './row-sums.ts';

/** The number of files that are unpacked at the same time. */
const READ_AHEAD = 2;

const [MINUTE, HOUR] = [60_000, 3_600_000];
/**
 * The lengths of merged periods. Time is divided into "blocks" of each `length`, and the files within a block are
 * merged once that block has been over for `age`.
 */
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
  /** The most rows in one file. */
  capacity: number;
  /** Called for a file that cannot be read. */
  onLost: (span: Span, path: string, error: unknown) => void;
}

/**
 * Names the longest block of `LENGTHS` that contains a period's start and is due to be merged; undefined if none is.
 */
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

  /** Finds the files, deletes temporary ones, and finishes a merge that a crash has interrupted. */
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
   * Returns the periods that end after a time, the newest first. After the clock was set back, some periods are in the
   * future. They are included if they are no further from now than `time` is.
   */
  after(time: number, now: number): Span[] {
    return this.#periods.filter(({ start, end }) => end > time && start - now <= now - time).toReversed();
  }

  /** Yields the rows of periods, and leaves out those that cannot be read. */
  read(spans: readonly Span[]): AsyncGenerator<Row[]> {
    return this.#readEach(spans, (rows) => rows.list());
  }

  /** Yields each period that can be read, with those of its rows whose keys contain a text. */
  search(spans: readonly Span[], text: string): AsyncGenerator<[Span, Row[]]> {
    return this.#readEach(spans, async (rows, span): Promise<[Span, Row[]]> => [
      span,
      await inTurns(rows.search(text)),
    ]);
  }

  /** Adds the rows of periods to a table. Resolves to whether all could be read. */
  async addTo(table: EdgeTable, spans: readonly Span[]): Promise<boolean> {
    const sums = new RowSums(table);
    let [previous, count]: [AddedPeriod | undefined, number] = [undefined, 0];
    const add = (rows: PeriodRows): Promise<AddedPeriod> => inTurns(rows.addTo(sums, previous));
    for await (const added of this.#readEach(spans, add)) [previous, count] = [added, count + 1];
    previous?.free();
    await inTurns(sums.finish());
    return count === spans.length;
  }

  /**
   * Deletes the periods before a time, and the oldest ones that exceed the size limit. Returns the end of the last
   * period that was deleted for lack of room.
   */
  async prune(before: number): Promise<number | undefined> {
    let evictedUntil: number | undefined;
    for (const period of this.#periods) {
      if (period.end >= before && this.bytes <= this.#options.limitBytes) break;
      if (period.end >= before) evictedUntil = period.end;
      await this.#remove(period);
    }
    return evictedUntil;
  }

  /** Merges the files of each block that is old enough into one. */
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
    if (!(await this.addTo(table, periods))) return; // A later call tries again; a damaged file is deleted by then.
    const span = { start: periods[0]!.start, end: Math.max(...periods.map(({ end }) => end)) };
    await this.#replace(periods, {
      ...span,
      bytes: await writeRows(this.#filePath(span) + JOINED, table.rows()),
    });
  }

  /** Finishes a merge whose `.joined` file is written: deletes the parts, and gives that file its final name. */
  async #replace(parts: readonly Period[], joined: Period): Promise<void> {
    for (const part of parts) await this.#remove(part);
    await rename(this.#filePath(joined) + JOINED, this.#filePath(joined));
    this.#insert(joined);
  }

  #insert(period: Period): void {
    this.#periods = [...this.#periods, period].toSorted((a, b) => a.start - b.start);
  }

  /**
   * Yields the result of `use` for each period, and leaves out those for which reading or `use` fails. It unpacks the
   * next files meanwhile.
   */
  async *#readEach<T>(
    spans: readonly Span[],
    use: (rows: PeriodRows, span: Span) => T | Promise<T>,
  ): AsyncGenerator<T> {
    const read = (span: Span): Promise<PeriodRows | undefined> =>
      this.#unlessLost(span, () => readRows(this.#filePath(span)));
    const reading = spans.slice(0, READ_AHEAD).map(read);
    for (const [at, span] of spans.entries()) {
      const rows = await reading.shift();
      const result = rows && (await this.#unlessLost(span, () => use(rows, span)));
      // Start the next read only now, so that it can reuse the memory that `use` has freed.
      if (at + READ_AHEAD < spans.length) reading.push(read(spans[at + READ_AHEAD]!));
      if (result !== undefined) yield result;
    }
  }

  /** Reports a period as lost if `read` fails, and deletes its file if that is damaged. */
  async #unlessLost<T>(span: Span, read: () => T | Promise<T>): Promise<T | undefined> {
    try {
      return await read();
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
