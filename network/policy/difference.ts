/**
 * Summarizes a change of the policy for the audit log: which rules were added, replaced and removed. Rules are
 * identified by their own `labels` field, so rules with the same labels and a new content count as replaced. The
 * summary leaves out the content of rules, which may be secret.
 */
import { isSameJson } from '../../base/core/index.ts';
import type { Rule } from '../../policy/index.ts';

/** The rules that have the same labels. A rule without labels is described by its selector. */
interface RuleGroup {
  labels: string[];
  rules: number;
  endpointSelector?: Rule['endpointSelector'];
  nodeSelector?: Rule['nodeSelector'];
}

export function policyDifference(
  before: readonly Rule[],
  after: readonly Rule[],
): Record<'added' | 'replaced' | 'removed', RuleGroup[]> {
  const [old, current] = [byLabels(before), byLabels(after)];
  return {
    added: [...current].filter(([key]) => !old.has(key)).map(describe),
    replaced: [...current]
      .filter(([key, rules]) => old.has(key) && !isSameJson(old.get(key), rules))
      .map(describe),
    removed: [...old].filter(([key]) => !current.has(key)).map(describe),
  };
}

/** Groups the rules by their labels. A rule without labels is a group of its own. */
export function byLabels(rules: readonly Rule[]): Map<string, Rule[]> {
  const groups = new Map<string, Rule[]>();
  for (const rule of rules) {
    const key = JSON.stringify(rule.labels?.length ? rule.labels : rule);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [rule]);
    else group.push(rule);
  }
  return groups;
}

function describe([, rules]: [string, Rule[]]): RuleGroup {
  const { labels = [], endpointSelector, nodeSelector } = rules[0]!;
  const selector = nodeSelector ? { nodeSelector } : { endpointSelector };
  return { labels, rules: rules.length, ...(labels.length === 0 && selector) };
}
