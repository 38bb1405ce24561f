/**
 * Records which test files have passed. A pass is valid as long as the product and the inputs of that test are unchanged, so
 * a run of many hours can continue after an edit of a document or of another test.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CACHE, Checkout, digest } from './checkout.ts';
import type { FileResult } from './job.ts';

export interface Pass extends FileResult {
  /** Whether the file has passed only when it was run again. */
  isFlaky: boolean;
}

export class Passes {
  readonly #checkout: Checkout;
  readonly #folder: string;

  /** `checkout` is the state that was built. */
  constructor(checkout: Checkout, folder: string = join(CACHE, 'passes')) {
    this.#checkout = checkout;
    this.#folder = folder;
  }

  /** Returns the valid pass of a file. `setting` names how it runs, such as "lab with dockerd 28". */
  find(path: string, setting: string): Pass | undefined {
    const file = this.#fileOf(this.#checkout, path, setting);
    return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Pass) : undefined;
  }

  /** Records passes, except those whose inputs were edited during the run: the test may have read either version. */
  record(passes: readonly Pass[], setting: string): void {
    const now = new Checkout(this.#checkout.root);
    for (const pass of passes.filter(({ path }) => now.files.includes(path))) {
      const file = this.#fileOf(this.#checkout, pass.path, setting);
      if (file !== this.#fileOf(now, pass.path, setting)) continue;
      mkdirSync(join(this.#folder, pass.path), { recursive: true });
      writeFileSync(`${file}.${process.pid}`, JSON.stringify(pass));
      renameSync(`${file}.${process.pid}`, file);
    }
  }

  /** Returns when any version of a file has last passed on this machine, in milliseconds since 1970, or 0. */
  lastTime(path: string): number {
    return statSync(join(this.#folder, path), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  }

  #fileOf(checkout: Checkout, path: string, setting: string): string {
    const key = digest(setting, checkout.productDigest, checkout.digestOf(checkout.inputsOf(path)));
    return join(this.#folder, path, `${key}.json`);
  }
}
