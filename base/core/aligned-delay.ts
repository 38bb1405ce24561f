/**
 * Lets periodic timers fire together. An idle process spends more CPU time on waking up than on its checks. So the
 * delays of the agent's background tasks are shortened a little, to end at common moments such as each full second.
 */
import { monotonicClock } from './clock.ts';

/** The periods to which timers are aligned, the longest first. */
const PERIODS_MS = [1_000, 500, 400, 200, 100];
/** The tolerance for a timer that fires slightly early, and would otherwise be counted in the previous period. */
const MARGIN_MS = 2;

/**
 * The origin of all periods. Node's timers also count whole milliseconds, and those that end in the same one share a
 * wake-up.
 */
const START = monotonicClock.now();

/**
 * Shortens a delay that is a multiple of a period, so that it ends at a period boundary together with other timers. It
 * removes less than one period, and at most half of the delay. Returns other delays unchanged. For example, a delay of
 * 1,000 ms that starts 300 ms into a second becomes about 700 ms.
 */
export function alignedDelay(delayMs: number, now = monotonicClock.now() - START): number {
  const period = PERIODS_MS.find((each) => delayMs % each === 0);
  if (period === undefined) return delayMs;
  return Math.max(delayMs / 2, delayMs - Math.max(0, (now % period) - MARGIN_MS));
}

interface Tick {
  timer: NodeJS.Timeout;
  callbacks: Set<() => void>;
}

/** Uses one timer for all delays that end together. A timer costs more than most checks that find nothing to do. */
export class SharedTimers {
  /** The pending timers by their end time, in milliseconds since `START`. */
  readonly #ticks = new Map<number, Tick>();

  /** Calls `callback` after `alignedDelay(delayMs)`, unless the returned function is called before. It must not throw. */
  after(delayMs: number, callback: () => void): () => void {
    const now = monotonicClock.now() - START;
    const end = now + alignedDelay(delayMs, now);
    const tick = this.#ticks.get(end) ?? this.#start(end, end - now);
    tick.callbacks.add(callback);
    return () => {
      if (!tick.callbacks.delete(callback) || tick.callbacks.size > 0 || this.#ticks.get(end) !== tick)
        return;
      clearTimeout(tick.timer);
      this.#ticks.delete(end);
    };
  }

  #start(end: number, delayMs: number): Tick {
    const callbacks = new Set<() => void>();
    const timer = setTimeout(() => {
      this.#ticks.delete(end);
      for (const callback of callbacks) callback();
    }, delayMs);
    const tick = { timer, callbacks };
    this.#ticks.set(end, tick);
    return tick;
  }
}
