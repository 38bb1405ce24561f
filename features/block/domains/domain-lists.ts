/**
 * Holds the domains of this host's block lists, in memory and in files, and decides whether a name is blocked. A file
 * `LIST.domains` has a line of JSON with a checksum, and then the records of a `DomainSet`. Older releases ignore it.
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  type api,
  changedFileLine,
  type Comparison,
  describeError,
  fileVersion,
  KeyedLock,
  Listeners,
} from '../../../base/core/index.ts';
import {
  type DomainMatch,
  DomainSet,
  EXEMPT,
  findBlocker,
  findException,
  findMatches,
  NEVER,
} from '../../names/index.ts';
import { digestInTurns } from '../in-turns.ts';
import { saveInFolder } from '../list-files.ts';
import { unsavedWarning } from '../stored-lists.ts';
import { domainText } from './entry.ts';

const SUFFIX = '.domains';
/** Expiry is checked at least this often, because the clock can be set. */
const MAX_PAUSE_MS = 3_600_000;

function toEntry(match: DomainMatch): api.BlockEntry {
  const expiry = match.until !== NEVER && { expiresAt: new Date(match.until * 1000).toISOString() };
  return { list: match.list, entry: domainText(match), ...expiry };
}

async function fileHeader(records: Buffer): Promise<Buffer> {
  const sha256 = await digestInTurns(createHash('sha256'), { words: records });
  return Buffer.from(`${JSON.stringify({ version: 1, sha256 })}\n`);
}

async function readSet(path: string): Promise<DomainSet> {
  const file = await readFile(path);
  const start = file.indexOf('\n') + 1;
  const records = file.subarray(start);
  if (file.subarray(0, start).equals(await fileHeader(records))) return DomainSet.of(records);
  throw new Error('it is damaged, or of another version of weir');
}

export class DomainLists {
  /** Called when `sets` has changed. The change waits for the listeners. */
  readonly onChange = new Listeners<[], Promise<void>>();
  /** The reasons why files cannot be read, by list. */
  readonly unreadable = new Map<string, string>();
  /** The warnings about failed writes, by list. */
  readonly unsaved = new Map<string, string>();
  readonly #sets = new Map<string, DomainSet>();
  /** The version of each file when it was last read or written, by list. */
  readonly #versions = new Map<string, string | undefined>();
  readonly #lock = new KeyedLock();
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  static async open(folder: string): Promise<DomainLists> {
    const lists = new DomainLists(folder);
    const files = existsSync(folder) ? await readdir(folder) : [];
    for (const file of files.filter((each) => each.endsWith(SUFFIX))) {
      const [list, path] = [file.slice(0, -SUFFIX.length), join(folder, file)];
      try {
        lists.#sets.set(list, await readSet(path));
        lists.#versions.set(list, fileVersion(path));
      } catch (error) {
        lists.unreadable.set(list, `cannot read ${path}: ${describeError(error)}`);
      }
    }
    return lists;
  }

  /** The domains of all lists, including the exemptions. */
  get sets(): ReadonlyMap<string, DomainSet> {
    return this.#sets;
  }

  /** Returns the lists that have domains, without the exemptions. */
  lists(): Map<string, DomainSet> {
    return new Map([...this.#sets].filter(([list]) => list !== EXEMPT));
  }

  get(list: string): DomainSet {
    return this.#sets.get(list) ?? DomainSet.NONE;
  }

  entries(list: string): api.BlockEntry[] {
    return Array.from(this.get(list), (entry) => toEntry({ ...entry, list }));
  }

  /** Returns the most specific entry that blocks a name, which is in lower case and has no final dot. */
  blocker(name: string): api.BlockEntry | undefined {
    const found = findBlocker(this.#sets, name);
    return found && toEntry(found);
  }

  check(name: string): api.BlockCheck {
    const matches = findMatches(this.#sets, name);
    const listed = matches.filter(({ list }) => list !== EXEMPT);
    const result = { address: name, blocked: this.blocker(name) !== undefined, entries: listed.map(toEntry) };
    const lifting = listed[0] && findException(listed[0], matches);
    if (result.blocked || lifting === undefined) return result;
    const { list, entry } = toEntry(lifting);
    return {
      ...result,
      exemption: list === EXEMPT ? `${entry} is exempt` : `list ${list} has the exception ${entry}`,
    };
  }

  /** Replaces the domains of a list, unless `edit` throws. The change takes effect even if it cannot be saved. */
  update(
    list: string,
    edit: (former: DomainSet) => Promise<DomainSet>,
  ): Promise<{ added: number; removed: number }> {
    return this.#lock.run(list, async () => {
      const former = this.get(list);
      const next = await edit(former);
      const removed = next.size === 0 ? former.size : await former.countWithout(next);
      if (next.size > 0) this.#sets.set(list, next);
      else this.#sets.delete(list);
      if (this.unreadable.delete(list) || former.size + next.size > 0) {
        await Promise.all([...this.onChange.emit(), this.#save(list)]);
      }
      return { added: next.size + removed - former.size, removed };
    });
  }

  /** Removes the entries that have expired. Resolves to the milliseconds until the next one does, if any will. */
  async removeExpired(): Promise<number | undefined> {
    const now = Date.now() / 1000;
    for (const [list, { firstExpiry }] of this.lists())
      if (firstExpiry <= now) await this.update(list, (set) => set.changed(({ until }) => until > now));
    const next = Math.min(NEVER, ...Array.from(this.#sets.values(), ({ firstExpiry }) => firstExpiry));
    return next === NEVER ? undefined : Math.min(MAX_PAUSE_MS, Math.max(1, Math.ceil(next - now)) * 1000);
  }

  comparison(): Comparison {
    return {
      name: 'the files of blocked domains',
      differences: () =>
        this.#outdated().map((list) => this.unsaved.get(list) ?? changedFileLine(this.#path(list))),
      repair: () => this.saveAgain(),
    };
  }

  /** Writes the files that could not be written, or that another program has changed. Never rejects. */
  async saveAgain(): Promise<void> {
    for (const list of this.#outdated()) await this.#lock.run(list, () => this.#save(list));
  }

  #outdated(): string[] {
    const changed = [...this.#versions].filter(
      ([list, version]) => fileVersion(this.#path(list)) !== version,
    );
    return [...this.unsaved.keys(), ...changed.map(([list]) => list)];
  }

  async #save(list: string): Promise<void> {
    const [{ bytes, size }, path] = [this.get(list), this.#path(list)];
    this.#versions.delete(list);
    try {
      await saveInFolder(path, size > 0 ? [await fileHeader(bytes), bytes] : undefined);
      if (size > 0) this.#versions.set(list, fileVersion(path));
      this.unsaved.delete(list);
    } catch (error) {
      this.unsaved.set(list, unsavedWarning(list, describeError(error)));
    }
  }

  #path(list: string): string {
    return join(this.#folder, list + SUFFIX);
  }
}
