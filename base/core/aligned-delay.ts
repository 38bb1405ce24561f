/** Lets periodic timers fire together. An idle process spends more CPU time on waking up than on its checks. */

const PERIOD_MS = 100;
/** A timer can fire a little early, and must not fall into the period before. */
const MARGIN_MS = 2;

/** Shortens a multiple of 100 ms by less than 100 ms, so that it ends with all others. Returns other delays unchanged. */
export function alignedDelay(delayMs: number, now = performance.now()): number {
  if (delayMs === 0 || delayMs % PERIOD_MS !== 0) return delayMs;
  return delayMs - Math.max(0, Math.floor(now % PERIOD_MS) - MARGIN_MS);
}
