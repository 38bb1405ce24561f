import { UserError } from '../../base/core/index.ts';

/**
 * Returns what is wrong with an item of a label, and what would be right.
 * @error POLICY_LABEL_INVALID One of weir's [labels or network options](labels.md) has a mistake in its key or value,
 * or a rule for `weir run`, `weir allow` or `weir firewall set` has one.
 */
export function invalidItem(problem: string, hint: string): UserError {
  return new UserError('POLICY_LABEL_INVALID', problem, { hint });
}
