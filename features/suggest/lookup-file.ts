/** Keeps the names that containers have looked up across restarts, in `lookups.json` of the state folder. */
import { readFile } from 'node:fs/promises';
import { describeError, type Log, removeStaleTemporaries, writeDurably } from '../../base/core/index.ts';
import type { LookedUp, Lookup } from './looked-up.ts';

export const LOOKUP_FILE = 'lookups.json';
const VERSION = 1;

export class LookupFile {
  readonly #path: string;
  readonly #lookedUp: LookedUp;
  #saved = 0;

  constructor(path: string, lookedUp: LookedUp) {
    this.#path = path;
    this.#lookedUp = lookedUp;
  }

  /** A damaged file is skipped: each name returns with its next lookup. */
  async load(log: Pick<Log, 'warn'>): Promise<void> {
    try {
      await removeStaleTemporaries(this.#path);
      const { version, lookups } = JSON.parse(await readFile(this.#path, 'utf8')) as {
        version: number;
        lookups: Lookup[];
      };
      if (version !== VERSION) throw new Error(`it has version ${version}`);
      for (const lookup of lookups) this.#lookedUp.add(lookup);
      this.#saved = this.#lookedUp.changes;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
        log.warn('cannot read the names that containers have looked up', {
          file: this.#path,
          reason: describeError(error),
        });
    }
  }

  /** Writes the lookups since a time, unless none has changed. */
  async save(since: number): Promise<void> {
    const { changes } = this.#lookedUp;
    if (changes === this.#saved) return;
    await writeDurably(
      this.#path,
      JSON.stringify({ version: VERSION, lookups: this.#lookedUp.since(since) }),
      0o600,
    );
    this.#saved = changes;
  }
}
