/**
 * Finds out when the agent has read everything that HAProxy has logged so far, so that the report of a job lacks no denial.
 * The agent reads the log in batches, and pauses longer when the proxy is busy, so no fixed wait would do. HAProxy does not
 * number its lines. So this file gets the whole log on another connection, and waits until the reader has had its last line.
 */
import { setTimeout as sleep } from 'node:timers/promises';

const CHECK_MS = 5;

export class LogProgress {
  #last = '';
  /** For each call of `catchUp`, the lines that were read since it has begun, and the one before. */
  readonly #waiting = new Set<Set<string>>();

  /** Notes lines that were reported. `isCurrent` is false if they come from a process that has been replaced since. */
  add(lines: readonly string[], isCurrent: boolean): void {
    if (isCurrent) this.#last = lines.at(-1) ?? this.#last;
    for (const read of this.#waiting) for (const line of lines) read.add(line);
  }

  /** Resolves when all lines of the text that `readLog` returns have been reported. Rejects when the signal aborts. */
  async catchUp(readLog: () => Promise<string>, signal: AbortSignal): Promise<void> {
    const read = new Set([this.#last]);
    this.#waiting.add(read);
    try {
      const newest = (await readLog()).split('\n').findLast((line) => line !== '');
      if (newest === undefined) return;
      while (!read.has(newest)) await sleep(CHECK_MS, undefined, { signal });
    } finally {
      this.#waiting.delete(read);
    }
  }
}
