/**
 * Reads new lines from the access log of the Envoy that enforces weir's L7 rules, like `tail -f`. Each line describes a
 * request, which `weir observe` then shows.
 *
 * Envoy keeps running while the agent is stopped, so its process has a limit on the size of files, at which the log
 * stops growing. A running agent rotates the log well before that limit. It saves its position, so that the next agent
 * continues there, and counts the lines that did not fit as lost.
 */
import { closeSync, constants, existsSync, fstatSync, openSync, readFileSync, readSync } from 'node:fs';
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as yieldTurn, setTimeout as sleep } from 'node:timers/promises';
import { workFolder } from '../../../base/process/index.ts';
import { ask, statistics } from './admin.ts';
import { LOG_FILE, SOCKET } from './config.ts';

export const MAX_FILE_SIZE = 16 << 20;
const ROTATE_SIZE = 2 << 20;
const READ_SIZE = 262_144;
const CHECK_MS = 20;
/** A busy Envoy never has an empty buffer. After this many checks, it has written its buffer many times. */
const MAX_CHECKS = 25;

interface Position {
  /** The inode of the file that `offset` refers to. */
  inode: number;
  offset: number;
  /** The Envoy process to which `count` refers. */
  pid: number;
  /** The number of that process's lines that were read, or reported as lost. */
  count: number;
}

export class AccessLog {
  readonly #paths: Record<'log' | 'old' | 'socket' | 'position', string>;
  readonly #position: Position = { inode: 0, offset: 0, pid: 0, count: 0 };
  readonly #buffer = Buffer.alloc(READ_SIZE);
  /** The text of the position file, as it was last written. */
  #saved = '';
  /** The number of lines that the process had logged at the last call of `lost`. It stays 0 until a write has failed. */
  #logged = 0;

  constructor(folder: string) {
    const work = workFolder(folder);
    this.#paths = {
      log: join(work, LOG_FILE),
      socket: join(work, SOCKET),
      old: join(folder, 'old.log'),
      position: join(folder, 'position'),
    };
    if (existsSync(this.#paths.position)) {
      const [inode = 0, offset = 0, pid = 0, count = 0] = readFileSync(this.#paths.position, 'utf8')
        .split(',')
        .map((field) => Number(field) || 0);
      this.#position = { inode, offset, pid, count };
    }
  }

  /** Reports the new lines of the process with this ID. Calls must not overlap. */
  async read(pid: number, report: (line: string) => void): Promise<void> {
    const { log, old } = this.#paths;
    if (pid !== this.#position.pid) {
      Object.assign(this.#position, { pid, count: 0 });
      this.#logged = 0;
    }
    // A rotation is in progress: the log was renamed, and Envoy may still write to it.
    if (existsSync(old)) {
      // Envoy creates the new file after its last write to the old one.
      const isComplete = existsSync(log);
      await this.#readFile(old, report);
      if (!isComplete) return this.#reopen();
      rmSync(old);
      Object.assign(this.#position, { inode: 0, offset: 0 });
    }
    if (!existsSync(log) || (await this.#readFile(log, report)) < ROTATE_SIZE) return;
    renameSync(log, old);
    await this.#reopen();
  }

  /**
   * Returns how many lines Envoy could not write since the last call, because the file was full. It compares Envoy's
   * count of logged lines with those that were read. Call it after `read`, and at most once a second.
   */
  async lost(): Promise<number> {
    // Lines that were logged before the last call have been written by now, or never will be.
    const lost = Math.max(0, this.#logged - this.#position.count);
    const counters = await statistics(this.#paths.socket, String.raw`^filesystem\.write_(buffered|failed)$`);
    this.#position.count += lost;
    if (Number(counters.get('filesystem.write_failed')) > 0)
      this.#logged = Number(counters.get('filesystem.write_buffered'));
    return lost;
  }

  /** Resolves when the file has the lines that Envoy has logged so far. */
  async written(): Promise<void> {
    const gauge = 'filesystem.write_total_buffered';
    for (let check = 0; check < MAX_CHECKS; check++) {
      if (Number((await statistics(this.#paths.socket, gauge)).get(gauge) ?? 0) === 0) return;
      await sleep(CHECK_MS);
    }
  }

  /** Writes the position to its file. After a crash, the lines since the last call are reported again. */
  save(): void {
    const { inode, offset, pid, count } = this.#position;
    const text = [inode, offset, pid, count].join();
    if (text !== this.#saved) writeFileSync(this.#paths.position, text);
    this.#saved = text;
  }

  async #reopen(): Promise<void> {
    await ask(this.#paths.socket, 'POST', '/reopen_logs');
  }

  /** Reports the unread lines of a file, and returns its size. */
  async #readFile(path: string, report: (line: string) => void): Promise<number> {
    // The proxy could have replaced the file with a symbolic link or a FIFO.
    const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      const { ino: inode, size } = fstatSync(file);
      const position = this.#position;
      if (inode !== position.inode) Object.assign(position, { inode, offset: 0 });
      while (position.offset < size) {
        const bytes = this.#buffer.subarray(0, readSync(file, this.#buffer, 0, READ_SIZE, position.offset));
        const end = bytes.lastIndexOf(10) + 1;
        if (end === 0) break;
        const lines = bytes.toString('utf8', 0, end - 1).split('\n');
        position.offset += end;
        position.count += lines.length;
        for (const line of lines) report(line);
        await yieldTurn();
      }
      return size;
    } finally {
      closeSync(file);
    }
  }
}
