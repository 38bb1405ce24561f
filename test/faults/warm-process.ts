/** A running warm-main.ts, which tries faults with one file of unit tests. */
import type { ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { WarmAnswer } from './warm-main.ts';

/** Begins the failure of a test that was stopped at its time limit. */
export const NO_END = 'no end within';

export class WarmProcess {
  readonly #child: ChildProcess;
  readonly #answers: AsyncIterator<string, undefined>;
  #hasEnded = false;

  constructor(child: ChildProcess) {
    this.#child = child.once('exit', () => (this.#hasEnded = true));
    child.stdin?.on('error', () => undefined); // it may have ended
    this.#answers = createInterface(child.stdio[3] as Readable)[Symbol.asyncIterator]();
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  async tryFault(outcome: number, limitSeconds: number): Promise<WarmAnswer> {
    let isOverdue = false;
    const timer = setTimeout(() => {
      isOverdue = true;
      this.stop();
    }, limitSeconds * 1000);
    this.#child.stdin?.write(`${outcome}\n`);
    const { value } = await this.#answers.next();
    clearTimeout(timer);
    if (value !== undefined) return JSON.parse(value) as WarmAnswer;
    this.stop();
    return isOverdue ? `${NO_END} ${Math.round(limitSeconds)} s` : null;
  }

  stop(): void {
    this.#hasEnded = true;
    this.#child.kill('SIGKILL');
  }
}
