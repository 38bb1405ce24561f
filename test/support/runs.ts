import { isLong } from './long.ts';
import { SEED } from './random.ts';

/** Returns the parameters of fast-check for a property with `full` cases. The default run tries a tenth of them. */
export function runs(full: number): { numRuns: number; seed: number } {
  return { numRuns: isLong ? full : Math.ceil(full / 10), seed: SEED };
}
