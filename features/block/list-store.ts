/** The lists of this host: in memory, in their files, and in force. */
import { describeError, KeyedLock, type Supervisor, type Task, UserError } from '../../base/core/index.ts';
import type { Repair, Repairs } from '../../network/datapath/index.ts';
import { bootSeconds, readBootTime } from './boot-time.ts';
import type { Dropper, Surroundings } from './dropper/dropper.ts';
import { Entries, FOREVER, MAX_ENTRIES, tooMany, uniteEntries } from './entries.ts';
import type { Exemptions } from './exemptions.ts';
import { ListFiles } from './list-files.ts';
import { saveSurroundings } from './saved-surroundings.ts';

/** @limit block lists | lists of a host | The new list is refused. */
const MAX_LISTS = 64;
const TIDY_MS = 60_000;
/** A larger change of the wall clock is written to the files, which need it after a reboot. */
const CLOCK_STEP_SECONDS = 5;

export interface ListStoreOptions {
  /** For the files of the lists. */
  folder: string;
  dropper: Dropper;
  repairs: Pick<Repairs, 'add'>;
  supervisor: Supervisor;
}

export class ListStore {
  /** The reasons why files cannot be read, by list. */
  readonly unreadable = new Map<string, string>();
  /** Why the next boot would use former devices and exemptions. */
  unsaved: string | undefined;
  readonly #options: ListStoreOptions;
  readonly #files: ListFiles;
  readonly #lists = new Map<string, Entries>();
  readonly #lock = new KeyedLock();
  /** Stands in for unreadable lists: what an earlier process had put into force. */
  #inherited = Entries.NONE;
  /** Of all lists; undefined after a change. */
  #union: Entries | undefined;
  #tasks: { repair: Repair; tidy: Task } | undefined;
  /** The wall time of the boot as the files have it. */
  #bootedAt = readBootTime().bootedAt;
  /** Why the kernel does not have the stored entries. */
  #failure: unknown;

  constructor(options: ListStoreOptions) {
    this.#options = options;
    this.#files = new ListFiles(options.folder);
  }

  get failure(): unknown {
    return this.#failure;
  }

  /** Returns the entries that have not expired, by the name of their list, in alphabetical order. */
  lists(): Map<string, Entries> {
    const now = bootSeconds();
    const all = [...this.#lists].map(([name, entries]) => [name, entries.at(now)] as const);
    return new Map(all.filter(([, { size }]) => size > 0).toSorted(([a], [b]) => a.localeCompare(b)));
  }

  /** Reads the files, except `obsolete` lists, and puts them into force. If the kernel refuses that, a task tries again. */
  async restore(obsolete: readonly string[]): Promise<void> {
    const { dropper } = this.#options;
    for (const [name, list] of await this.#files.load())
      if (obsolete.includes(name)) await this.#files.save(name, Entries.NONE).catch(() => undefined);
      else if (typeof list === 'string') this.unreadable.set(name, list);
      else this.#lists.set(name, list);
    if (this.unreadable.size > 0) this.#inherited = dropper.inForce();
    if (this.#lists.size > 0 || dropper.isActive) await this.#refresh().catch(() => undefined);
  }

  /**
   * Replaces a list by the result of `change`, which may throw to refuse it. Resolves to that result when it is stored and
   * in force. Throws UserError BLOCK_LIST_FULL.
   */
  update(name: string, change: (former: Entries, exemptions: Exemptions) => Entries): Promise<Entries> {
    return this.#lock.run('', async () => {
      const surroundings = this.#options.dropper.survey();
      const next = change((this.#lists.get(name) ?? Entries.NONE).at(bootSeconds()), surroundings.exemptions);
      const union = this.#unionWith(new Map(this.lists()).set(name, next));
      await this.#files.save(name, next);
      if (next.size > 0) this.#lists.set(name, next);
      else this.#lists.delete(name);
      this.unreadable.delete(name);
      this.#union = union;
      await this.#enforce(surroundings);
      this.#tasks?.tidy.wake();
      return next;
    });
  }

  /** Call it when the hosts of the cluster have changed. */
  noteChange(): void {
    this.#tasks?.repair.request();
  }

  async close(): Promise<void> {
    await this.#lock.run('', async () => undefined);
    await this.#stopTasks();
    this.#options.dropper.close();
  }

  #unionWith(lists: Map<string, Entries>): Entries {
    const used = [...lists.values()].filter(({ size }) => size > 0);
    if (used.length > MAX_LISTS)
      throw new UserError('BLOCK_LIST_FULL', `a host has at most ${MAX_LISTS} block lists`, {
        hint: 'join some',
      });
    const union = uniteEntries(used);
    const { addresses, size } = union;
    if (addresses > MAX_ENTRIES) throw tooMany('the block lists would have', 'addresses');
    if (size - addresses > MAX_ENTRIES) throw tooMany('the block lists would have', 'prefixes');
    return union;
  }

  #refresh(): Promise<void> {
    return this.#lock.run('', () => this.#enforce());
  }

  async #enforce(surroundings?: Surroundings): Promise<void> {
    const { dropper } = this.#options;
    if (this.unreadable.size === 0) this.#inherited = Entries.NONE;
    this.#union ??= uniteEntries([...this.#lists.values()]);
    this.#tasks ??= this.#startTasks();
    try {
      surroundings ??= dropper.survey();
      await dropper.enforce(this.#union.union(this.#inherited).at(bootSeconds()), surroundings);
      await this.#saveForBoot(surroundings);
      this.#failure = undefined;
    } catch (error) {
      if (this.#failure === undefined) this.#tasks?.repair.request();
      this.#failure = error;
      throw error;
    }
    // not awaited: one of the tasks may be the caller
    if (this.#lists.size === 0 && !dropper.isActive) void this.#stopTasks();
  }

  /** A full disk does not affect the entries in force. The next change of the host or of a list tries again. */
  async #saveForBoot({ devices, exemptions }: Surroundings): Promise<void> {
    const saved = { devices: devices.map(({ name }) => name), ...exemptions.saved };
    this.unsaved = await saveSurroundings(
      this.#options.folder,
      this.#lists.size > 0 ? saved : undefined,
    ).then(() => undefined, describeError);
  }

  #startTasks(): { repair: Repair; tidy: Task } {
    const { repairs, dropper, supervisor } = this.#options;
    const [faults, repair] = [(): string[] => dropper.faults(), (): Promise<void> => this.#refresh()];
    return {
      repair: repairs.add({ name: 'enforce the block lists', faults, repair, followsHost: true }),
      tidy: supervisor.start({ name: 'remove expired entries of block lists', run: () => this.#tidy() }),
    };
  }

  async #stopTasks(): Promise<void> {
    const tasks = this.#tasks;
    this.#tasks = undefined;
    await Promise.all([tasks?.repair.stop(), tasks?.tidy.stop()]);
  }

  /** Frees the room of expired entries, which the programs ignore already. Resolves to the delay of the next run. */
  #tidy(): Promise<number | undefined> {
    return this.#lock.run('', async () => {
      const { bootedAt, seconds } = readBootTime();
      const isClockSet = Math.abs(bootedAt - this.#bootedAt) > CLOCK_STEP_SECONDS;
      const expiring = [...this.#lists].filter(([, entries]) => entries.firstExpiry !== FOREVER);
      for (const [name, entries] of expiring) {
        const left = entries.at(seconds);
        if (left.size === 0 || isClockSet) await this.#files.save(name, left);
        if (left.size === 0) this.#lists.delete(name);
        else this.#lists.set(name, left);
        if (left !== entries) this.#union = undefined;
      }
      if (isClockSet) this.#bootedAt = bootedAt;
      if (this.#union === undefined) await this.#enforce();
      return expiring.length > 0 ? TIDY_MS : undefined;
    });
  }
}
