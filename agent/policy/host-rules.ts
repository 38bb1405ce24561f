/** What the policy has to do for the rules of the host firewall. */
import { UserError } from '../../base/core/index.ts';
import type { Log } from '../../base/core/index.ts';
import type { Node } from '../../cluster/index.ts';
import { isHostRule } from '../../policy/index.ts';
import type { NumberedRule, Rule } from '../../policy/index.ts';
import { FIRST_REVISION, type PolicyRepository } from './repository.ts';

/** Throws UserError HOST_OUTDATED if a running host could not read the rules. It would follow no further revision. */
export function requireHostFirewalls(rules: readonly Rule[], nodes: readonly Node[]): void {
  const outdated = nodes
    .filter(({ isLocal, labels }) => !isLocal && labels === undefined)
    .map(({ name }) => name);
  if (outdated.length === 0 || !rules.some(isHostRule)) return;
  throw new UserError('HOST_OUTDATED', `the version of weir on ${outdated.join(', ')} has no host firewall`, {
    hint: 'upgrade all hosts before you import a rule with a nodeSelector',
  });
}

/** Imports the `saved` rules of the host firewall if the store has been replaced by an empty one. */
export async function rescueHostRules(
  policy: PolicyRepository,
  saved: readonly NumberedRule[],
  log: Log,
): Promise<void> {
  if (policy.revision !== FIRST_REVISION || saved.length === 0) return;
  const text = JSON.stringify(saved.map(({ rule }) => rule));
  await policy.import([{ name: 'the saved host firewall', text }], { replaceAll: false });
  log.warn('the store has no policy, so the saved rules of the host firewall were imported', {
    rules: saved.length,
  });
}
