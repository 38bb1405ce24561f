/**
 * The write-ahead log of weir's key-value store on a single host. Rewriting the store's whole file, the snapshot, for
 * each write would be too slow. So writes are appended to this journal, which needs one sync whatever the size of the
 * store, and are replayed at the next start. Each line, `<crc32> <JSON>`, has the writes that were synced together. The
 * checksum reveals a line that a crash has cut.
 *
 * The JSON is a list of revisions with their writes. For example, `[[41,[["a",{"x":1}],["b"]]]]` is revision 41, which sets
 * the key `a` and deletes `b`. A third element of a write is the ID of its lease.
 */
import { constants, fstatSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import path from 'node:path';
import { crc32 } from 'node:zlib';
import { syncFolder } from '../../core/index.ts';
import { type Allocate, Reserve } from './reserve.ts';
import type { Stored } from './snapshot.ts';
import { corrupt } from './snapshot.ts';

/**
 * With these flags, a write returns only when it is durable. A separate sync call could not start until the main thread
 * is free, and that thread prepares a container's device or policy in the meantime.
 */
const SYNCED = constants.O_RDWR | constants.O_DSYNC;

/** The writes of one revision; undefined deletes the key. */
export interface Transaction {
  revision: number;
  writes: [key: string, stored: Stored | undefined][];
}

export class Journal {
  readonly file: string;
  readonly #reserve: Reserve;
  #handle: FileHandle;
  #size: number;
  /** Whether a failed append may have left bytes after `size`. */
  #dirty = false;

  private constructor(file: string, handle: FileHandle, size: number, allocate: Allocate) {
    this.file = file;
    this.#reserve = new Reserve(file, allocate);
    this.#handle = handle;
    this.#size = size;
  }

  /**
   * Opens the journal, or creates it if the store `isNew`. `tornBytes` is the size of an incomplete write at the end,
   * which was never acknowledged and is removed.
   */
  static async open(
    file: string,
    isNew: boolean,
    allocate: Allocate = () => false,
  ): Promise<{ journal: Journal; transactions: Transaction[]; tornBytes: number }> {
    const handle = await openFile(file, isNew);
    try {
      const bytes = await handle.readFile();
      if (isNew && bytes.length > 0) throw corrupt(file, 'the journal exists, but the store file is missing');
      const { transactions, size } = parseLines(file, bytes);
      const journal = new Journal(file, handle, size, allocate);
      if (size < bytes.length) await journal.#rewind();
      journal.refill();
      return { journal, transactions, tornBytes: bytes.length - size };
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  /** Size in bytes, without incomplete lines. */
  get size(): number {
    return this.#size;
  }

  /** Whether the next start would not read what was appended, because the file was deleted, replaced or cut. */
  get isLost(): boolean {
    const found = statSync(this.file, { throwIfNoEntry: false });
    return found?.ino !== fstatSync(this.#handle.fd).ino || found.size < this.#size;
  }

  /** The bytes that are left in the reserve if the disk is full; otherwise undefined. */
  get spaceOnFullDisk(): number | undefined {
    return !this.isLost && this.#reserve.isDiskFull ? this.#reserve.left(this.#handle.fd) : undefined;
  }

  /** Allocates the reserve again, if a part of it is used and the disk has space. */
  refill(): void {
    this.#reserve.refill(this.#handle.fd, this.#size);
  }

  /** Reopens the journal's path and empties the file. Call it after a snapshot was written. */
  async reopen(): Promise<void> {
    const former = this.#handle;
    this.#handle = await openFile(this.file, true);
    await Promise.all([this.reset(), former.close()]);
  }

  /**
   * Appends transactions. They are durable when the promise resolves. If it rejects, the next start does not replay
   * them.
   */
  async append(transactions: Transaction[]): Promise<void> {
    if (this.#dirty) await this.#rewind();
    const line = encodeLine(transactions);
    try {
      await this.#writeAll(line);
    } catch (error) {
      this.#dirty = true;
      await this.#rewind().catch(() => undefined); // retried before the next append
      throw error;
    }
    this.#size += line.length;
    this.refill();
  }

  /** Empties the journal after a snapshot. After a crash in between, replay skips the old revisions. */
  async reset(): Promise<void> {
    this.#size = 0;
    await this.#rewind();
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }

  /** Cuts the file back to `size`, durably. */
  async #rewind(): Promise<void> {
    this.#dirty = true;
    await this.#handle.truncate(this.#size);
    this.refill(); // truncating has freed the reserve
    await this.#handle.datasync();
    this.#dirty = false;
  }

  async #writeAll(line: Buffer): Promise<void> {
    for (let done = 0; done < line.length;) {
      const { bytesWritten } = await this.#handle.write(line, done, line.length - done, this.#size + done);
      done += bytesWritten;
    }
  }
}

async function openFile(file: string, isNew: boolean): Promise<FileHandle> {
  try {
    return await open(file, SYNCED);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    if (!isNew) throw corrupt(file, 'its journal is missing', error);
  }
  const handle = await open(file, SYNCED | constants.O_CREAT | constants.O_EXCL, 0o600);
  try {
    await syncFolder(path.dirname(file));
  } catch (error) {
    await handle.close();
    throw error;
  }
  return handle;
}

function encodeLine(transactions: Transaction[]): Buffer {
  const texts = transactions.map(
    ({ revision, writes }) => `[${revision},[${writes.map(encodeWrite).join(',')}]]`,
  );
  const json = Buffer.from(`[${texts.join(',')}]`);
  return Buffer.concat([Buffer.from(`${checksum(json)} `), json, Buffer.from('\n')]);
}

function encodeWrite([key, stored]: Transaction['writes'][number]): string {
  if (stored === undefined) return `[${JSON.stringify(key)}]`;
  const lease = stored.leaseId === undefined ? '' : `,${JSON.stringify(stored.leaseId)}`;
  return `[${JSON.stringify(key)},${stored.json}${lease}]`;
}

function checksum(json: Buffer): string {
  return crc32(json).toString(16).padStart(8, '0');
}

/** Ignores invalid lines at the end: a crash interrupted their write. Throws if a valid line follows an invalid one. */
function parseLines(file: string, bytes: Buffer): { transactions: Transaction[]; size: number } {
  const transactions: Transaction[] = [];
  let size = 0;
  let bad: number | undefined;
  for (let at = 0, end = bytes.indexOf(10); end >= 0; at = end + 1, end = bytes.indexOf(10, at)) {
    const parsed = parseLine(bytes.subarray(at, end));
    if (parsed === undefined) {
      bad ??= at;
    } else if (bad !== undefined) {
      throw corrupt(file, `the journal is damaged at byte ${bad}`);
    } else {
      transactions.push(...parsed);
      size = end + 1;
    }
  }
  return { transactions, size };
}

function parseLine(line: Buffer): Transaction[] | undefined {
  const json = line.subarray(9);
  if (line.toString('latin1', 0, 9) !== `${checksum(json)} `) return undefined;
  const transactions = JSON.parse(json.toString('utf8')) as [number, [string, unknown?, string?][]][];
  return transactions.map(([revision, writes]) => ({
    revision,
    writes: writes.map((write) => parseWrite(write, revision)),
  }));
}

function parseWrite(
  [key, value, leaseId]: [string, unknown?, string?],
  revision: number,
): Transaction['writes'][number] {
  if (value === undefined) return [key, undefined];
  return [key, { json: JSON.stringify(value), revision, ...(leaseId !== undefined && { leaseId }) }];
}
