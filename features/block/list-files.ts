/** Stores each list in a file: a line of JSON, and then the words of its entries, little-endian. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describeError, HostError, syncFolder, writeDurably } from '../../base/core/index.ts';
import { type BootTime, readBootTime, shiftBetween } from './boot-time.ts';
import { Entries } from './entries.ts';

/** Name of the folder in the state folder. */
export const BLOCK_FOLDER = 'block';
const SUFFIX = '.list';
const VERSION = 1;

interface Header {
  version: number;
  saved: BootTime;
  sha256: string;
}

function bootDigest(saved: BootTime, bytes: Uint8Array): string {
  return createHash('sha256').update(JSON.stringify(saved)).update(bytes).digest('hex');
}

export function encodeList({ words }: Entries, saved: BootTime): Buffer {
  const bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
  const header: Header = { version: VERSION, saved, sha256: bootDigest(saved, bytes) };
  return Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), bytes]);
}

/** Returns the entries with the times of this boot. Throws if the file is damaged or of another version. */
export function decodeList(file: Buffer, now: BootTime): Entries {
  const start = file.indexOf('\n') + 1;
  const line = file.toString('utf8', 0, start);
  if (!/^\{"version":\d+,.*\}\n$/.test(line)) throw new Error('it is damaged');
  const { version, saved, sha256 }: Header = JSON.parse(line);
  if (version !== VERSION) throw new Error(`it has format ${version}, of another version of weir`);
  const bytes = new Uint8Array(file.subarray(start));
  if (bootDigest(saved, bytes) !== sha256) throw new Error('it is damaged');
  const [entries, shift] = [new Entries(new Uint32Array(bytes.buffer)), shiftBetween(saved, now)];
  return shift === 0 ? entries : entries.shifted(shift);
}

export class ListFiles {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** Returns each list by name, or the reason why it cannot be read. */
  async load(): Promise<Map<string, Entries | string>> {
    const lists = new Map<string, Entries | string>();
    for (const name of existsSync(this.#folder) ? await readdir(this.#folder) : []) {
      const path = join(this.#folder, name);
      if (name.endsWith('.tmp')) await rm(path, { force: true }).catch(() => undefined);
      if (!name.endsWith(SUFFIX)) continue;
      const list = await readFile(path)
        .then((file) => decodeList(file, readBootTime()))
        .catch((error: unknown) => `cannot read ${path}: ${describeError(error)}`);
      lists.set(name.slice(0, -SUFFIX.length), list);
    }
    return lists;
  }

  /**
   * An empty list has no file. Throws HostError BLOCK_LIST_UNSAVED; the file is unchanged then.
   * @error BLOCK_LIST_UNSAVED The list cannot be written to the state folder, for example because the disk is full. It
   * is unchanged.
   */
  async save(name: string, entries: Entries): Promise<void> {
    const path = join(this.#folder, name + SUFFIX);
    try {
      if (await mkdir(this.#folder, { recursive: true, mode: 0o700 }))
        await syncFolder(dirname(this.#folder));
      if (entries.size > 0) return await writeDurably(path, encodeList(entries, readBootTime()));
      await rm(path, { force: true });
      await syncFolder(this.#folder);
    } catch (cause) {
      throw new HostError('BLOCK_LIST_UNSAVED', `write ${path}`, { cause, hint: 'the list is unchanged' });
    }
  }
}
