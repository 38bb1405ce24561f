/**
 * Measures the gaps of the agent itself. The agent notes the time each second, in a file that outlasts the process. So it
 * finds a gap after it was stopped or blocked, and the next agent finds the one after a crash.
 */
import { closeSync, constants, openSync, readFileSync, writeSync } from 'node:fs';

/** A shorter gap, as that of an ordinary restart, is not reported. */
const MIN_GAP_MS = 5000;
/** The time has a fixed width, so that the file is overwritten in place, also on a full disk. */
const DIGITS = 16;

/** Returns the milliseconds of the monotonic clock that all processes of a boot share. */
function sinceBoot(): number {
  return Number(process.hrtime.bigint() / 1_000_000n);
}

export class Heartbeat {
  readonly #path: string;
  readonly #onGap: (ms: number) => void;
  readonly #now: () => number;
  readonly #boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  #last: number | undefined;

  /** Continues after the time in the file, unless that is missing, damaged or of another boot. */
  constructor(path: string, onGap: (ms: number) => void, now = sinceBoot) {
    this.#path = path;
    this.#onGap = onGap;
    this.#now = now;
    const [, boot, time] = /^(\S+) (\d+)\n/.exec(this.#read()) ?? [];
    this.#last = boot === this.#boot ? Number(time) : undefined;
  }

  /** Notes that the agent answers, and calls `onGap` if it has not for long. Throws if the file cannot be written. */
  beat(): void {
    const now = this.#now();
    const gap = now - (this.#last ?? now);
    this.#last = now;
    if (gap >= MIN_GAP_MS) this.#onGap(gap);
    const text = `${this.#boot} ${String(now).padStart(DIGITS, '0')}\n`;
    const file = openSync(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o644);
    try {
      writeSync(file, text);
    } finally {
      closeSync(file);
    }
  }

  #read(): string {
    try {
      return readFileSync(this.#path, 'utf8');
    } catch {
      return '';
    }
  }
}
