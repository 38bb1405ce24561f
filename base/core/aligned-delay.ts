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
