/** Gives numbers to filters. A filter with its number is a set. */
import { UserError } from '../../../base/core/index.ts';

const LAST_SET = 65_535;

/** Hands out numbers in turn, because an idle connection may still have a number that is no longer in use. */
export class SetNumbers {
  #last = 0;

  /** Continues after the highest of these numbers. */
  skip(used: Iterable<number>): void {
    for (const set of used) this.#last = Math.max(this.#last, set);
  }

  /** Throws UserError POLICY_TOO_LARGE if all numbers are taken. */
  next(isTaken: (set: number) => boolean): number {
    for (let tries = 0; tries < LAST_SET; tries++) {
      this.#last = (this.#last % LAST_SET) + 1;
      if (!isTaken(this.#last)) return this.#last;
    }
    throw new UserError(
      'POLICY_TOO_LARGE',
      `the policy has more than ${LAST_SET} sets of rules on requests`,
      {
        hint: 'use the same rules for more peers and ports',
      },
    );
  }
}
