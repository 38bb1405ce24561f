/**
 * Applies the changes of `weir block --all-hosts` to this host's lists, in the same order as on all other hosts. A change
 * is "late" if it arrives after its command has ended. A refused change is never tried again by itself: one that would
 * cut an SSH session would otherwise lock the user out as soon as that session ends.
 */
import { randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { createGunzip, gzip } from 'node:zlib';
import { type api, describeError, KeyedLock, UserError } from '../../base/core/index.ts';
import { type ChangeLog, changeTime, type SharedChange } from './change-log.ts';
import { commandText, type ListChange } from './list-change.ts';

/**
 * @limit block lists | additions and deletions with `--all-hosts` that a cluster keeps for one list | The next one is
 * refused (BLOCK_LIST_FULL) until you import or delete the whole list with `--all-hosts`.
 */
const MAX_CHANGES = 10_000;

interface Lists {
  has: (list: string) => boolean;
  /** Makes a change that another host has sent. */
  apply: (change: ListChange, body: AsyncIterableIterator<Buffer>) => Promise<api.BlockChange>;
}

export class SharedChanges {
  readonly log: ChangeLog;
  readonly #lists: Lists;
  readonly #lock = new KeyedLock();

  constructor(log: ChangeLog, lists: Lists) {
    this.log = log;
    this.#lists = lists;
  }

  /** Makes and records the change of a command on this host. `chunks` has the body once `apply` has resolved. */
  originate(
    wanted: ListChange,
    apply: () => Promise<api.BlockChange>,
    chunks: readonly Buffer[],
  ): Promise<{ result: api.BlockChange; change: SharedChange; body: Buffer }> {
    const { list, entries, query } = wanted;
    return this.#lock.run(list, async () => {
      const former = this.log.current(list);
      if (entries !== undefined && former.length >= MAX_CHANGES)
        throw new UserError('BLOCK_LIST_FULL', `list ${list} has ${MAX_CHANGES} changes for all hosts`, {
          hint: 'replace it with weir block import --all-hosts, or use another list',
        });
      const result = await apply();
      // The change must follow all known ones, even if another host's clock is ahead.
      const time = Math.max(Date.now(), ...former.slice(-1).map((each) => changeTime(each) + 1));
      const change = {
        ...wanted,
        id: `${String(time).padStart(14, '0')}-${randomBytes(4).toString('hex')}`,
        ...(query.seconds !== undefined && { expiresAt: Date.now() + query.seconds * 1000 }),
      };
      const body = await promisify(gzip)(Buffer.concat(chunks), { level: 1 });
      this.log.add(change, body);
      await this.#trySave();
      return { result, change, body };
    });
  }

  /** Makes a change of another host, and resolves to its warnings. A refusal rejects, unless the change is late. */
  receive(change: SharedChange, body: Buffer, isLate: boolean): Promise<string[]> {
    const [{ id, list }, { refusals }] = [change, this.log.state];
    return this.#lock.run(list, async () => {
      const known = this.log.current(list);
      if (known.some((each) => each.id === id) && (isLate || !refusals.has(id))) return [];
      if (this.log.isObsolete(change)) {
        if (isLate) return [];
        throw new Error('the change has expired, or a newer one replaces it; compare the clocks');
      }
      const warnings = await this.#apply(change, body, isLate);
      // The newer changes are repeated, because this one may have undone them. None of them is an import.
      for (const newer of known)
        if (newer.id > id && !refusals.has(newer.id)) await this.#apply(newer, Buffer.alloc(0), true);
      this.log.add(change, body);
      await this.#trySave();
      if (!isLate && refusals.has(id)) throw new Error(refusals.get(id));
      return warnings;
    });
  }

  /** Returns a line for `weir status` about each change that this host has refused. */
  warnings(): string[] {
    return this.log.current().flatMap((change) => {
      const reason = this.log.state.refusals.get(change.id);
      if (reason === undefined) return [];
      return `this host has refused \`${commandText(change)}\` (${reason}): repeat or undo that with --all-hosts`;
    });
  }

  async #apply(change: SharedChange, body: Buffer, isLate: boolean): Promise<string[]> {
    const [{ id, expiresAt }, query] = [change, { ...change.query }];
    if (isLate && expiresAt !== undefined)
      query.seconds = Math.max(1, Math.ceil((expiresAt - Date.now()) / 1000));
    try {
      if (isLate && this.#couldRemoveOwnEntries(change))
        throw new Error('it could remove entries that were added only here');
      const { warnings } = await this.#lists.apply({ ...change, query }, unpack(body));
      this.log.state.refusals.delete(id);
      return warnings;
    } catch (error) {
      this.log.state.refusals.set(id, describeError(error));
      return [];
    }
  }

  /** Returns whether a change removes from a list that was never shared, or that a local command has extended since. */
  #couldRemoveOwnEntries(change: SharedChange): boolean {
    const [{ how, list }, { changes, localTimes, refusals }] = [change, this.log.state];
    if (how === 'add' || !this.#lists.has(list)) return false;
    const isShared = changes.some((each) => each.list === list && !refusals.has(each.id));
    return !isShared || (localTimes.get(list) ?? 0) > changeTime(change);
  }

  /** A change applies also on a full disk. The background task saves again, and reports the error. */
  async #trySave(): Promise<void> {
    await Promise.allSettled([this.log.save()]);
  }
}

async function* unpack(body: Buffer): AsyncGenerator<Buffer> {
  yield* createGunzip().end(body);
}
