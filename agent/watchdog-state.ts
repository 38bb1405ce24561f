/** What the two threads of the watchdog (watchdog.ts) share, and the decision whether an event loop is busy or hangs. */
import { writeSync } from 'node:fs';

export const KEEP_ALIVE = 'WATCHDOG=1';
export const KEEP_ALIVE_MS = 1000;
/** After this many checks without a turn of the event loop, its work counts as an endless loop. */
const MAX_BUSY_CHECKS = 120;

export interface ThreadData {
  /** The descriptor of the connection to the service manager. */
  socket: number;
  /** One shared number, which the event loop increases each second. */
  turns: Int32Array;
}

/** Sends a message to the service manager, unless its queue is full. The next one follows within a second. */
export function sendToManager(socket: number, text: string): void {
  try {
    writeSync(socket, text);
  } catch {
    // If the messages keep failing, the service manager starts a new agent, which connects again.
  }
}

export class BusyLoop {
  #turns = 0;
  #checks = 0;
  #cpuTicks = 0;

  /**
   * Returns whether the event loop has not turned since the last call because it works: its thread has used the CPU, or
   * waits for the CPU or a disk. `readStat` returns that thread's `stat` of proc(5).
   */
  isBusy(turns: number, readStat: () => string): boolean {
    this.#checks = turns === this.#turns ? this.#checks + 1 : 0;
    this.#turns = turns;
    if (this.#checks === 0 || this.#checks > MAX_BUSY_CHECKS) return false;
    const stat = readStat();
    // The fields after the name, which may contain spaces, start with the state. The 12th and 13th are the CPU times.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const before = this.#cpuTicks;
    this.#cpuTicks = Number(fields[11]) + Number(fields[12]);
    return this.#cpuTicks !== before || fields[0] === 'R' || fields[0] === 'D';
  }
}
