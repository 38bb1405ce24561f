/**
 * Keeps the agent from starting with a store that has gone back in time. An emptied journal or files from a backup are
 * a valid store, so the agent would replace the rules in the kernel with older ones, or with none.
 *
 * After each write, the store's revision goes into two "marks". The one in the state folder outlasts a reboot, and the
 * one in the run folder outlasts a replacement of the whole state folder. A mark is written after the journal and is not
 * synced. So it can be behind the store, but never ahead of it.
 *
 * For example, the journal with the revisions 41 to 90 is emptied. The store opens at revision 40, the marks have 90,
 * and the agent ends before it has changed anything in the kernel.
 */
import { closeSync, constants, existsSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { describeError, HostError, replaceFile, STORE_REFUSAL_FILE } from '../core/index.ts';
import type { HostConfig } from './settings.ts';

export const MARK_FILE = 'store.json.revision';
const ACCEPT_FILE = 'store.json.accept';
/** All marks have the same length, so that one replaces the other in place, also on a full disk. */
const DIGITS = 16;

export class StoreAge {
  /** Whether the operator has allowed this start although the store is older than it was. */
  readonly isAccepted: boolean;
  readonly #marks: string[];
  readonly #acceptFile: string;
  readonly #runDir: string;

  constructor({ stateDir, runDir }: Pick<HostConfig, 'stateDir' | 'runDir'>) {
    this.#marks = [stateDir, runDir].map((folder) => join(folder, MARK_FILE));
    this.#acceptFile = join(stateDir, ACCEPT_FILE);
    this.#runDir = runDir;
    this.isAccepted = existsSync(this.#acceptFile);
  }

  /** Throws HostError STORE_OUTDATED if a mark has a later revision than the store. */
  check(revision: number): void {
    for (const file of this.#marks) {
      const marked = readMark(file);
      if (marked > revision) this.requireAccepted(`it has revision ${revision}, but ${file} has ${marked}`);
    }
  }

  /**
   * Handles a sign that the store has gone back in time. Throws HostError STORE_OUTDATED unless it is accepted.
   * @error STORE_OUTDATED The store in the state folder is older than it has been on this host: its journal was cut, or
   * its files were deleted or come from a backup. The agent does not start, and the rules in the kernel stay in force.
   * Put the current `store.json` and `store.json.journal` back, or [accept the older
   * store](repairs.md#a-store-that-went-back-in-time).
   */
  requireAccepted(sign: string): void {
    if (this.isAccepted) return;
    const error = new HostError('STORE_OUTDATED', `the store has gone back in time: ${sign}`, {
      hint: `the rules in the kernel stay; put the current store.json and its journal back, or accept this store with \`sudo touch ${this.#acceptFile}\`; then start the agent`,
    });
    noteRefusal(this.#runDir, error);
    throw error;
  }

  /** Writes the marks. Never throws, because a mark that is behind does no harm. */
  mark(revision: number): void {
    for (const file of this.#marks) {
      try {
        const fd = openSync(file, constants.O_WRONLY | constants.O_CREAT, 0o600);
        try {
          writeSync(fd, `${String(revision).padStart(DIGITS, '0')}\n`);
        } finally {
          closeSync(fd);
        }
      } catch {
        continue;
      }
    }
  }

  /** Call it when the restored state is in force. An acceptance holds for one start. */
  settle(): void {
    for (const file of [this.#acceptFile, join(this.#runDir, STORE_REFUSAL_FILE)])
      rmSync(file, { force: true });
  }
}

/** Saves why the agent cannot start, for the commands that find no agent. Never throws. */
export function noteRefusal(runDir: string, error: unknown): void {
  try {
    replaceFile(join(runDir, STORE_REFUSAL_FILE), describeError(error), 0o644);
  } catch {
    // The agent also prints the reason.
  }
}

/** Returns 0 for a mark that is missing, or that a power failure has damaged. */
function readMark(file: string): number {
  try {
    return Number(readFileSync(file, 'latin1')) || 0;
  } catch {
    return 0;
  }
}
