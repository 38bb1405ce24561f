/** Keeps the names that containers have looked up across restarts, in `lookups.json` of the state folder. */
import { describeError, type Log } from '../../base/core/index.ts';
import { DurableJsonFile } from '../../base/kvstore/index.ts';
import type { LookedUp, Lookup } from './looked-up.ts';

export const LOOKUP_FILE = 'lookups.json';
const VERSION = 1;

export class LookupFile {
  readonly #file: DurableJsonFile<{ version: number; lookups: Lookup[] }>;
  readonly #lookedUp: LookedUp;
  #saved = 0;

  constructor(path: string, lookedUp: LookedUp) {
    this.#file = new DurableJsonFile(path);
    this.#lookedUp = lookedUp;
  }

  /** A damaged file is skipped: each name returns with its next lookup. */
  async load(log: Pick<Log, 'warn'>): Promise<void> {
    try {
      const { version, lookups } = (await this.#file.read()) ?? { version: VERSION, lookups: [] };
      if (version !== VERSION) throw new Error(`it has version ${version}`);
      for (const lookup of lookups) this.#lookedUp.add(lookup);
      this.#saved = this.#lookedUp.changes;
    } catch (error) {
      log.warn('cannot read the names that containers have looked up', {
        file: this.#file.path,
        reason: describeError(error),
      });
    }
  }

  /** Writes the lookups since a time, unless none has changed. */
  async save(since: number): Promise<void> {
    const { changes } = this.#lookedUp;
    if (changes === this.#saved) return;
    await this.#file.write({ version: VERSION, lookups: this.#lookedUp.since(since) });
    this.#saved = changes;
  }
}
