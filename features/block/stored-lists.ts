/**
 * Holds this host's block lists (`weir block`) in memory and in their files. It enforces nothing: list-store.ts makes
 * the changes, and passes them on to the kernel. So the boot and the host firewall can read the lists before anything
 * enforces them.
 *
 * A change made with `--rollback` is undone unless the user confirms it in time. Until then, the list's "former"
 * version is stored too, so that the rollback also happens after a restart.
 *
 * A list made with `--set` is a "set": it blocks nothing, and rules of the host firewall name it as `@NAME`. The
 * firewall follows changes of sets through the `onSet…` listeners.
 */
import { describeError, HostError, KeyedLock, Listeners } from '../../base/core/index.ts';
import { EXEMPT } from '../names/index.ts';
import { bootSeconds } from './boot-time.ts';
import { Entries } from './entries.ts';
import { ImportTimes } from './import-times.ts';
import { type List, ListFiles } from './list-files.ts';

export const NO_LIST: List = { entries: Entries.NONE, scope: {} };

/** Calls that change something must not overlap. A change takes effect even if its file cannot be written. */
export class StoredLists {
  readonly folder: string;
  readonly imports: ImportTimes;
  /** The reasons why files cannot be read, by list. */
  readonly unreadable = new Map<string, string>();
  /** The errors of failed writes, by list. `saveAgain` retries them. */
  readonly unsaved = new Map<string, string>();
  /** The previous version of each list whose change is not confirmed yet. */
  readonly former = new Map<string, List>();
  /** Called with the name of a set and its next entries. A listener throws to refuse the change. */
  readonly onSetCheck = new Listeners<[name: string, next: Entries, force: boolean]>();
  /** Called directly before a set gets these entries. The change waits for the listeners, which never reject. */
  readonly onSetPrepare = new Listeners<[name: string, next: Entries], Promise<void>>();
  readonly onSetChanged = new Listeners();
  readonly #lists = new Map<string, List>();
  /** Lists whose former version is still in a file, although their change is confirmed or undone. */
  readonly #obsoleteFormerFiles = new Set<string>();
  readonly #lock = new KeyedLock();
  readonly #files: ListFiles;
  readonly #formerFiles: ListFiles;

  private constructor(folder: string) {
    this.folder = folder;
    this.imports = new ImportTimes(folder);
    this.#files = new ListFiles(folder, '.list');
    this.#formerFiles = new ListFiles(folder, '.former');
  }

  /** Reads the files without writing any. If a change was not confirmed in time, uses the previous version of its list. */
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

  /**
   * Takes the lock on address sets. A change of a set, or of firewall rules that name one, holds it from its checks
   * until it is in force. Otherwise two concurrent changes would each be checked without the other.
   */
  holdSets(): Promise<Disposable> {
    return this.#lock.hold('sets');
  }

  /** Saves a list and updates it in memory. An empty list has no file. */
  async put(name: string, list: List): Promise<void> {
    const isOfSet = list.scope.set === true || this.set(name) !== undefined;
    await this.#save(name, list);
    if (list.scope.set === true && list.entries.size > 0)
      await Promise.all(this.onSetPrepare.emit(name, list.entries));
    this.remember(name, list);
    this.unreadable.delete(name);
    if (isOfSet) this.onSetChanged.emit();
  }

  /** Changes a list only in memory, as when entries have expired. */
  remember(name: string, list: List): void {
    if (list.entries.size > 0) this.#lists.set(name, list);
    else this.#lists.delete(name);
  }

  /** Returns the paths of the files that another program has deleted or changed. */
  changedFiles(): string[] {
    const changed = [...this.#files.changed(), ...this.#formerFiles.changed()];
    const paths = changed.filter(({ name }) => !this.unsaved.has(name)).map(({ path }) => path);
    return this.unsaved.size > 0 ? paths : [...paths, this.imports.outdatedFile ?? []].flat();
  }

  /** Rewrites the files of `changedFiles`. A list that cannot be written is noted in `unsaved`; other failures reject. */
  async restoreFiles(): Promise<void> {
    for (const { name } of this.#files.changed()) await this.#save(name, this.get(name));
    for (const { name } of this.#formerFiles.changed())
      await this.#formerFiles.save(name, this.former.get(name));
    await this.imports.save();
  }

  /** Writes the files of `unsaved`. Never rejects. */
  async saveAgain(): Promise<void> {
    for (const name of this.unsaved.keys()) await this.#save(name, this.get(name));
  }

  /**
   * Saves a list's current version as its former one, to be put back after `seconds`. If the list has a former version
   * already, only the deadline is renewed. Rejects with HostError BLOCK_LIST_UNSAVED.
   * @error BLOCK_LIST_UNSAVED A change with `--rollback` first saves the current list in the state folder, so that weir
   * can return to it. That write has failed, for example because the disk is full, and the list is unchanged. Free some
   * space, or leave out `--rollback`: the change then applies at once, and weir saves it when it can.
   */
  async keep(name: string, seconds: number): Promise<void> {
    const list = { ...(this.former.get(name) ?? this.get(name)), returnsAt: bootSeconds() + seconds };
    await this.#formerFiles.save(name, list).catch((cause: unknown) => {
      const hint = 'the list is unchanged; free some space, or leave out --rollback';
      throw new HostError('BLOCK_LIST_UNSAVED', `keep list ${name} for a rollback`, { cause, hint });
    });
    this.#obsoleteFormerFiles.delete(name);
    this.former.set(name, list);
  }

  /** Discards a list's former version, once its change is confirmed or undone. */
  async dropFormer(name: string): Promise<void> {
    this.former.delete(name);
    this.#obsoleteFormerFiles.add(name);
    await this.#save(name, this.unsaved.has(name) ? this.get(name) : undefined);
  }

  /**
   * Writes the list, if one is given, and only then removes its former version. Otherwise a restart would bring back a
   * change that was undone.
   */
  async #save(name: string, list: List | undefined): Promise<void> {
    try {
      if (list !== undefined) await this.#files.save(name, list.entries.size > 0 ? list : undefined);
      if (this.#obsoleteFormerFiles.has(name)) await this.#formerFiles.save(name, undefined);
      await this.imports.save();
      this.#obsoleteFormerFiles.delete(name);
      this.unsaved.delete(name);
    } catch (error) {
      this.unsaved.set(name, describeError(error));
    }
  }
}

/** Returns the warning for a list whose file is outdated. */
export function unsavedWarning(name: string, reason: string): string {
  const what = name === EXEMPT ? 'the exemptions' : `list ${name}`;
  return `the last change of ${what} is in force, but not saved yet, so a restart of the agent would undo it: ${reason}`;
}
