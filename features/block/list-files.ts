/**
 * Stores each block list (`weir block`) in a file, so that it survives a restart of the agent and a reboot. A file has
 * a header, which is one line of JSON with a checksum, and then the list's entries exactly as they are in memory:
 * little-endian 32-bit words (entries.ts). So even a million entries need no parsing at the start.
 */
import { createHash, type Hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { describeError, fileVersion, syncFolder, writeDurably } from '../../base/core/index.ts';
import { type BootTime, readBootTime, shiftBetween } from './boot-time.ts';
import { Entries } from './entries.ts';
import { digestInTurns } from './in-turns.ts';
import type { Scope } from './scope-text.ts';

/** Name of the folder in the state folder. */
export const BLOCK_FOLDER = 'block';

export interface List {
  entries: Entries;
  /** Which packets from these addresses are dropped, such as only those to port 22. Empty for all packets. */
  scope: Scope;
  /**
   * Only in the copy of a list from before a change with `--rollback`: when this copy is put back unless the user
   * confirms the change, in seconds since boot.
   */
  returnsAt?: number;
}

/** The first line of a file. Version 1 has neither `scope` nor `returnsAt`. */
interface Header extends Partial<Omit<List, 'entries'>> {
  version: number;
  /** When the file was written. Expiry times count from that boot, so `decodeList` needs it to convert them. */
  saved: BootTime;
  sha256: string;
}

/** Starts the file's checksum with the fields of the header. The caller adds the entries. */
function hashOf({ saved, scope, returnsAt }: Omit<Header, 'version' | 'sha256'>): Hash {
  const facts = scope === undefined ? saved : [saved, scope, returnsAt];
  return createHash('sha256').update(JSON.stringify(facts));
}

/** Resolves to the parts of the file. */
export async function encodeList({ entries, ...rest }: List, saved: BootTime): Promise<Uint8Array[]> {
  const { words } = entries;
  const bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
  const facts = { version: 2, saved, ...rest };
  const header: Header = { ...facts, sha256: await digestInTurns(hashOf(facts), entries) };
  return [Buffer.from(`${JSON.stringify(header)}\n`), bytes];
}

/** Decodes a file, and converts its times to the current boot. Throws if it is damaged or has a newer format. */
export function decodeList(file: Buffer, now: BootTime): List {
  const start = file.indexOf('\n') + 1;
  const line = file.toString('utf8', 0, start);
  if (!/^\{"version":\d+,.*\}\n$/.test(line)) throw new Error('it is damaged');
  const header: Header = JSON.parse(line);
  const { version, saved, sha256, scope = {}, returnsAt } = header;
  if (version > 2) throw new Error(`it has format ${version}, of another version of weir`);
  const bytes = new Uint8Array(file.subarray(start));
  if (hashOf(header).update(bytes).digest('hex') !== sha256) throw new Error('it is damaged');
  const [entries, shift] = [new Entries(new Uint32Array(bytes.buffer)), shiftBetween(saved, now)];
  return {
    entries: shift === 0 ? entries : entries.shifted(shift),
    scope,
    ...(returnsAt !== undefined && { returnsAt: returnsAt + shift }),
  };
}

/** The files of a folder that have one suffix: `.list` for lists, or `.former` for the versions kept for a rollback. */
export class ListFiles {
  readonly #folder: string;
  readonly #suffix: string;
  /** The version of each file when it was last read or written, by list name. */
  readonly #versions = new Map<string, string | undefined>();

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
      if (typeof list !== 'string')
        this.#versions.set(name.slice(0, -this.#suffix.length), fileVersion(path));
    }
    return lists;
  }

  /** Writes a list, or removes its file if `list` is undefined. If it rejects, the file is unchanged. */
  async save(name: string, list: List | undefined): Promise<void> {
    const path = this.#path(name);
    await saveInFolder(path, list && (await encodeList(list, readBootTime())));
    if (list === undefined) this.#versions.delete(name);
    else this.#versions.set(name, fileVersion(path));
  }

  /** Returns the files that another program has deleted or changed. */
  changed(): { name: string; path: string }[] {
    return [...this.#versions]
      .filter(([name, version]) => fileVersion(this.#path(name)) !== version)
      .map(([name]) => ({ name, path: this.#path(name) }));
  }

  #path(name: string): string {
    return join(this.#folder, name + this.#suffix);
  }
}

/** Writes a file of the lists' folder durably, or removes it. Rejects with an error that names the file. */
export async function saveInFolder(path: string, content: Uint8Array[] | undefined): Promise<void> {
  const folder = dirname(path);
  try {
    if (await mkdir(folder, { recursive: true, mode: 0o700 })) await syncFolder(dirname(folder));
    if (content !== undefined) return await writeDurably(path, content);
    await rm(path, { force: true });
    await syncFolder(folder);
  } catch (cause) {
    throw new Error(`write ${path}`, { cause });
  }
}
