/** Carries the files of Git LFS from a sandbox to the user's clone. A commit has only their hashes, so a fetch lacks them. */
import { createHash } from 'node:crypto';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { git } from './project.ts';

/** The options of `git clone` with which git fails without git-lfs, instead of committing the large files themselves. */
export const LFS_SETTINGS = [
  'process=git-lfs filter-process',
  'clean=git-lfs clean -- %f',
  'smudge=git-lfs smudge -- %f',
  'required=true',
].map((setting) => `--config=filter.lfs.${setting}`);
/** Copies the objects that /known lacks to /new. */
export const COPY_NEW = `cd .git/lfs/objects 2>/dev/null || exit 0
for file in */*/*; do [ ! -f "$file" ] || [ -e "/known/$file" ] || cp "$file" /new; done`;

/** Returns the folder with the objects of LFS, if a clone has any. */
export function lfsObjects(project: string): string | undefined {
  const folder = resolve(project, git(project, 'rev-parse', '--git-common-dir'), 'lfs/objects');
  return existsSync(folder) ? folder : undefined;
}

function hashOf(path: string): string {
  const [hash, buffer, fd] = [createHash('sha256'), Buffer.alloc(1 << 20), openSync(path, 'r')];
  for (let size; (size = readSync(fd, buffer)) > 0;) hash.update(buffer.subarray(0, size));
  closeSync(fd);
  return hash.digest('hex');
}

/** Has `copy` fill a new folder, and adds each regular file in it to `objects` under its hash. */
export function addObjects(objects: string, copy: (folder: string) => void): void {
  const folder = mkdtempSync(join(dirname(objects), 'weir-'));
  try {
    copy(folder);
    for (const entry of readdirSync(folder, { withFileTypes: true }).filter((each) => each.isFile())) {
      const hash = hashOf(join(folder, entry.name));
      const place = join(objects, hash.slice(0, 2), hash.slice(2, 4));
      mkdirSync(place, { recursive: true });
      renameSync(join(folder, entry.name), join(place, hash));
    }
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
