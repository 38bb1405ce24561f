/** Lets periodic timers fire together. An idle process spends more CPU time on waking up than on its checks. */
import { monotonicClock } from './clock.ts';

/** The ticks that timers share, the longest first. */
const PERIODS_MS = [1_000, 500, 400, 200, 100];
/** A timer can fire a little early, and must not fall into the period before. */
const MARGIN_MS = 2;

/** Node's timers count the same whole milliseconds, and those that end in the same one need one wake-up. */
const START = monotonicClock.now();

/**
 * Shortens a multiple of a period so that it ends with all others: by less than the period, and at most by half. Returns
 * other delays unchanged.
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

/** Gives delays that end together one timer. A timer costs more than most checks that find nothing to do. */
export class SharedTimers {
  /** By their end, as time since `START`. */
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
