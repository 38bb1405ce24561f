/** Lets tests wait for a condition instead of a fixed time. The limit is long, because it only ends a failing test. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

const LIMIT_MS = 60_000;

/**
 * Repeats `check` until it no longer throws, and returns its result. Rejects with its last error after a minute. Pauses
 * longer than `check` takes, because it may start processes.
 */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const deadline = performance.now() + LIMIT_MS;
  for (;;) {
    const started = performance.now();
    try {
      return await check();
    } catch (error) {
      if (started > deadline) throw error;
    }
    await sleep(Math.min(500, Math.max(10, 2 * (performance.now() - started))));
  }
}

/** Waits until `isTrue`. Rejects with `what` after a minute. */
export function until(what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> {
  return eventually(async () => assert.ok(await isTrue(), `timeout: ${what}`));
}
