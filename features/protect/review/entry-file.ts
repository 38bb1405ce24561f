/** Keeps the open entries of `weir review` across restarts, in `review.json` of the state folder. */
import { describeError, type Log } from '../../../base/core/index.ts';
import { DurableJsonFile } from '../../../base/kvstore/index.ts';
import type { OpenEntries, OpenEntry } from './open-entries.ts';

const VERSION = 1;
/** Scanners never pause, so a change of only counts and times waits this long. */
const COUNTS_MS = 600_000;

export class EntryFile {
  readonly #file: DurableJsonFile<{ version: number; entries: OpenEntry[] }>;
  readonly #entries: OpenEntries;
  #saved = { entries: 0, flows: 0, at: 0 };

  constructor(path: string, entries: OpenEntries) {
    this.#file = new DurableJsonFile(path);
    this.#entries = entries;
  }

  /** A damaged file is skipped: it has no decisions, and each entry returns with its next flow. */
  async load(log: Pick<Log, 'warn'>): Promise<void> {
    try {
      const { version, entries } = (await this.#file.read()) ?? { version: VERSION, entries: [] };
      if (version !== VERSION) throw new Error(`it has version ${version}`);
      this.#entries.restore(entries);
    } catch (error) {
      log.warn('cannot read the open entries of weir review', {
        file: this.#file.path,
        reason: describeError(error),
      });
    }
  }

  async save(isLast = false): Promise<void> {
    const now = { ...this.#entries.changes, at: performance.now() };
    const hasCounts = now.flows !== this.#saved.flows && (isLast || now.at - this.#saved.at >= COUNTS_MS);
    if (now.entries === this.#saved.entries && !hasCounts) return;
    await this.#file.write({ version: VERSION, entries: this.#entries.list() });
    this.#saved = now;
  }
}
