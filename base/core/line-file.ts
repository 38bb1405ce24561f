/**
 * Appends lines to a log file of limited size, such as the file of saved flows. A full file is rotated: PATH is the
 * newest, and PATH.1 to PATH.4 are older. Only the owner can read the files.
 */
import { constants } from 'node:fs';
import { type FileHandle, lstat, mkdir, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';

const FILES = 5;
const NEWLINE = 0x0a;
/**
 * The flags to open a log file. They refuse a symbolic link, because others may be able to write to the folder, and do
 * not block on a pipe.
 */
export const APPEND =
  constants.O_RDWR | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** Returns the renames of a rotation, in order. */
export function rotationSteps(path: string): [from: string, to: string][] {
  return Array.from({ length: FILES - 1 }, (_, index): [string, string] => [
    index === 0 ? path : `${path}.${index}`,
    `${path}.${index + 1}`,
  ]).toReversed();
}

export class LineFile {
  readonly path: string;
  /** Size limit of one file. */
  readonly fileBytes: number;
  #isPrepared = false;

  /** `limitBytes` is for all files together. */
  constructor(path: string, limitBytes: number) {
    this.path = path;
    this.fileBytes = Math.floor(limitBytes / FILES);
  }

  /**
   * Appends all lines, or none if it rejects. Calls must not overlap. It opens the file each time, so users may move or
   * delete it.
   */
  async append(lines: Buffer): Promise<void> {
    if (!this.#isPrepared) {
      await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
      await this.#prune();
    }
    // stays false if the write fails, so that the next call creates the folder again
    this.#isPrepared = false;
    while (!(await this.#appendIfRoom(lines))) await this.#rotate();
    this.#isPrepared = true;
  }

  /** Appends the lines and returns true, unless they would fill the file. An empty file takes any amount. */
  async #appendIfRoom(lines: Buffer): Promise<boolean> {
    const file = await open(this.path, APPEND, 0o600);
    try {
      const size = await makePrivate(file);
      if (size > 0 && size + lines.length >= this.fileBytes) return false;
      await appendWhole(file, size, lines);
      return true;
    } finally {
      await file.close();
    }
  }

  async #rotate(): Promise<void> {
    for (const [from, to] of rotationSteps(this.path)) await rename(from, to).catch(unlessMissing);
    await this.#prune();
  }

  /** Deletes the oldest files if they are too large, as after the limit was lowered. */
  async #prune(): Promise<void> {
    let room = this.fileBytes * (FILES - 1);
    for (const [, path] of rotationSteps(this.path).toReversed()) {
      room -= (await lstat(path).catch(unlessMissing))?.size ?? 0;
      if (room < 0) await rm(path, { force: true });
    }
  }
}

/** Checks that the file is a regular one of this user, and restricts it to its owner. Resolves to its size. */
async function makePrivate(file: FileHandle): Promise<number> {
  const found = await file.stat();
  if (!found.isFile()) throw new Error('it is not a regular file');
  if (found.uid !== process.geteuid?.()) throw new Error('it belongs to another user');
  if ((found.mode & 0o077) !== 0) await file.chmod(0o600);
  return found.size;
}

async function appendWhole(file: FileHandle, size: number, lines: Buffer): Promise<void> {
  const last = Buffer.of(NEWLINE);
  if (size > 0) await file.read(last, 0, 1, size - 1);
  try {
    if (last[0] !== NEWLINE) await file.write('\n'); // a crash has cut the last line
    for (let done = 0; done < lines.length;) done += (await file.write(lines, done)).bytesWritten;
  } catch (error) {
    await file.truncate(size);
    throw error;
  }
}

function unlessMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
  return undefined;
}
