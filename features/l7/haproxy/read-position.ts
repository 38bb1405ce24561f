/** Remembers up to when HAProxy's log was read, so that the next agent reports the requests after that. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export class ReadPosition {
  /** Lines from this time on are not reported yet. */
  time = 0;
  readonly #path: string;
  #saved = 0;

  constructor(folder: string) {
    this.#path = join(folder, 'read-until');
    if (existsSync(this.#path)) this.time = this.#saved = Number(readFileSync(this.#path, 'utf8')) || 0;
  }

  /** After a crash, the lines since the last call are reported again. */
  save(): void {
    if (this.time !== this.#saved) writeFileSync(this.#path, String(this.time));
    this.#saved = this.time;
  }
}
