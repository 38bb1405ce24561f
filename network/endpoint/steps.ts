/**
 * Error handling for the calls with which a runtime such as Docker connects a container to a network. Such a call has
 * several steps, and must not leave half of them done. So a failed step is either rolled back, or, if the call can
 * continue without it, logged and noted on the affected endpoints for `weir status`.
 */
import { describeError, type Log } from '../../base/core/index.ts';
import type { Endpoint } from './endpoint.ts';

export class Steps {
  readonly #log: Log;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Runs `task`. If it fails, runs `undo` and then rejects with the error of `task`. */
  async withRollback(task: () => Promise<void>, undo: () => Promise<void>): Promise<void> {
    try {
      await task();
    } catch (error) {
      await this.attempt('roll back a failed call', undo);
      throw error;
    }
  }

  /**
   * Runs `task` and logs a failure as "cannot <what>". That text also becomes the `problem` of the `affected` endpoints.
   * Never rejects.
   */
  async attempt(what: string, task: () => Promise<void>, affected: readonly Endpoint[] = []): Promise<void> {
    try {
      await task();
    } catch (error) {
      const reason = describeError(error);
      this.#log.error(`cannot ${what}`, { reason });
      for (const endpoint of affected) endpoint.problem = `cannot ${what}: ${reason}`;
    }
  }
}

/**
 * Waits until all tasks have finished, then rejects with the first failure. No task continues after Docker has got its
 * response.
 */
export async function allFinished(tasks: Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(tasks)) if (result.status === 'rejected') throw result.reason;
}
