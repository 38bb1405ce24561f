/** Lists all containers of Docker, running or not. Reads only files that have changed since the last call. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { containerFile, type ContainerFile, readContainerFile } from './container-file.ts';

interface Entry {
  /** Inode and modification time of the file, which Docker replaces at every change. */
  ino: number;
  mtimeMs: number;
  file: ContainerFile;
}

export class ContainerList {
  #known = new Map<string, Entry>();

  read(folder: string): ContainerFile[] {
    const found = new Map<string, Entry>();
    for (const id of readdirSync(join(folder, 'containers'))) {
      const entry = this.#entry(folder, id);
      if (entry !== undefined) found.set(id, entry);
    }
    this.#known = found;
    return [...found.values()].map(({ file }) => file);
  }

  #entry(folder: string, id: string): Entry | undefined {
    try {
      const { ino, mtimeMs } = statSync(containerFile(folder, id));
      const known = this.#known.get(id);
      const isCurrent = known?.ino === ino && known.mtimeMs === mtimeMs;
      return isCurrent ? known : { ino, mtimeMs, file: readContainerFile(folder, id) };
    } catch {
      return undefined; // being created or removed
    }
  }
}
