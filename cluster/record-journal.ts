/**
 * Lets a restarted agent know every record of another host that its predecessor had put into the datapath. Without
 * such a record, it would disconnect a container, or give its address the identity of a former one.
 *
 * The local store has a copy of the records, but gets a change only after about a second, because the start of a
 * container must not wait for the disks of all hosts. Until then the change is in a journal: a file in the run folder
 * that is written before the change takes effect. It needs no sync, because a power cut also empties the datapath.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { replaceFile } from '../base/core/index.ts';

/** The folder of the journals, in the run folder. */
export const JOURNAL_FOLDER = 'cluster-records';
/** The number of characters by which a journal may exceed twice its needed size, until it is written again. */
const SLACK = 1 << 20;

/** The key of a record and its value. The value of a deleted record is undefined. */
export type RecordChange = readonly [key: string, value: unknown];

export class RecordJournal {
  /** Whether the journals of an earlier process exist. They are lost with the run folder. */
  readonly wasKept: boolean;
  readonly #path: string;
  readonly #uncopied: () => RecordChange[];
  /** The number of characters in the file, now and after the last `compact`. */
  #size = 0;
  #compactSize = 0;

  /** `uncopied` returns the present records in which the local copy is out of date. */
  constructor(path: string, uncopied: () => RecordChange[]) {
    this.wasKept = existsSync(dirname(path));
    this.#path = path;
    this.#uncopied = uncopied;
  }

  /** Returns the changes that an earlier process has left, the oldest first, without incompletely written ones. */
  read(): RecordChange[] {
    let text = '';
    try {
      text = readFileSync(this.#path, 'utf8');
    } catch {
      return []; // The copy has all changes.
    }
    this.#size = text.length;
    return text.split('\n').flatMap(parseLine);
  }

  /** Adds changes that `uncopied` already returns. It never throws, because they must take effect in any case. */
  append(changes: readonly RecordChange[]): void {
    if (changes.length === 0) return;
    const text = formatLines(changes);
    this.#size += text.length;
    try {
      mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 });
      appendFileSync(this.#path, text, { mode: 0o600 });
      if (this.#size > 2 * this.#compactSize + SLACK) this.compact();
    } catch {
      // The changes still reach the local copy. Only a restart before that loses them.
    }
  }

  /** Keeps only what `uncopied` returns. Call it after a write of the copy. Throws the error of a system call. */
  compact(): void {
    if (this.#size === 0) return;
    const text = formatLines(this.#uncopied());
    // After a failure, `append` does not try again for each change.
    this.#compactSize = this.#size;
    if (text === '') this.remove();
    else replaceFile(this.#path, text, 0o600);
    this.#size = this.#compactSize = text.length;
  }

  remove(): void {
    rmSync(this.#path, { force: true });
  }
}

/** Each line begins with its line break, so that it is not joined to an incomplete one. */
function formatLines(changes: readonly RecordChange[]): string {
  return changes.map(([key, value]) => `\n${JSON.stringify({ key, value })}`).join('');
}

function parseLine(line: string): RecordChange[] {
  try {
    const { key, value } = JSON.parse(line) as { key: string; value?: unknown };
    return [[key, value]];
  } catch {
    return [];
  }
}
