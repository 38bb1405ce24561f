/**
 * Each time dockerd requests an address, address-claimants.ts needs the configuration of all containers, running or
 * not, to find out which one is starting. Reading all their files each time would slow down every start. So this file
 * keeps them in memory, indexed by ID, name and fixed address.
 *
 * An update reads only the files that the kernel reports as changed (inotify). If notifications may have been lost, it
 * checks all files. It always checks the files that it could not watch or read.
 */
import { readdirSync, statSync } from 'node:fs';
import { Groups } from '../../base/core/index.ts';
import { FolderChanges } from '../../base/kernel/index.ts';
import type { ContainerFile } from './container-file.ts';
import { type ContainerEntry, readEntry } from './container-list.ts';

/** The watch key of the folder `containers`. Its subfolders have their container's ID as the key. */
const PARENT = '';
/** Up to this many changed files are read at once, without calling `canWait`. */
const FEW = 16;

type Changes = Pick<FolderChanges, 'watch' | 'take' | 'close'>;

export class ContainerIndex {
  readonly #open: () => Changes;
  readonly #entries = new Map<string, ContainerEntry>();
  readonly #byName = new Groups<string, ContainerFile>();
  readonly #byAddress = new Groups<string, ContainerFile>();
  readonly #stopped = new Set<ContainerFile>();
  readonly #existing = new Set<string>();
  /** The IDs that the next update checks, and for each whether the kernel has reported a change. */
  readonly #toCheck = new Map<string, boolean>();
  #changes: Changes | undefined;
  /** Path, device and inode of the folder that is watched; empty if none is. */
  #watched = '';

  constructor(open: () => Changes = () => new FolderChanges()) {
    this.#open = open;
  }

  /** The IDs of all containers, except those that Compose 1 is replacing. Later updates change this set. */
  get existing(): ReadonlySet<string> {
    return this.#existing;
  }

  /** Returns the fixed addresses (`--ip`, `--ip6`) of all containers. */
  configured(): Set<string> {
    return new Set(this.#byAddress.keys());
  }

  named(name: string): ContainerFile | undefined {
    return this.#byName.get(name)[0];
  }

  get(id: string): ContainerFile | undefined {
    return this.#entries.get(id)?.file;
  }

  /** Returns the containers without a process. */
  stopped(): ContainerFile[] {
    return [...this.#stopped];
  }

  all(): ContainerFile[] {
    return [...this.#entries.values()].map(({ file }) => file);
  }

  /**
   * Updates the index from Docker's data folder. Throws if its containers cannot be listed. If many files have changed,
   * as by health checks, the known containers that `canWait` returns are left for a later update.
   */
  update(folder: string, canWait?: () => ReadonlySet<string>): void {
    const parent = `${folder}/containers`;
    this.#noteChanges(parent);
    const waiting = this.#toCheck.size > FEW ? canWait?.() : undefined;
    for (const [id, isReported] of this.#toCheck) {
      if (waiting?.has(id) === true && this.#entries.has(id)) continue;
      // the watch comes first, so that no change after the reading is missed
      const isWatched = this.#changes?.watch(`${parent}/${id}`, id) === true;
      const entry = readEntry(folder, id, isReported ? undefined : this.#entries.get(id));
      this.#replace(id, entry);
      // A container stays in `#toCheck` unless its folder is gone, or its file was read and is now watched.
      if (entry === undefined ? isGone(`${parent}/${id}`) : isWatched) this.#toCheck.delete(id);
      else this.#toCheck.set(id, false);
    }
  }

  close(): void {
    this.#changes?.close();
    this.#changes = undefined;
    this.#watched = '';
  }

  /**
   * Adds the changed containers to `#toCheck`. Starts over if events may be lost, or if the folder itself has changed.
   */
  #noteChanges(parent: string): void {
    const { dev, ino } = statSync(parent);
    const folderIdentity = `${parent} ${dev} ${ino}`;
    const changes = folderIdentity === this.#watched ? this.#changes?.take() : undefined;
    if (changes === undefined || changes.some(({ key, name }) => key === PARENT && name === ''))
      this.#restart(parent, folderIdentity);
    else for (const { key, name } of changes) this.#toCheck.set(key === PARENT ? name : key, true);
  }

  /**
   * Watches the folder anew, and adds all containers to `#toCheck`. `folderIdentity` identifies the folder, as in
   * `#watched`.
   */
  #restart(parent: string, folderIdentity: string): void {
    this.close();
    const changes = this.#open();
    if (changes.watch(parent, PARENT)) this.#changes = changes;
    else changes.close();
    for (const id of [...this.#entries.keys(), ...readdirSync(parent)])
      this.#toCheck.set(id, this.#toCheck.get(id) ?? false);
    this.#watched = folderIdentity;
  }

  #replace(id: string, entry: ContainerEntry | undefined): void {
    const [before, file] = [this.#entries.get(id)?.file, entry?.file];
    if (before === file) return;
    if (before !== undefined) {
      this.#byName.delete(before.name, before);
      for (const address of fixedAddresses(before)) this.#byAddress.delete(address, before);
      this.#existing.delete(before.id);
      this.#stopped.delete(before);
    }
    if (entry === undefined) this.#entries.delete(id);
    else this.#entries.set(id, entry);
    if (file === undefined) return;
    this.#byName.add(file.name, file);
    for (const address of fixedAddresses(file)) this.#byAddress.add(address, file);
    if (!file.isRunning) this.#stopped.add(file);
    if (!isReplaced(file)) this.#existing.add(file.id);
  }
}

function isGone(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false }) === undefined;
}

function fixedAddresses({ networks }: ContainerFile): string[] {
  return [...networks.values()].flatMap(({ addresses }) => addresses);
}

/** Returns whether Compose 1 has renamed the container to `<12 digits of its ID>_NAME` in order to replace it. */
function isReplaced({ id, name }: ContainerFile): boolean {
  return name[12] === '_' && name.startsWith(id.slice(0, 12));
}
