/**
 * A condition variable for async code: callers wait, with a timeout, until some state meets their condition, such as
 * "etcd answers again". The code that changes the state calls `notify`, so that no caller has to poll.
 */
import { monotonicClock } from './clock.ts';

export class Changes {
  readonly #waiting = new Set<() => void>();

  /** Lets all callers of `until` check their condition again. */
  notify(): void {
    for (const wake of [...this.#waiting]) wake();
  }

  /** Resolves to true when the condition holds, and to false on timeout or when `signal` aborts. */
  async until(isReached: () => boolean, timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    const deadline = monotonicClock.now() + timeoutMs;
    while (!isReached()) {
      const remainingMs = deadline - monotonicClock.now();
      if (remainingMs <= 0 || signal?.aborted === true) return false;
      await this.#next(remainingMs, signal);
    }
    return true;
  }

  #next(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', wake);
        this.#waiting.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, ms);
      signal?.addEventListener('abort', wake);
      this.#waiting.add(wake);
    });
  }
}
