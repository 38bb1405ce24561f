/**
 * The headers that HAProxy can change. Their names are in its configuration, so a new one needs a new process. None is
 * ever removed, and a file passes them on to the next agent, which must arrive at the same configuration.
 */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '../../../base/core/index.ts';
import type { Slot } from '../engine.ts';
import { listHeaderUses } from '../secret-headers.ts';

/** The most common ones come first, because HAProxy tries them in turn. */
const USUAL = `
  authorization x-api-key api-key x-goog-api-key apikey private-token x-auth-token ocp-apim-subscription-key cookie
  user-agent
`
  .trim()
  .split(/\s+/);

export class ChangedNames {
  readonly #folder: string;
  readonly #file: string;

  constructor(folder: string) {
    this.#folder = folder;
    this.#file = join(folder, 'changed-headers');
  }

  get all(): string[] {
    const saved = existsSync(this.#file) ? readFileSync(this.#file, 'utf8').split('\n') : [];
    return [...new Set([...USUAL, ...saved])];
  }

  /**
   * Returns whether the slots need a new name. `expected` are added before a slot has them: otherwise a DNS answer would
   * replace the process, and reset the handshakes in progress.
   */
  add(slots: readonly Slot[], expected: readonly string[] = []): boolean {
    const changed = listHeaderUses(slots).filter(
      ({ mismatch }) => mismatch !== undefined && mismatch !== 'LOG',
    );
    const needed = [...changed.map(({ name }) => name), ...expected.map((name) => name.toLowerCase())].filter(
      (name) => !USUAL.includes(name),
    );
    if (needed.length === 0) return false;
    const { all } = this;
    if (needed.every((name) => all.includes(name))) return false;
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
    replaceFile(this.#file, [...new Set([...all, ...needed])].join('\n'));

    return true;
  }
}
