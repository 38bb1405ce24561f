/**
 * Stores the changes of `weir block --all-hosts` that still have an effect, so that this host can send them to one that
 * has missed them. They are in one JSON file, and the body of each import is in a file beside it. A damaged log counts
 * as empty, because the other hosts then send their changes again.
 */
import { existsSync, readFileSync } from 'node:fs';
import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { KeyedLock } from '../../base/core/index.ts';
import type { ListChange } from './list-change.ts';
import { saveInFolder } from './list-files.ts';

const FILE = 'changes.json';

export interface SharedChange extends ListChange {
  /** It begins with the time of the command, so all hosts sort the changes in the same order. */
  id: string;
  /** The end of `--for`, in milliseconds since the epoch. */
  expiresAt?: number;
}

interface State {
  /** Sorted by ID. The array is replaced when a change is added. */
  changes: readonly SharedChange[];
  /** The reasons why this host has refused changes, by ID. */
  refusals: Map<string, string>;
  /** The time of the last change without `--all-hosts`, by list. */
  localTimes: Map<string, number>;
  /** The other hosts that are known to have all of `changes`. */
  upToDate: Set<string>;
}

export function changeTime({ id }: SharedChange): number {
  return Number.parseInt(id, 10);
}

/** Returns whether a list is the same after `later`, with or without `earlier`. */
function supersedes(later: SharedChange, earlier: SharedChange): boolean {
  if (later.list !== earlier.list || later.id <= earlier.id) return false;
  if (later.entries === undefined) return true;
  if (!earlier.entries?.every((entry) => later.entries?.includes(entry))) return false;
  if (later.how === 'delete') return true;
  return earlier.how === 'add' && (later.expiresAt ?? Infinity) >= (earlier.expiresAt ?? Infinity);
}

/** An expired import still counts, because it has removed the former entries. */
function isExpired({ how, expiresAt = Infinity }: SharedChange): boolean {
  return how === 'add' && expiresAt <= Date.now();
}

function readState(path: string): State {
  try {
    const { changes, refusals, localTimes, upToDate } = JSON.parse(readFileSync(path, 'utf8'));
    return {
      changes: (changes as SharedChange[]).filter((change) => changeTime(change) > 0),
      refusals: new Map(refusals),
      localTimes: new Map(localTimes),
      upToDate: new Set(upToDate),
    };
  } catch {
    return { changes: [], refusals: new Map(), localTimes: new Map(), upToDate: new Set() };
  }
}

function stateText({ changes, refusals, localTimes, upToDate }: State): string {
  return JSON.stringify({
    changes,
    refusals: [...refusals],
    localTimes: [...localTimes],
    upToDate: [...upToDate],
  });
}

const bodyFile = ({ id }: SharedChange): string => `${encodeURIComponent(id)}.gz`;

export class ChangeLog {
  readonly state: State;
  readonly #folder: string;
  readonly #unsavedBodies = new WeakMap<SharedChange, Buffer>();
  readonly #lock = new KeyedLock();
  #saved: string;

  constructor(folder: string) {
    this.#folder = folder;
    this.state = readState(join(folder, FILE));
    this.#saved = stateText(this.state);
  }

  /** Returns the changes that have not expired, of one list or of all. */
  current(list?: string): SharedChange[] {
    return this.state.changes.filter((each) => !isExpired(each) && each.list === (list ?? each.list));
  }

  isObsolete(change: SharedChange): boolean {
    return isExpired(change) || this.state.changes.some((each) => supersedes(each, change));
  }

  /** Adds a change with its compressed body, and removes those that it supersedes. */
  add(change: SharedChange, body: Buffer): void {
    const { state } = this;
    const kept = this.current().filter((each) => each.id !== change.id && !supersedes(change, each));
    state.changes = [...kept, change].toSorted((a, b) => (a.id < b.id ? -1 : 1));
    for (const id of state.refusals.keys())
      if (!state.changes.some((each) => each.id === id)) state.refusals.delete(id);
    state.upToDate.clear();
    if (change.how === 'import') this.#unsavedBodies.set(change, body);
  }

  async readBody(change: SharedChange): Promise<Buffer> {
    if (change.how !== 'import') return Buffer.alloc(0);
    return this.#unsavedBodies.get(change) ?? readFile(join(this.#folder, bodyFile(change)));
  }

  /** Writes what has changed, and removes the bodies of superseded imports. */
  save(): Promise<void> {
    return this.#lock.run(FILE, async () => {
      const [{ changes }, text, path] = [this.state, stateText(this.state), join(this.#folder, FILE)];
      if (text === this.#saved && (changes.length === 0 || existsSync(path))) return;
      for (const change of changes) {
        const body = this.#unsavedBodies.get(change);
        if (body !== undefined) await saveInFolder(join(this.#folder, bodyFile(change)), [body]);
        this.#unsavedBodies.delete(change);
      }
      await saveInFolder(path, [Buffer.from(text)]);
      this.#saved = text;
      const needed = new Set([FILE, ...changes.map(bodyFile)]);
      for (const file of await readdir(this.#folder))
        if (!needed.has(file)) await rm(join(this.#folder, file));
    });
  }
}
