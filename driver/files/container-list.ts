/**
 * Lists all of Docker's containers, running or not, from their files `containers/ID/config.v2.json` in Docker's data
 * folder. Unlike Docker's API, that works while dockerd is starting or waits for weir. Callers such as status checks
 * and DNS lookups need the list often, so only files that have changed since the last call are parsed again.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { containerFile, type ContainerFile, readContainerFile } from './container-file.ts';

export interface ContainerEntry {
  /** Inode and modification time of the file, which Docker replaces at every change. */
  ino: number;
  mtimeMs: number;
  file: ContainerFile;
}

export class ContainerList {
  #known = new Map<string, ContainerEntry>();

  read(folder: string): ContainerFile[] {
    const found = new Map<string, ContainerEntry>();
    for (const id of readdirSync(join(folder, 'containers'))) {
      const entry = readEntry(folder, id, this.#known.get(id));
      if (entry !== undefined) found.set(id, entry);
    }
    this.#known = found;
    return [...found.values()].map(({ file }) => file);
  }
}

/** Returns `known` if the container's file has not changed, and undefined if it cannot be read. */
export function readEntry(folder: string, id: string, known?: ContainerEntry): ContainerEntry | undefined {
  try {
    const { ino, mtimeMs } = statSync(containerFile(folder, id));
    const isCurrent = known?.ino === ino && known.mtimeMs === mtimeMs;
    return isCurrent ? known : { ino, mtimeMs, file: readContainerFile(folder, id) };
  } catch {
    return undefined; // being created or removed
  }
}
