/**
 * Some steps of configuring the host can fail, such as writing a sysctl that is read-only, while most traffic still
 * works. Such a failure should not stop the agent, but the operator must learn of it. This class runs these steps, logs
 * each failure once, and lists it for `weir status` until the step succeeds.
 */
import { describeError } from '../../../base/core/index.ts';
import type { Log } from '../../../base/core/index.ts';

export class HostProblems {
  readonly #log: Log;
  readonly #reasons = new Map<string, string>();
  readonly #watched = new Map<string, () => string | undefined>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Runs a task that may fail; `what` is an infinitive, as in "cannot <what>". */
  attempt(what: string, task: () => void): void {
    try {
      task();
      this.#reasons.delete(what);
    } catch (error) {
      const reason = describeError(error);
      if (this.#reasons.get(what) !== reason) this.#log.warn(`cannot ${what}`, { reason });
      this.#reasons.set(what, reason);
    }
  }

  /** Adds a task that another part runs itself. `reason` returns why it has failed, or undefined if it has not. */
  watch(what: string, reason: () => string | undefined): void {
    this.#watched.set(what, reason);
  }

  /** Returns one line for each task whose last attempt failed. */
  list(): string[] {
    const watched = Array.from(this.#watched, ([what, reason]) => [what, reason()] as const);
    return [...this.#reasons, ...watched].flatMap(([what, reason]) =>
      reason === undefined ? [] : `cannot ${what}: ${reason}`,
    );
  }
}
