/**
 * Returns the delay before attempt number `retry` (1, 2, …) to repeat what has failed. It starts at `firstMs`, and
 * doubles each time up to `maxMs`. A task of the supervisor gets this by itself. Call it where one task has many things
 * that fail separately, or where there is no supervisor.
 */
export function backoffMs(retry: number, firstMs: number, maxMs: number): number {
  return Math.min(firstMs * 2 ** (retry - 1), maxMs);
}
