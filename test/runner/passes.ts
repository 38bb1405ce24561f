/**
 * Records which test files have passed. A pass is valid as long as the product and the inputs of that test are unchanged, so
 * a run of many hours can continue after an edit of a document or of another test.
 */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { CACHE, Checkout, digest } from './checkout.ts';
import type { FileResult } from './job.ts';

export interface Pass extends FileResult {
  /** What has failed before the file was run again, and passed. */
  flaky: FileResult['failed'];
}

export class Passes {
  readonly #checkout: Checkout;
  readonly #folder: string;

  /** `checkout` is the state that was built. */
  constructor(checkout: Checkout, folder: string = join(CACHE, 'passes')) {
    checkout.freeze();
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

  /** Removes the passes of a file that has failed, also those with another seed or setting. */
  forget(path: string): void {
    const folder = join(this.#folder, path);
    const version = this.#versionOf(this.#checkout, path);
    for (const name of existsSync(folder) ? readdirSync(folder) : [])
      if (name.startsWith(version)) rmSync(join(folder, name), { force: true });
  }

  /** Returns when any version of a file has last passed on this machine, in milliseconds since 1970, or 0. */
  lastTime(path: string): number {
    return statSync(join(this.#folder, path), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  }

  #fileOf(checkout: Checkout, path: string, setting: string): string {
    return join(this.#folder, path, `${this.#versionOf(checkout, path)}-${digest(setting)}.json`);
  }

  #versionOf(checkout: Checkout, path: string): string {
    return digest(checkout.productDigest, checkout.digestOf(checkout.inputsOf(path)));
  }
}
