/** Finds processes that still run a program or library which an update has replaced, such as an old OpenSSL. */
import { readFileSync, readlinkSync } from 'node:fs';
import { basename } from 'node:path';

const DELETED = ' (deleted)';
/** The path of an executable mapping whose file has no name any more. */
const DELETED_CODE = /^\S+ ..x. \S+ \S+ \S+ +(\/.*) \(deleted\)$/gm;
/** Compilers of regular expressions and JavaScript may keep their code in deleted files too. */
const LIBRARY = /\.(so(\.\d+)*|node)$/;

/** Returns the sorted names of these files, or none if the process has ended. */
export function findReplacedFiles(pid: number): string[] {
  try {
    const maps = readFileSync(`/proc/${pid}/maps`, 'utf8');
    if (!maps.includes(DELETED)) return [];
    const program = readlinkSync(`/proc/${pid}/exe`);
    const paths = Array.from(maps.matchAll(DELETED_CODE), ([, path = '']) => path);
    const replaced = paths.filter((path) => path + DELETED === program || LIBRARY.test(path));
    return [...new Set(replaced.map((path) => basename(path)))].toSorted();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return [];
    throw error;
  }
}

/** Returns a line for `weir status` if a process that outlives the agent has such files. */
export function replacedFilesWarning(name: string, pid: number | undefined): string[] {
  const files = pid === undefined ? [] : findReplacedFiles(pid);
  if (files.length === 0) return [];
  return [`${name} still runs the old version of ${files.join(', ')}: restart weir`];
}
