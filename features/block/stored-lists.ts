/** The lists of this host, in memory and in their files. They are read before anything enforces them. */
import { Listeners } from '../../base/core/index.ts';
import { bootSeconds } from './boot-time.ts';
import { Entries } from './entries.ts';
import { type List, ListFiles } from './list-files.ts';

export const NO_LIST: List = { entries: Entries.NONE, scope: {} };
/** The name of the file with the exemptions. No list can have it. */
export const EXEMPT = '_exempt';

/** Calls that change something must not overlap. They reject with HostError BLOCK_LIST_UNSAVED. */
export class StoredLists {
  readonly folder: string;
  /** The reasons why files cannot be read, by list. */
  readonly unreadable = new Map<string, string>();
  /** What a list was before a change that waits for its confirmation. */
  readonly former = new Map<string, List>();
  /** Called with the name of a set and its next entries. A listener throws to refuse the change. */
  readonly onSetCheck = new Listeners<[name: string, next: Entries, force: boolean]>();
  readonly onSetChanged = new Listeners();
  readonly #lists = new Map<string, List>();
  readonly #files: ListFiles;
  readonly #formerFiles: ListFiles;

  private constructor(folder: string) {
    this.folder = folder;
    this.#files = new ListFiles(folder, '.list');
    this.#formerFiles = new ListFiles(folder, '.former');
  }

  /** Reads the files, and writes none. A change whose time for a confirmation is over does not count. */
  static async open(folder: string): Promise<StoredLists> {
    const stored = new StoredLists(folder);
    const lists = await stored.#files.load();
    for (const [name, list] of await stored.#formerFiles.load()) {
      if (typeof list === 'string') continue;
      stored.former.set(name, list);
      if ((list.returnsAt ?? 0) <= bootSeconds())
        lists.set(name, { entries: list.entries, scope: list.scope });
    }
    for (const [name, list] of lists)
      if (typeof list === 'string') stored.unreadable.set(name, list);
      else if (list.entries.size > 0) stored.#lists.set(name, list);
    return stored;
  }

  /** The lists by name, also with entries that have expired, but without the exemptions. */
  get all(): Map<string, List> {
    return new Map([...this.#lists].filter(([name]) => name !== EXEMPT));
  }

  get(name: string): List {
    return this.#lists.get(name) ?? NO_LIST;
  }

  /** Returns the addresses of a set; undefined if the host has no such set. */
  set(name: string): Entries | undefined {
    const { entries, scope } = this.get(name);
    return scope.set === true ? entries : undefined;
  }

  /** An empty list has no file. */
  async put(name: string, list: List): Promise<void> {
    const isOfSet = list.scope.set === true || this.set(name) !== undefined;
    await this.#files.save(name, list.entries.size > 0 ? list : undefined);
    this.remember(name, list);
    this.unreadable.delete(name);
    if (isOfSet) this.onSetChanged.emit();
  }

  /** Changes a list only in memory, as when entries have expired. */
  remember(name: string, list: List): void {
    if (list.entries.size > 0) this.#lists.set(name, list);
    else this.#lists.delete(name);
  }

  /** Keeps a list for a rollback after some seconds. If one is kept already, only its time starts again. */
  async keep(name: string, seconds: number): Promise<void> {
    const list = { ...(this.former.get(name) ?? this.get(name)), returnsAt: bootSeconds() + seconds };
    await this.#formerFiles.save(name, list);
    this.former.set(name, list);
  }

  async dropFormer(name: string): Promise<void> {
    await this.#formerFiles.save(name, undefined);
    this.former.delete(name);
  }
}
