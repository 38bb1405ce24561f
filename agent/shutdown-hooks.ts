/**
 * Closes the parts of the agent when it stops, so that a part that hangs or fails cannot keep the others open or the
 * process alive. Each part adds a function, its hook. The hooks run in reverse order, within one common time limit.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { describeError, monotonicClock } from '../base/core/index.ts';
import type { Log } from '../base/core/index.ts';

interface Hook {
  what: string;
  run: () => void | Promise<void>;
}

export class ShutdownHooks {
  readonly #log: Log;
  readonly #hooks: Hook[] = [];
  #running: Promise<void> | undefined;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Adds a hook. `what` names it in the log. */
  add(what: string, run: Hook['run']): void {
    this.#hooks.push({ what, run });
  }

  /** Runs all hooks. Resolves when they have finished, or after `ms` at the latest. Idempotent. */
  run(ms: number): Promise<void> {
    return (this.#running ??= this.#runAll(monotonicClock.now() + ms));
  }

  async #runAll(deadline: number): Promise<void> {
    for (let hook = this.#hooks.pop(); hook !== undefined; hook = this.#hooks.pop())
      await this.#runOne(hook, deadline);
  }

  /** Waits for at most half of the remaining time, so that time is left for the other hooks. */
  async #runOne({ what, run }: Hook, deadline: number): Promise<void> {
    const limit = new AbortController();
    const isLate = sleep(Math.max(0, deadline - monotonicClock.now()) / 2, true, {
      signal: limit.signal,
    }).catch(() => false);
    try {
      if ((await Promise.race([run(), isLate])) === true) this.#log.warn('not stopped in time', { what });
    } catch (error) {
      this.#log.error('cannot stop', { what, reason: describeError(error) });
    } finally {
      limit.abort();
    }
  }
}
