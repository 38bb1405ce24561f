/** The policy as it is stored, on this host and in the shared store. */
import { parsePolicy, type Rule } from '../../policy/index.ts';

export const POLICY_KEY = 'policy/rules';

export interface PolicyState {
  revision: number;
  rules: Rule[];
  /** The revision that is restored unless this one is confirmed. It is part of the entry, so one write decides. */
  rollbackTo?: number;
}

/**
 * Returns the policy in a value of the shared store; undefined if it is not readable. Throws UserError POLICY_INVALID for
 * rules that this version does not know: they may restrict more than it would enforce.
 */
export function readState(value: unknown): PolicyState | undefined {
  const { revision, rules, rollbackTo } = (value ?? {}) as Partial<PolicyState>;
  if (typeof revision !== 'number' || !Array.isArray(rules)) return undefined;
  return {
    revision,
    rules: parsePolicy(JSON.stringify(rules), 'the policy of the cluster'),
    ...(typeof rollbackTo === 'number' && { rollbackTo }),
  };
}
