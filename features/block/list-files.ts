/**
 * Stores each list in a file: a line of JSON, and then the words of its entries, little-endian. So large lists need no
 * parsing at the start.
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describeError, HostError, syncFolder, writeDurably } from '../../base/core/index.ts';
import { type BootTime, readBootTime, shiftBetween } from './boot-time.ts';
import { Entries } from './entries.ts';
import { dropsAll, type Scope } from './scope-text.ts';

/** Name of the folder in the state folder. */
export const BLOCK_FOLDER = 'block';

export interface List {
  entries: Entries;
  scope: Scope;
  /** Only in a former list: when it returns, in seconds since the boot. */
  returnsAt?: number;
}

/** Version 2 has the last two fields. Other lists keep version 1, which older releases read. */
interface Header extends Partial<Omit<List, 'entries'>> {
  version: number;
  saved: BootTime;
  sha256: string;
}

function digest({ saved, scope, returnsAt }: Omit<Header, 'version' | 'sha256'>, bytes: Uint8Array): string {
  const facts = scope === undefined ? saved : [saved, scope, returnsAt];
  return createHash('sha256').update(JSON.stringify(facts)).update(bytes).digest('hex');
}

/** Returns the parts of the file. */
export function encodeList({ entries: { words }, ...rest }: List, saved: BootTime): Uint8Array[] {
  const bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
  const isPlain = dropsAll(rest.scope) && rest.returnsAt === undefined;
  const facts = isPlain ? { version: 1, saved } : { version: 2, saved, ...rest };
  const header: Header = { ...facts, sha256: digest(facts, bytes) };
  return [Buffer.from(`${JSON.stringify(header)}\n`), bytes];
}

/** Returns the list with the times of this boot. Throws if the file is damaged or of another version. */
export function decodeList(file: Buffer, now: BootTime): List {
  const start = file.indexOf('\n') + 1;
  const line = file.toString('utf8', 0, start);
  if (!/^\{"version":\d+,.*\}\n$/.test(line)) throw new Error('it is damaged');
  const header: Header = JSON.parse(line);
  const { version, saved, sha256, scope = {}, returnsAt } = header;
  if (version > 2) throw new Error(`it has format ${version}, of another version of weir`);
  const bytes = new Uint8Array(file.subarray(start));
  if (digest(header, bytes) !== sha256) throw new Error('it is damaged');
  const [entries, shift] = [new Entries(new Uint32Array(bytes.buffer)), shiftBetween(saved, now)];
  return {
    entries: shift === 0 ? entries : entries.shifted(shift),
    scope,
    ...(returnsAt !== undefined && { returnsAt: returnsAt + shift }),
  };
}

/** The files of a folder that have one suffix. */
export class ListFiles {
  readonly #folder: string;
  readonly #suffix: string;

  constructor(folder: string, suffix: string) {
    this.#folder = folder;
    this.#suffix = suffix;
  }

  /** Returns each list by name, or the reason why it cannot be read. */
  async load(): Promise<Map<string, List | string>> {
    const lists = new Map<string, List | string>();
    for (const name of existsSync(this.#folder) ? await readdir(this.#folder) : []) {
      const path = join(this.#folder, name);
      if (name.endsWith('.tmp')) await rm(path, { force: true }).catch(() => undefined);
      if (!name.endsWith(this.#suffix)) continue;
      const list = await readFile(path)
        .then((file) => decodeList(file, readBootTime()))
        .catch((error: unknown) => `cannot read ${path}: ${describeError(error)}`);
      lists.set(name.slice(0, -this.#suffix.length), list);
    }
    return lists;
  }

  /**
   * Without `list`, removes the file. Throws HostError BLOCK_LIST_UNSAVED; the file is unchanged then.
   * @error BLOCK_LIST_UNSAVED The list cannot be written to the state folder, for example because the disk is full. It
   * is unchanged.
   */
  async save(name: string, list: List | undefined): Promise<void> {
    const path = join(this.#folder, name + this.#suffix);
    try {
      if (await mkdir(this.#folder, { recursive: true, mode: 0o700 }))
        await syncFolder(dirname(this.#folder));
      if (list !== undefined) return await writeDurably(path, encodeList(list, readBootTime()));
      await rm(path, { force: true });
      await syncFolder(this.#folder);
    } catch (cause) {
      throw new HostError('BLOCK_LIST_UNSAVED', `write ${path}`, { cause, hint: 'the list is unchanged' });
    }
  }
}
