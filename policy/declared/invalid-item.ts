import { UserError } from '../../base/core/index.ts';

/** Returns what is wrong with an item of a label, and what would be right. */
export function invalidItem(problem: string, hint: string): UserError {
  return new UserError('POLICY_LABEL_INVALID', problem, { hint });
}
