/** Stores cuts as imported rules, so that they reach all hosts, last, and apply from a container's first packet. */
import { isSameJson, UserError } from '../../base/core/index.ts';
import { NAME_LABEL } from '../../base/identity/index.ts';
import type { PolicyRepository } from '../../network/index.ts';
import { parsePolicy, type Rule } from '../../policy/index.ts';
import { CUT_LABEL } from '../ps/index.ts';

export function cutRules(names: readonly string[]): Rule[] {
  const rules = names.map((name) => ({
    labels: [CUT_LABEL + name],
    endpointSelector: { matchLabels: { [NAME_LABEL]: name } },
    ingressDeny: [{ fromEntities: ['all'] }],
    egressDeny: [{ toEntities: ['all'] }],
  }));
  return parsePolicy(JSON.stringify(rules), 'weir cut');
}

/**
 * Adds or removes the rules for these names. It makes no revision if they are as wanted. Rejects with UserError
 * POLICY_PENDING during an unconfirmed change, whose rollback would take this one back too.
 */
export async function storeCuts(
  policy: Pick<PolicyRepository, 'update' | 'pending'>,
  names: readonly string[],
  change: 'add' | 'remove',
): Promise<{ revision: number }> {
  const wanted = change === 'add' ? cutRules(names) : [];
  const isNamed = ({ labels = [] }: Rule): boolean => names.some((name) => labels.includes(CUT_LABEL + name));
  const { revision } = await policy.update(async (current) => {
    const present = current.rules.filter(isNamed);
    if (
      present.length === wanted.length &&
      wanted.every((rule) => present.some((each) => isSameJson(each, rule)))
    )
      return undefined;
    await policy.pending.follow(current);
    if (policy.pending.covers(current))
      throw new UserError('POLICY_PENDING', `revision ${current.revision} is not confirmed yet`, {
        hint: 'run `weir policy confirm` or `weir policy rollback` first',
      });
    return {
      revision: current.revision + 1,
      rules: [...current.rules.filter((rule) => !isNamed(rule)), ...wanted],
    };
  });
  return { revision };
}
