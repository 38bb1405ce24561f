/**
 * Writes the files of `weir cni install`, which lie in folders that weir shares with other programs, such as
 * /opt/cni/bin and /etc/cni/net.d. It records the path and hash of each. So weir later changes or removes only files
 * that it has written, and notices if a user has edited one.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { writeDurably } from '../../../base/core/index.ts';

/** The file in --state-dir that lists the installed files. Each line has a SHA-256 or `folder`, a space and a path. */
const LIST = 'cni-files';
const FOLDER = 'folder';

function contentHash(content: string | Uint8Array): string {
  return createHash('sha256').update(content).digest('hex');
}

export class InstalledFiles {
  readonly #list: string;
  /** The hash of each file by its path, in the order of creation. */
  readonly #hashes = new Map<string, string>();

  constructor(stateDir: string) {
    this.#list = join(stateDir, LIST);
    const text = existsSync(this.#list) ? readFileSync(this.#list, 'utf8') : '';
    for (const [, hash = '', path = ''] of text.matchAll(/^(\w+) (\/.*)$/gm)) this.#hashes.set(path, hash);
  }

  /** Returns the files that still exist. */
  paths(): string[] {
    return [...this.#hashes].flatMap(([path, hash]) => (hash !== FOLDER && existsSync(path) ? path : []));
  }

  has(path: string): boolean {
    return this.#hashes.has(path);
  }

  /** Whether an existing file differs from what weir has written. */
  isEdited(path: string): boolean {
    return this.#hashes.get(path) !== contentHash(readFileSync(path));
  }

  /** Replaces a file atomically. Resolves to whether its content has changed. */
  async write(path: string, content: string | Uint8Array, mode: number): Promise<boolean> {
    const hash = contentHash(content);
    const isSame = existsSync(path) && contentHash(readFileSync(path)) === hash;
    if (isSame && this.#hashes.get(path) === hash) return false;
    this.#createFolder(dirname(path));
    if (!isSame) await writeDurably(path, content, mode);
    this.#hashes.set(path, hash);
    await this.#save();
    return !isSame;
  }

  async rename(from: string, to: string): Promise<void> {
    // The list has both paths during the rename, so that the file is known under either name after a crash.
    this.#hashes.set(to, this.#hashes.get(from) ?? contentHash(''));
    await this.#save();
    renameSync(from, to);
    this.#hashes.delete(from);
    await this.#save();
  }

  /** Removes one of the files. Resolves to a line about it. */
  async remove(path: string): Promise<string> {
    const line = this.#remove(path);
    this.#hashes.delete(path);
    await this.#save();
    return line;
  }

  /** Removes all files, and the folders that weir has created if they are empty. Returns one line for each file. */
  removeAll(): string[] {
    const lines = this.paths().map((path) => this.#remove(path));
    for (const [path, hash] of [...this.#hashes].toReversed())
      if (hash === FOLDER && existsSync(path) && readdirSync(path).length === 0) rmdirSync(path);
    rmSync(this.#list, { force: true });
    return lines;
  }

  /** Removes a file. An edited one is kept instead, under a name that no runtime reads. */
  #remove(path: string): string {
    if (this.isEdited(path)) {
      renameSync(path, `${path}.saved`);
      return `${path} was edited: renamed to ${path}.saved`;
    }
    rmSync(path);
    return `${path} removed`;
  }

  #createFolder(path: string): void {
    if (existsSync(path)) return;
    this.#createFolder(dirname(path));
    mkdirSync(path, 0o755);
    this.#hashes.set(path, FOLDER);
  }

  #save(): Promise<void> {
    return writeDurably(this.#list, [...this.#hashes].map(([path, hash]) => `${hash} ${path}\n`).join(''));
  }
}
