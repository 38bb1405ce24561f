/** Follows the running dockerd's records of its bridges, also across a restart of dockerd. */
import { type FSWatcher, watch } from 'node:fs';
import { HostError } from '../../base/core/index.ts';
import { BridgeDatabase, type BridgeRecords, dockerFolder } from '../../driver/index.ts';

export class DockerState {
  readonly #onChange: (() => void) | undefined;
  #open: { folder: string; database: BridgeDatabase; watcher: FSWatcher | undefined } | undefined;

  /** `onChange` is called when dockerd writes its database, from the first `read` on. */
  constructor(onChange?: () => void) {
    this.#onChange = onChange;
  }

  /**
   * Returns undefined while dockerd does not run.
   * @error BRIDGES_UNREADABLE weir cannot read the database in which dockerd keeps its networks, so it cannot tell which
   * container is behind a port of a bridge. New containers on bridges then have no network. Run the agent as root, in the
   * network and process namespaces of dockerd, or run `weir bridges off`.
   */
  read(): BridgeRecords | undefined {
    const folder = dockerFolder()?.path;
    if (folder !== this.#open?.folder) this.close();
    if (folder === undefined) return undefined;
    try {
      const open = (this.#open ??= { folder, database: new BridgeDatabase(folder), watcher: undefined });
      open.watcher ??= this.#watch(open.database.path);
      return open.database.read();
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw new HostError('BRIDGES_UNREADABLE', "cannot read Docker's database of networks", { cause });
    }
  }

  close(): void {
    this.#open?.watcher?.close();
    this.#open = undefined;
  }

  /** A host may have no watches left. Its new containers are then found by polling. */
  #watch(path: string): FSWatcher | undefined {
    try {
      return (
        this.#onChange && watch(path, { persistent: false }, this.#onChange).on('error', () => this.close())
      );
    } catch {
      return undefined;
    }
  }
}
