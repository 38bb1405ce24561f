/** Keeps the open entries of `weir review` across restarts, in `review.json` of the state folder. */
import { readFile } from 'node:fs/promises';
import { describeError, type Log, removeStaleTemporaries, writeDurably } from '../../../base/core/index.ts';
import type { OpenEntries, OpenEntry } from './open-entries.ts';

const VERSION = 1;
/** Scanners never pause, so a change of only counts and times waits this long. */
const COUNTS_MS = 600_000;

export class EntryFile {
  readonly #path: string;
  readonly #entries: OpenEntries;
  #saved = { entries: 0, flows: 0, at: 0 };

  constructor(path: string, entries: OpenEntries) {
    this.#path = path;
    this.#entries = entries;
  }

  /** A damaged file is skipped: it has no decisions, and each entry returns with its next flow. */
  async load(log: Pick<Log, 'warn'>): Promise<void> {
    try {
      await removeStaleTemporaries(this.#path);
      const { version, entries } = JSON.parse(await readFile(this.#path, 'utf8')) as {
        version: number;
        entries: OpenEntry[];
      };
      if (version !== VERSION) throw new Error(`it has version ${version}`);
      this.#entries.restore(entries);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
        log.warn('cannot read the open entries of weir review', {
          file: this.#path,
          reason: describeError(error),
        });
    }
  }

  async save(isLast = false): Promise<void> {
    const now = { ...this.#entries.changes, at: performance.now() };
    const hasCounts = now.flows !== this.#saved.flows && (isLast || now.at - this.#saved.at >= COUNTS_MS);
    if (now.entries === this.#saved.entries && !hasCounts) return;
    await writeDurably(
      this.#path,
      JSON.stringify({ version: VERSION, entries: this.#entries.list() }),
      0o600,
    );
    this.#saved = now;
  }
}
