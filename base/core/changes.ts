/** Wakes callers that wait until a state has changed. */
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
      const left = deadline - monotonicClock.now();
      if (left <= 0 || signal?.aborted === true) return false;
      await this.#next(left, signal);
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
