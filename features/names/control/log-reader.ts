/**
 * Reads the log that the resolver writes (resolver/log-writer.ts), and deletes each file that it has finished. It keeps its
 * position in a file, so that the next agent continues there.
 */
import {
  closeSync,
  constants,
  existsSync,
  lstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { workFolder } from '../../../base/process/index.ts';
import { logFile, logNumbers, type LogRecord } from '../resolver/protocol.ts';

const POSITION_FILE = 'log-position';
const POSITION_SIZE = 32;
/** A file ends with the first write that exceeds 1 MB. */
const MAX_READ = 2 << 20;
/** The resolver owns the files, and could put a link or a pipe in the place of one. */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

export class LogReader {
  readonly #folder: string;
  #number = 0;
  #offset = 0;
  #file: number | undefined;
  #positionFile: number | undefined;
  #buffer: Buffer | undefined;

  /** `folder` is that of the process. */
  constructor(folder: string) {
    this.#folder = folder;
    const path = join(folder, POSITION_FILE);
    if (existsSync(path))
      [this.#number = 0, this.#offset = 0] = readFileSync(path, 'utf8').split(' ', 2).map(Number);
  }

  /** Passes the new records to `handle`, in one or more batches. A batch counts as read when `handle` returns. */
  read(handle: (records: LogRecord[]) => void): void {
    while (this.#file !== undefined || this.#open()) {
      // The writer has finished a file once the next one exists, so this is checked before the read.
      const isFinished = existsSync(this.#path(this.#number + 1));
      const lines = this.#readLines();
      if (lines.length > 0) {
        handle(lines.toString().split('\n').flatMap(parseRecord));
        this.#offset += lines.length;
        this.#savePosition();
      }
      if (!isFinished) return;
      closeSync(this.#file!);
      rmSync(this.#path(this.#number), { force: true });
      this.#file = undefined;
    }
  }

  close(): void {
    for (const fd of [this.#file, this.#positionFile]) if (fd !== undefined) closeSync(fd);
    this.#file = this.#positionFile = undefined;
  }

  /** Opens the oldest file. Returns false if there is none. */
  #open(): boolean {
    const folder = workFolder(this.#folder);
    const [oldest] = existsSync(folder) ? logNumbers(readdirSync(folder)) : [];
    if (oldest === undefined) return false;
    if (!lstatSync(this.#path(oldest)).isFile()) {
      rmSync(this.#path(oldest), { recursive: true });
      return this.#open();
    }
    if (oldest !== this.#number) [this.#number, this.#offset] = [oldest, 0];
    this.#file = openSync(this.#path(oldest), READ_FLAGS);
    return true;
  }

  /** Returns the complete lines after the position. */
  #readLines(): Buffer {
    const buffer = (this.#buffer ??= Buffer.allocUnsafeSlow(MAX_READ));
    const length = readSync(this.#file!, buffer, 0, MAX_READ, this.#offset);
    return buffer.subarray(0, buffer.subarray(0, length).lastIndexOf('\n') + 1);
  }

  #savePosition(): void {
    this.#positionFile ??= openSync(
      join(this.#folder, POSITION_FILE),
      constants.O_WRONLY | constants.O_CREAT,
      0o600,
    );
    writeSync(this.#positionFile, `${this.#number} ${this.#offset}`.padEnd(POSITION_SIZE), 0);
  }

  #path(number: number): string {
    return join(workFolder(this.#folder), logFile(number));
  }
}

/** A write to a full file system can leave half a line. */
function parseRecord(line: string): LogRecord[] {
  try {
    return line === '' ? [] : [JSON.parse(line) as LogRecord];
  } catch {
    return [];
  }
}
