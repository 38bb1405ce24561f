/** Tells a container's network namespace from the empty file that a runtime may leave behind when it unmounts one. */
import { statfsSync } from 'node:fs';

const NSFS_MAGIC = 0x6e_73_66_73;

/** Returns whether a namespace is mounted at this path. A path that cannot be examined counts as one. */
export function isMountedNamespace(path: string | undefined): boolean {
  try {
    return path !== undefined && statfsSync(path).type === NSFS_MAGIC;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ENOENT';
  }
}
