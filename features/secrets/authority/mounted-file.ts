/** Writes files that containers bind-mount. Such a mount keeps its inode, so a file is never replaced by another one. */
import { chmodSync, closeSync, constants, fchmodSync, ftruncateSync, lstatSync, mkdirSync } from 'node:fs';
import { openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';

const { O_CREAT, O_NOFOLLOW, O_NONBLOCK, O_RDWR } = constants;

/** Gives the file this content and makes it readable by all. Writes nothing if it has the content. */
export function writeMountedFile(file: string, text: string | Buffer): void {
  mkdirSync(dirname(file), { recursive: true });
  chmodSync(dirname(file), 0o755);
  // Docker creates a folder if the source of a mount is missing.
  if (lstatSync(file, { throwIfNoEntry: false })?.isFile() === false) rmSync(file, { recursive: true });
  const fd = openSync(file, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK, 0o644);
  try {
    fchmodSync(fd, 0o644);
    const content = Buffer.from(text);
    if (lstatSync(file).size === content.length && readFileSync(fd).equals(content)) return;
    // Truncate last: readers never see an empty file, and a full disk leaves the space that the file has.
    for (let done = 0; done < content.length;) done += writeSync(fd, content, done, undefined, done);
    ftruncateSync(fd, content.length);
  } finally {
    closeSync(fd);
  }
}
