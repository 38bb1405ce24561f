/**
 * The format in which the rules of `weir policy import` are stored with their revision, both on this host and in the
 * shared store. Another host, perhaps with a newer version of weir, may have written the value in etcd, so the
 * functions here parse its rules again before they are used.
 */
import { parsePolicy, type Rule } from '../../policy/index.ts';
import { parseIfLarge } from './large-files.ts';

export const POLICY_KEY = 'policy/rules';
const NAME = 'the policy of the cluster';

export interface PolicyState {
  revision: number;
  rules: Rule[];
  /**
   * The revision that is restored unless this one is confirmed. It is part of the same entry, so that one write decides
   * between confirmation and rollback.
   */
  rollbackTo?: number;
}

/**
 * Returns the policy in a value of the shared store; undefined if it is not readable. Throws UserError POLICY_INVALID for
 * rules that this version does not know: they may restrict more than it would enforce.
 */
export function readState(value: unknown): PolicyState | undefined {
  const state = withUncheckedRules(value);
  return state && { ...state, rules: parsePolicy(JSON.stringify(state.rules), NAME) };
}

/** Does the same as `readState`, but parses a large policy in a thread. */
export async function readLargeState(value: unknown): Promise<PolicyState | undefined> {
  const state = withUncheckedRules(value);
  return state && { ...state, rules: await parseStoredRules(state.rules, NAME) };
}

/** Parses stored rules again, many of them in a thread. Throws UserError POLICY_INVALID, which starts with `name`. */
export async function parseStoredRules(rules: readonly Rule[], name: string): Promise<Rule[]> {
  const text = JSON.stringify(rules);
  const [file] = await parseIfLarge([{ name, text }]);
  return file?.rules ?? parsePolicy(text, name);
}

function withUncheckedRules(value: unknown): PolicyState | undefined {
  const { revision, rules, rollbackTo } = (value ?? {}) as Partial<PolicyState>;
  if (typeof revision !== 'number' || !Array.isArray(rules)) return undefined;
  return { revision, rules, ...(typeof rollbackTo === 'number' && { rollbackTo }) };
}
