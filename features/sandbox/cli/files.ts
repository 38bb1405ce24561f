/**
 * Reads the files of `weir run --rules`, and writes those of `--report` and `--learn`. These files are often in a
 * folder that is mounted in the container, which is not trusted. So the writer follows no symbolic link, and creates a
 * file again if the container has deleted or replaced it.
 */
import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  lstatSync,
  openSync,
  readSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { CommandError, usage } from '../../../base/command/index.ts';

const { O_WRONLY, O_CREAT, O_EXCL, O_NOFOLLOW, O_APPEND } = constants;
/** @limit presets | size of a file that `weir run --rules` reads | `weir run` fails, and starts no container. */
const MAX_BYTES = 64 * 1024;

/** Reads a file of `--rules`: UTF-8, or UTF-16 with a byte order mark. It may be a pipe. Throws a usage error. */
export function readRuleFile(path: string): { path: string; text: string } {
  const bytes = Buffer.alloc(MAX_BYTES + 1);
  let size = 0;
  try {
    const fd = openSync(path, 'r');
    for (let count = 1; count > 0 && size <= MAX_BYTES; size += count)
      count = readSync(fd, bytes, size, bytes.length - size, null);
    closeSync(fd);
  } catch (error) {
    throw usage(`cannot read the rules in ${path}: ${(error as Error).message.replace(/^\w+: |,.*/g, '')}`);
  }
  if (size > MAX_BYTES)
    throw usage(`${path} is larger than ${MAX_BYTES / 1024} KiB`, 'check that this is the right file');
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)];
  return { path, text: new TextDecoder(encoding).decode(bytes.subarray(0, size)) };
}

export interface OutputFile {
  /** Replaces the content. A stream gets only the last text. */
  write(text: string, isLast: boolean): void;
}

/**
 * Opens the file at once, but keeps its content until the first write. It follows no symbolic link, which a container
 * may have left.
 */
export function openOutputFile(path: string, what: string): OutputFile {
  const attempt = <T>(run: () => T): T => {
    try {
      return run();
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      throw new CommandError(
        `cannot write ${what} to ${path}: ${code === 'ELOOP' ? 'it is a symbolic link' : message}`,
      );
    }
  };
  const isStream = /^\/(dev|proc)\/(std|fd\/|self\/|null)/.test(path);
  let fd = attempt(() => openSync(path, isStream ? O_WRONLY | O_APPEND : O_WRONLY | O_CREAT | O_NOFOLLOW));
  const write = (text: string, isLast: boolean): void => {
    if (isStream || !fstatSync(fd).isFile()) return void (isLast && writeFileSync(fd, text));
    // If the container has deleted or replaced the file, a new one is created, so that the path has weir's text.
    if (lstatSync(path, { throwIfNoEntry: false })?.ino !== fstatSync(fd).ino) {
      rmSync(path, { force: true });
      const [old, opened] = [fd, openSync(path, O_WRONLY | O_CREAT | O_EXCL)];
      fd = opened;
      closeSync(old);
    }
    ftruncateSync(fd, writeSync(fd, text, 0));
  };
  return { write: (text, isLast) => attempt(() => write(text, isLast)) };
}
