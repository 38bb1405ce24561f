/**
 * Finds out when the agent has read everything that HAProxy has logged so far, so that the report of a job lacks no denial.
 * The agent reads the log in batches, and pauses longer when the proxy is busy, so no fixed wait would do. HAProxy does not
 * number its lines. So this file asks for the newest line on another connection, and waits until the reader has had it too.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { newestLine } from './control.ts';
import { RING } from './records.ts';

const CHECK_MS = 5;

export class LogProgress {
  #last = '';
  /** For each call of `catchUp`, the lines that were read since it has begun, and the one before. */
  readonly #waiting = new Set<Set<string>>();

  /** Notes lines that were reported. `isCurrent` is false for those of a process that has been replaced. */
  add(lines: readonly string[], isCurrent: boolean): void {
    if (isCurrent) this.#last = lines.at(-1) ?? this.#last;
    for (const read of this.#waiting) for (const line of lines) read.add(line);
  }

  /** Resolves when all lines that are in the log now have been reported. Rejects when the signal aborts. */
  async catchUp(socket: string, signal: AbortSignal): Promise<void> {
    const read = new Set([this.#last]);
    this.#waiting.add(read);
    try {
      const newest = await newestLine(socket, RING, signal);
      if (newest === '') return;
      while (!read.has(newest)) await sleep(CHECK_MS, undefined, { signal });
    } finally {
      this.#waiting.delete(read);
    }
  }
}
