/**
 * Computes the new list of imported rules for `weir policy import` and `weir policy delete`. The policy is one ordered
 * list, and its rules have no names. They are identified by their labels, so that importing a changed file replaces the
 * rules of its earlier version instead of adding to them.
 */
import { type Label, parseLabel } from '../base/identity/index.ts';
import { isFirewallRule } from './declared/firewall-rule.ts';
import { originLabels } from './origin.ts';
import type { Rule } from './rule.ts';

/**
 * Returns the rule list after an import. Imported rules replace the current rules of the same policy object (kind,
 * network and name) or with the same labels, at the same position. New rules are appended. A rule without labels that is
 * already in the list is not added again, so importing is idempotent. Even `replaceAll` keeps the rules of
 * `weir firewall set`, `weir protect` and `weir cut`: they are in no file, so a deployment would otherwise remove them.
 */
export function mergeRules(
  current: readonly Rule[],
  imported: readonly Rule[],
  options: { replaceAll: boolean },
): Rule[] {
  const replacements = groupByKey(imported);
  const merged: Rule[] = [];
  const added = new Set<string>();
  const addOnce = (key: string, rules: Rule[]): void => {
    if (!added.has(key)) merged.push(...rules);
    added.add(key);
  };
  for (const rule of options.replaceAll ? current.filter(isOfCommand) : current) {
    const key = ruleKey(rule);
    const replacement = replacements.get(key);
    if (replacement === undefined) merged.push(rule);
    else addOnce(key, replacement);
  }
  for (const [key, rules] of replacements) addOnce(key, rules);
  return merged;
}

/** Returns the rules that have all of `labels`, or all rules if `labels` is empty. Throws UserError LABEL_INVALID. */
export function selectRules(rules: readonly Rule[], labels: readonly string[]): Rule[] {
  const wanted = labels.map((label) => parseLabel(label, 'any'));
  return rules.filter((rule) => hasLabels(rule, wanted));
}

/** Returns the list without the rules that have all of `labels`. An empty `labels` deletes nothing. */
export function deleteRules(rules: readonly Rule[], labels: readonly string[]): Rule[] {
  const selected = new Set(labels.length === 0 ? [] : selectRules(rules, labels));
  return rules.filter((rule) => !selected.has(rule));
}

function isOfCommand(rule: Rule): boolean {
  return isFirewallRule(rule) || (rule.labels ?? []).some((label) => /^weir:(protect|cut)=/.test(label));
}

function hasLabels(rule: Rule, wanted: readonly Label[]): boolean {
  const labels = (rule.labels ?? []).map((label) => parseLabel(label));
  return wanted.every(({ source, key, value }) => {
    return labels.some(
      (label) => label.key === key && label.value === value && (source === 'any' || label.source === source),
    );
  });
}

/** Returns the key that an import replaces by: the policy object of the rule, else its labels, else the whole rule. */
function ruleKey(rule: Rule): string {
  const { labels = [] } = rule;
  const origin = originLabels(rule);
  if (origin.length > 0) return JSON.stringify(origin);
  return JSON.stringify(labels.length > 0 ? labels : rule);
}

/** Groups rules by key, without duplicates. */
function groupByKey(rules: readonly Rule[]): Map<string, Rule[]> {
  const groups = new Map<string, Rule[]>();
  for (const rule of rules) {
    const key = ruleKey(rule);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [rule]);
    else group.push(rule);
  }
  for (const [key, group] of groups)
    if (group.length > 1)
      groups.set(key, [...new Map(group.map((rule) => [JSON.stringify(rule), rule])).values()]);
  return groups;
}
