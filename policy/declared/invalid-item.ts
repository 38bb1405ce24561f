import { UserError } from '../../base/core/index.ts';

/**
 * Returns what is wrong with an entry of a label, and what would be right.
 *
 * @error POLICY_LABEL_INVALID One of weir's [labels or network options](labels.md), such as `weir.egress`, has a
 * mistake in its key or value. The rules that you give to `weir run`, `weir allow` and `weir firewall set` have the
 * same syntax, and get this code too. The message says what is wrong, and usually what to write instead.
 */
export function invalidItem(problem: string, hint: string): UserError {
  return new UserError('POLICY_LABEL_INVALID', problem, { hint });
}
