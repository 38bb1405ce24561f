/**
 * Applies changes to this host's block lists: the named lists of source addresses whose packets the host drops. `weir
 * block` and the copying of CrowdSec's bans both go through `ListStore`, one change at a time, so that memory, disk and
 * kernel stay consistent. It checks the limits, and passes each change to `StoredLists`, which only holds the lists in
 * memory and in files, and then to the `Dropper`, which writes the BPF maps. In the background, it undoes changes made
 * with `--rollback` that the user has not confirmed, removes expired entries, and retries failed writes.
 *
 * Terms:
 * - "Exemptions" are all addresses that no list may block, so that a list cannot cut the host off (exemptions.ts). They
 *   follow from the host's routes, from its cluster, and from its "needs": servers that it depends on, such as those
 *   for DNS, networks from which SSH is allowed, and the addresses of `weir block exempt`. The latter are stored like a
 *   list, under the name `EXEMPT`.
 * - The "surroundings" are a snapshot of the host's network: its external interfaces, and the exemptions.
 * - A list's "scope" says which packets it drops, such as those to `--ports 22`. The kernel gets one "group" for each
 *   scope: the union of its lists. A list made with `--set` only names addresses for the host firewall. It drops
 *   nothing, and so is in no group.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type PromptRepairs,
  type Repair,
  changedFileLine,
  type Comparison,
  describeError,
  fileVersion,
  KeyedLock,
  Listeners,
  type Supervisor,
  type Task,
  UserError,
} from '../../base/core/index.ts';
import { EXEMPT } from '../names/index.ts';
import { bootSeconds, readBootTime } from './boot-time.ts';
import type { Dropper, Surroundings } from './dropper/dropper.ts';
import type { Groups } from './dropper/entry-map.ts';
import { type Entries, FOREVER, MAX_ENTRIES, tooMany, uniteEntries } from './entries.ts';
import type { Exemptions, Needs } from './exemptions.ts';
import { uniteInTurns } from './in-turns.ts';
import type { List } from './list-files.ts';
import { saveSurroundings, surroundingsFile } from './saved-surroundings.ts';
import { groupNumber, scopeRules } from './scope.ts';
import { NO_LIST, type StoredLists } from './stored-lists.ts';

/**
 * @limit block lists | lists on a host, including those made with `--set` | A further list is not created
 * (BLOCK_LIST_FULL).
 */
const MAX_LISTS = 64;
const TIDY_MS = 60_000;
/** The interval between attempts to write files after a write has failed. */
const SAVE_MS = 10_000;
/**
 * If the wall clock is set by more than this, the lists with expiring entries are saved again. Their files record the
 * wall time, from which the remaining time of each entry is computed after a reboot.
 */
const CLOCK_STEP_SECONDS = 5;

export interface ListStoreOptions {
  stored: StoredLists;
  dropper: Dropper;
  /** Returns what the host depends on besides its routes and its cluster. */
  needs: () => Omit<Needs, 'exempt'>;
  repairs: Pick<PromptRepairs, 'add'>;
  supervisor: Supervisor;
}

export interface UpdateOptions {
  rollbackSeconds?: number | undefined;
  /** The kind of change. An import records its time, and a deletion that empties the list removes that time. */
  origin?: 'import' | 'deletion';
}

function listsByGroup(lists: Iterable<List>): [group: number, Entries[]][] {
  const groups = new Map<number, Entries[]>();
  for (const { entries, scope } of lists) {
    const group = groupNumber(scope);
    if (scope.set !== true) groups.set(group, [...(groups.get(group) ?? []), entries]);
  }
  return [...groups];
}

/** Resolves to the union of the lists that drop the same packets, by the number of their group. */
export async function groupLists(lists: Iterable<List>): Promise<Groups> {
  const groups = new Map<number, Entries>();
  for (const [group, all] of listsByGroup(lists)) groups.set(group, await uniteInTurns(all));
  return groups;
}

export class ListStore {
  /** Called with the name of a list whose change was rolled back because it was not confirmed in time. */
  readonly onRolledBack = new Listeners<[list: string]>();
  /**
   * The error message if the surroundings could not be saved for the next boot, which would then use outdated ones.
   * Errors from saving the lists themselves are in `stored.unsaved`.
   */
  unsaved: string | undefined;
  readonly #options: ListStoreOptions;
  readonly #lock = new KeyedLock();
  /**
   * The entries that drop all packets, as an earlier process left them in the kernel. They stay in force while any list
   * is unreadable, because they may belong to that list.
   */
  #inherited: Entries | undefined;
  /** The cached union of all lists, by group. Undefined after a change. */
  #groups: Groups | undefined;
  /** The needs with which the lists were last enforced. */
  #needs: Needs | undefined;
  #tasks: { repair: Repair; tidy: Task } | undefined;
  /** The wall-clock time at which the host booted. If a later reading gives another value, the clock was set. */
  #bootedAt = readBootTime().bootedAt;
  /** The file with the surroundings, as it was last written. */
  #bootFile: { path: string; version: string | undefined } | undefined;
  /** The error of the last attempt to enforce the lists, if it failed. */
  #failure: unknown;

  constructor(options: ListStoreOptions) {
    this.#options = options;
  }

  get failure(): unknown {
    return this.#failure;
  }

  /** The numbers of addresses and prefixes that count towards the limits. */
  get usage(): Record<'addresses' | 'prefixes', number> {
    const lists = this.#options.stored.all.values();
    this.#groups ??= new Map(listsByGroup(lists).map(([group, all]) => [group, uniteEntries(all)]));
    return countEntries(this.#groups);
  }

  /** Returns the lists with the entries that have not expired, by name, in alphabetical order. */
  lists(): Map<string, List> {
    const now = bootSeconds();
    const all = [...this.#options.stored.all].map(
      ([name, { entries, scope }]) => [name, { entries: entries.at(now), scope }] as const,
    );
    return new Map(
      all.filter(([, { entries }]) => entries.size > 0).toSorted(([a], [b]) => a.localeCompare(b)),
    );
  }

  /**
   * Reads the host's network and computes its exemptions. `overrides` replaces some of the current needs, to preview a
   * change.
   */
  survey(overrides: Partial<Needs> = {}): Surroundings {
    return this.#options.dropper.survey({ ...this.#presentNeeds(), ...overrides });
  }

  /** Deletes `obsolete` lists, and puts the others into force. If the kernel refuses that, a task tries again. */
  async restore(obsolete: readonly string[]): Promise<void> {
    const { dropper, stored } = this.#options;
    for (const name of obsolete.filter((each) => stored.all.has(each) || stored.unreadable.has(each)))
      await stored.put(name, NO_LIST);
    if (stored.unreadable.size > 0) this.#inherited = dropper.inForce();
    if (!this.#isIdle) await this.#refresh().catch(() => undefined);
  }

  /**
   * Replaces a list by the result of `change`, which may throw to refuse it. Resolves to that result once it is in
   * force. It is saved too; a failed write is retried later. Throws UserError BLOCK_LIST_FULL or POLICY_PENDING.
   */
  update(
    name: string,
    change: (former: List, exemptions: Exemptions) => List | Promise<List>,
    { rollbackSeconds, origin }: UpdateOptions = {},
  ): Promise<List> {
    const { stored } = this.#options;
    return this.#lock.run('', async () => {
      if (stored.former.has(name) && rollbackSeconds === undefined)
        throw new UserError('POLICY_PENDING', `the last change of list ${name} is not confirmed`, {
          hint: 'run `weir policy confirm` or `weir policy rollback` first',
        });
      const { entries, scope } = stored.get(name);
      const next = await change({ entries: entries.at(bootSeconds()), scope }, this.survey().exemptions);
      // The exemptions are stored like a list, but belong to no group and have a limit of their own.
      const groups = name === EXEMPT ? this.#groups : await requireRoom(this.lists().set(name, next));
      // `keep` saves the current version as the one to roll back to.
      if (rollbackSeconds !== undefined) await stored.keep(name, rollbackSeconds);
      if (origin === 'import') stored.imports.note(name);
      if (origin === 'deletion' && next.entries.size === 0) stored.imports.forget(name);
      await stored.put(name, next);
      this.#groups = groups;
      await this.#enforce().finally(() => this.#tasks?.tidy.wake());
      return next;
    });
  }

  /**
   * Confirms or undoes the changes that were made with `--rollback`. `stored.former` has the version from before each
   * such change, which is discarded or put back. Resolves to the names of the lists.
   */
  endPending(outcome: 'confirm' | 'undo'): Promise<string[]> {
    const { stored } = this.#options;
    return this.#lock.run('', async () => {
      const names = [...stored.former.keys()];
      for (const name of names) await (outcome === 'undo' ? this.#undo(name) : stored.dropFormer(name));
      this.#tasks?.tidy.wake();
      return names;
    });
  }

  /** Returns the comparisons of the lists with their files, and with the maps in the kernel. */
  comparisons(): Comparison[] {
    const { stored, dropper } = this.#options;
    const thenEnforce = (step: () => void | Promise<void>): Promise<void> =>
      this.#lock.run('', async () => {
        await step();
        await this.#enforce();
        this.#tasks?.tidy.wake();
      });
    const files = (): string[] => [
      ...stored.changedFiles(),
      ...(this.#bootFile && fileVersion(this.#bootFile.path) !== this.#bootFile.version
        ? [this.#bootFile.path]
        : []),
    ];
    return [
      {
        name: 'the files of block lists',
        differences: () => files().map(changedFileLine),
        repair: () => thenEnforce(() => stored.restoreFiles()),
      },
      {
        name: 'the maps of block lists',
        // Changed maps affect traffic, so a difference that remains is a failure in the status, not a warning.
        isVital: true,
        differences: async () =>
          (await dropper.mapsDiffer()) ? ['the maps of the block lists were changed'] : [],
        repair: () => thenEnforce(() => dropper.forgetMaps()),
      },
    ];
  }

  /** Call it when the hosts of the cluster, the needs or the published ports may have changed. */
  noteChange(): void {
    this.#tasks?.repair.request();
  }

  async close(): Promise<void> {
    await this.#lock.run('', () => this.#options.stored.saveAgain());
    await this.#stopTasks();
    this.#options.dropper.close();
  }

  /** Whether the host has no list, no pending rollback or write, and nothing in the kernel, so that no task is needed. */
  get #isIdle(): boolean {
    const { stored, dropper } = this.#options;
    return stored.all.size + stored.former.size + stored.unsaved.size === 0 && !dropper.isActive;
  }

  #presentNeeds(): Needs {
    return {
      ...this.#options.needs(),
      exempt: Array.from(this.#options.stored.get(EXEMPT).entries, ([prefix]) => prefix),
    };
  }

  async #undo(name: string): Promise<void> {
    const { stored } = this.#options;
    const { entries, scope } = stored.former.get(name) ?? NO_LIST;
    await stored.put(name, { entries, scope });
    this.#groups = undefined;
    await this.#enforce();
    await stored.dropFormer(name);
  }

  #refresh(): Promise<void> {
    return this.#lock.run('', () => this.#enforce());
  }

  /**
   * Writes all lists to the kernel, with the exemptions of the host's current network. After a failure, it sets
   * `failure`, requests another attempt in the background, and rejects.
   */
  async #enforce(): Promise<void> {
    const { dropper, stored } = this.#options;
    if (stored.unreadable.size === 0) this.#inherited = undefined;
    const lists = [...stored.all.values()];
    this.#groups ??= await groupLists(lists);
    this.#tasks ??= this.#startTasks();
    try {
      this.#needs = this.#presentNeeds();
      const surroundings = dropper.survey(this.#needs);
      const groups = this.#inherited
        ? await groupLists([...lists, { entries: this.#inherited, scope: {} }])
        : this.#groups;
      await dropper.enforce(
        groups,
        lists.map(({ scope }) => scope),
        surroundings,
      );
      await this.#saveForBoot(surroundings);
      this.#failure = undefined;
    } catch (error) {
      if (this.#failure === undefined) this.#tasks?.repair.request();
      this.#failure = error;
      throw error;
    }
    // not awaited: one of the tasks may be the caller
    if (this.#isIdle) void this.#stopTasks();
  }

  /** Saves the devices and exemptions for the next boot. A failure does not affect enforcement; `#saveAgain` retries. */
  async #saveForBoot({ devices, exemptions }: Surroundings): Promise<void> {
    const { folder, all } = this.#options.stored;
    const wasUnsaved = this.unsaved !== undefined;
    const saved = { devices: devices.map(({ name }) => name), ...exemptions.saved };
    this.unsaved = await saveSurroundings(folder, all.size > 0 ? saved : undefined).then(
      () => undefined,
      describeError,
    );
    const path = surroundingsFile(folder);
    this.#bootFile = { path, version: fileVersion(path) };
    if (this.unsaved !== undefined && !wasUnsaved) this.#tasks?.tidy.wake();
  }

  #startTasks(): { repair: Repair; tidy: Task } {
    const { repairs, dropper, supervisor } = this.#options;
    const differences = (): string[] => {
      // changes of resolv.conf cause no event, so they are detected here
      if (!isDeepStrictEqual(this.#presentNeeds(), this.#needs)) this.noteChange();
      return dropper.faults();
    };
    return {
      repair: repairs.add({
        name: 'enforce the block lists',
        differences,
        repair: () => this.#refresh(),
        // Enforce again after each change of the host's network, because devices and exemptions depend on it.
        followsHost: true,
      }),
      tidy: supervisor.start({
        name: 'remove expired entries of block lists',
        run: () => this.#lock.run('', () => this.#tidy()),
      }),
    };
  }

  async #stopTasks(): Promise<void> {
    const tasks = this.#tasks;
    this.#tasks = undefined;
    await Promise.all([tasks?.repair.stop(), tasks?.tidy.stop()]);
  }

  /** Retries the failed writes of lists and of the surroundings. Resolves to whether some files are still outdated. */
  async #saveAgain(): Promise<boolean> {
    const { stored } = this.#options;
    if (stored.unsaved.size === 0 && this.unsaved === undefined) return false;
    await stored.saveAgain();
    await this.#enforce();
    return stored.unsaved.size > 0 || this.unsaved !== undefined;
  }

  /**
   * Undoes the changes that were not confirmed in time, removes expired entries, and writes outdated files. Resolves to
   * the milliseconds until the next run, or to undefined if none is needed.
   */
  async #tidy(): Promise<number | undefined> {
    const { former } = this.#options.stored;
    const msUntilRollback = ({ returnsAt = 0 }: List): number => (returnsAt - bootSeconds()) * 1000;
    for (const [name, list] of former) {
      if (msUntilRollback(list) > 0) continue;
      await this.#undo(name);
      this.onRolledBack.emit(name);
    }
    const delays = [
      ...[...former.values()].map(msUntilRollback),
      ...((await this.#removeExpired()) ? [TIDY_MS] : []),
    ];
    if (await this.#saveAgain()) delays.push(SAVE_MS);
    return delays.length > 0 ? Math.max(0, Math.min(...delays)) : undefined;
  }

  /**
   * Removes expired entries, which the BPF programs ignore already. Usually only memory and kernel change (`remember`).
   * A file is written (`put`) if its list is empty now, or if the wall clock was set. Resolves to whether any list had
   * entries that can expire.
   */
  async #removeExpired(): Promise<boolean> {
    const { stored } = this.#options;
    const { bootedAt, seconds } = readBootTime();
    const isClockSet = Math.abs(bootedAt - this.#bootedAt) > CLOCK_STEP_SECONDS;
    const expiring = [...stored.all].filter(([, { entries }]) => entries.firstExpiry !== FOREVER);
    for (const [name, { entries, scope }] of expiring) {
      const unexpired = { entries: entries.at(seconds), scope };
      if (unexpired.entries.size === 0 || isClockSet) await stored.put(name, unexpired);
      else stored.remember(name, unexpired);
      if (unexpired.entries !== entries) this.#groups = undefined;
    }
    if (isClockSet) this.#bootedAt = bootedAt;
    if (this.#groups === undefined) await this.#enforce();
    return expiring.length > 0;
  }
}

function countEntries(groups: Groups): ListStore['usage'] {
  const sum = (count: (entries: Entries) => number): number =>
    [...groups.values()].reduce((total, entries) => total + count(entries), 0);
  return {
    addresses: sum(({ addresses }) => addresses),
    prefixes: sum(({ size, addresses }) => size - addresses),
  };
}

/** Resolves to the groups of these lists. Throws UserError BLOCK_LIST_FULL or BLOCK_LIST_INVALID if they exceed a limit. */
async function requireRoom(lists: Map<string, List>): Promise<Groups> {
  const used = [...lists.values()].filter(({ entries }) => entries.size > 0);
  if (used.length > MAX_LISTS)
    throw new UserError('BLOCK_LIST_FULL', `a host has at most ${MAX_LISTS} block lists`, {
      hint: 'join some',
    });
  // This call only checks the limit of port ranges.
  scopeRules(
    used.map(({ scope }) => scope),
    [],
  );
  const groups = await groupLists(used);
  const counts = countEntries(groups);
  for (const kind of ['addresses', 'prefixes'] as const)
    if (counts[kind] > MAX_ENTRIES) throw tooMany('the block lists would have', kind);
  return groups;
}
