/** Turns periods of different lengths into the equal steps of a container's chart. */
import type { api } from '../../base/core/index.ts';
import { add, type Amounts, combine, NO_AMOUNTS } from './amounts.ts';
import type { Period } from './host-activity.ts';

const MAX_STEPS = 60;

export class ActivityChart {
  readonly stepSeconds: number;
  /** The amounts of each step, the newest first. */
  readonly #steps: Amounts[];

  /** The steps cover the last `seconds`. */
  constructor(seconds: number) {
    this.stepSeconds = Math.ceil(seconds / MAX_STEPS);
    this.#steps = Array.from({ length: Math.ceil(seconds / this.stepSeconds) }, () => NO_AMOUNTS);
  }

  /** Spreads the amounts of a period evenly over its time, which the steps must cover. */
  add({ startAgo, endAgo, amounts }: Period): void {
    const stepMs = this.stepSeconds * 1000;
    // A period without a length counts as its last millisecond.
    const oldest = Math.max(startAgo, 1);
    const newest = Math.min(endAgo, oldest - 1);
    for (let step = Math.floor(newest / stepMs); step * stepMs < oldest; step++) {
      const overlap = Math.min(oldest, (step + 1) * stepMs) - Math.max(newest, step * stepMs);
      this.#steps[step] = combine(
        this.#steps[step]!,
        amounts,
        (sum, amount) => sum + (amount * overlap) / (oldest - newest),
      );
    }
  }

  /** Returns the points, the oldest first. It rounds the running sums, so that rounding changes no total. */
  points(now: number): api.ActivityPoint[] {
    let sums = NO_AMOUNTS;
    return this.#steps.toReversed().map((amounts, step, { length }) => {
      const before = sums;
      sums = add(before, amounts);
      const { sent, received, ...counts } = combine(sums, before, (a, b) => Math.round(a) - Math.round(b));
      return {
        start: new Date(now - (length - step) * this.stepSeconds * 1000).toISOString(),
        sentBytes: sent,
        receivedBytes: received,
        ...counts,
      };
    });
  }
}
