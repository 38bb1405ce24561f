/** Changes the lists of this host, and keeps them in force. */
import { isDeepStrictEqual } from 'node:util';
import {
  describeError,
  KeyedLock,
  Listeners,
  type Supervisor,
  type Task,
  UserError,
} from '../../base/core/index.ts';
import type { Repair, Repairs } from '../../network/datapath/index.ts';
import { bootSeconds, readBootTime } from './boot-time.ts';
import type { Dropper, Surroundings } from './dropper/dropper.ts';
import type { Groups } from './dropper/entry-map.ts';
import { type Entries, FOREVER, MAX_ENTRIES, tooMany, uniteEntries } from './entries.ts';
import type { Exemptions, Needs } from './exemptions.ts';
import type { List } from './list-files.ts';
import { saveSurroundings } from './saved-surroundings.ts';
import { groupNumber, scopeRules } from './scope.ts';
import { EXEMPT, NO_LIST, type StoredLists } from './stored-lists.ts';

/** @limit block lists | lists of a host | The new list is refused. */
const MAX_LISTS = 64;
const TIDY_MS = 60_000;
/** A larger change of the wall clock is written to the files, which need it after a reboot. */
const CLOCK_STEP_SECONDS = 5;

export interface ListStoreOptions {
  stored: StoredLists;
  dropper: Dropper;
  /** Returns what the host depends on besides its routes and its cluster. */
  needs: () => Omit<Needs, 'exempt'>;
  repairs: Pick<Repairs, 'add'>;
  supervisor: Supervisor;
}

/** Returns the union of the lists that drop the same packets, by the number of their group. */
export function groupLists(lists: Iterable<List>): Groups {
  const groups = new Map<number, Entries[]>();
  for (const { entries, scope } of lists) {
    const group = groupNumber(scope);
    if (scope.set !== true) groups.set(group, [...(groups.get(group) ?? []), entries]);
  }
  return new Map([...groups].map(([group, all]) => [group, uniteEntries(all)]));
}

export class ListStore {
  /** Called with the name of a list whose unconfirmed change was undone because its time was over. */
  readonly onRolledBack = new Listeners<[list: string]>();
  /** Why the next boot would use former devices and exemptions. */
  unsaved: string | undefined;
  readonly #options: ListStoreOptions;
  readonly #lock = new KeyedLock();
  /** Stands in for unreadable lists: what an earlier process had put into force to drop all packets. */
  #inherited: Entries | undefined;
  /** Of all lists; undefined after a change. */
  #groups: Groups | undefined;
  /** Those of the lists in force. */
  #needs: Needs | undefined;
  #tasks: { repair: Repair; tidy: Task } | undefined;
  /** The wall time of the boot as the files have it. */
  #bootedAt = readBootTime().bootedAt;
  /** Why the kernel does not have the stored entries. */
  #failure: unknown;

  constructor(options: ListStoreOptions) {
    this.#options = options;
  }

  get failure(): unknown {
    return this.#failure;
  }

  /** The entries of all lists that count towards the limits. */
  get usage(): Record<'addresses' | 'prefixes', number> {
    return countEntries((this.#groups ??= groupLists(this.#options.stored.all.values())));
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

  /** Reads the host's network. `other` takes the place of some of its present needs. */
  survey(other: Partial<Needs> = {}): Surroundings {
    return this.#options.dropper.survey({ ...this.#presentNeeds(), ...other });
  }

  /** Deletes `obsolete` lists, and puts the others into force. If the kernel refuses that, a task tries again. */
  async restore(obsolete: readonly string[]): Promise<void> {
    const { dropper, stored } = this.#options;
    for (const name of obsolete.filter((each) => stored.all.has(each) || stored.unreadable.has(each)))
      await stored.put(name, NO_LIST).catch(() => stored.remember(name, NO_LIST));
    if (stored.unreadable.size > 0) this.#inherited = dropper.inForce();
    if (!this.#isIdle) await this.#refresh().catch(() => undefined);
  }

  /**
   * Replaces a list by the result of `change`, which may throw to refuse it. Resolves to that result when it is stored and
   * in force. Throws UserError BLOCK_LIST_FULL or POLICY_PENDING.
   */
  update(
    name: string,
    change: (former: List, exemptions: Exemptions) => List,
    rollbackSeconds?: number,
  ): Promise<List> {
    const { stored } = this.#options;
    return this.#lock.run('', async () => {
      if (stored.former.has(name) && rollbackSeconds === undefined)
        throw new UserError('POLICY_PENDING', `the last change of list ${name} is not confirmed`, {
          hint: 'run `weir policy confirm` or `weir policy rollback` first',
        });
      const { entries, scope } = stored.get(name);
      const next = change({ entries: entries.at(bootSeconds()), scope }, this.survey().exemptions);
      const groups = name === EXEMPT ? this.#groups : requireRoom(this.lists().set(name, next));
      if (rollbackSeconds !== undefined) await stored.keep(name, rollbackSeconds);
      await stored.put(name, next);
      this.#groups = groups;
      await this.#enforce();
      this.#tasks?.tidy.wake();
      return next;
    });
  }

  /** Keeps or undoes the changes that wait for a confirmation. Resolves to the names of their lists. */
  endPending(outcome: 'confirm' | 'undo'): Promise<string[]> {
    const { stored } = this.#options;
    return this.#lock.run('', async () => {
      const names = [...stored.former.keys()];
      for (const name of names) await (outcome === 'undo' ? this.#undo(name) : stored.dropFormer(name));
      return names;
    });
  }

  /** Call it when the hosts of the cluster, the needs or the published ports may have changed. */
  noteChange(): void {
    this.#tasks?.repair.request();
  }

  async close(): Promise<void> {
    await this.#lock.run('', async () => undefined);
    await this.#stopTasks();
    this.#options.dropper.close();
  }

  get #isIdle(): boolean {
    const { stored, dropper } = this.#options;
    return stored.all.size + stored.former.size === 0 && !dropper.isActive;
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

  async #enforce(): Promise<void> {
    const { dropper, stored } = this.#options;
    if (stored.unreadable.size === 0) this.#inherited = undefined;
    const lists = [...stored.all.values()];
    this.#groups ??= groupLists(lists);
    this.#tasks ??= this.#startTasks();
    try {
      this.#needs = this.#presentNeeds();
      const surroundings = dropper.survey(this.#needs);
      const groups = this.#inherited
        ? groupLists([...lists, { entries: this.#inherited, scope: {} }])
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

  /** A full disk does not affect the entries in force. The next change of the host or of a list tries again. */
  async #saveForBoot({ devices, exemptions }: Surroundings): Promise<void> {
    const { folder, all } = this.#options.stored;
    const saved = { devices: devices.map(({ name }) => name), ...exemptions.saved };
    this.unsaved = await saveSurroundings(folder, all.size > 0 ? saved : undefined).then(
      () => undefined,
      describeError,
    );
  }

  #startTasks(): { repair: Repair; tidy: Task } {
    const { repairs, dropper, supervisor } = this.#options;
    const faults = (): string[] => {
      // nothing reports a change of resolv.conf
      if (!isDeepStrictEqual(this.#presentNeeds(), this.#needs)) this.noteChange();
      return dropper.faults();
    };
    return {
      repair: repairs.add({
        name: 'enforce the block lists',
        faults,
        repair: () => this.#refresh(),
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

  /** Undoes the changes that were not confirmed in time, and removes expired entries. Resolves to the delay of the next run. */
  async #tidy(): Promise<number | undefined> {
    const { former } = this.#options.stored;
    const leftMs = ({ returnsAt = 0 }: List): number => (returnsAt - bootSeconds()) * 1000;
    for (const [name, list] of former) {
      if (leftMs(list) > 0) continue;
      await this.#undo(name);
      this.onRolledBack.emit(name);
    }
    const delays = [...[...former.values()].map(leftMs), ...((await this.#removeExpired()) ? [TIDY_MS] : [])];
    return delays.length > 0 ? Math.max(0, Math.min(...delays)) : undefined;
  }

  /** Frees the room of expired entries, which the programs ignore already. Resolves to whether any list expires. */
  async #removeExpired(): Promise<boolean> {
    const { stored } = this.#options;
    const { bootedAt, seconds } = readBootTime();
    const isClockSet = Math.abs(bootedAt - this.#bootedAt) > CLOCK_STEP_SECONDS;
    const expiring = [...stored.all].filter(([, { entries }]) => entries.firstExpiry !== FOREVER);
    for (const [name, { entries, scope }] of expiring) {
      const left = { entries: entries.at(seconds), scope };
      if (left.entries.size === 0 || isClockSet) await stored.put(name, left);
      else stored.remember(name, left);
      if (left.entries !== entries) this.#groups = undefined;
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

/** Returns the groups of these lists. Throws UserError BLOCK_LIST_FULL or BLOCK_LIST_INVALID if they exceed a limit. */
function requireRoom(lists: Map<string, List>): Groups {
  const used = [...lists.values()].filter(({ entries }) => entries.size > 0);
  if (used.length > MAX_LISTS)
    throw new UserError('BLOCK_LIST_FULL', `a host has at most ${MAX_LISTS} block lists`, {
      hint: 'join some',
    });
  scopeRules(
    used.map(({ scope }) => scope),
    [],
  );
  const groups = groupLists(used);
  const counts = countEntries(groups);
  for (const kind of ['addresses', 'prefixes'] as const)
    if (counts[kind] > MAX_ENTRIES) throw tooMany('the block lists would have', kind);
  return groups;
}
