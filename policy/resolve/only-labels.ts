/**
 * Implements the container label `weir.only-labels=true`, which `weir run` sets on a sandbox. A broad rule from `weir
 * policy import` could otherwise let the sandbox reach more than its own labels list. For such a container, imported
 * rules lose their allows. Their denials, `fromRequires`, `toRequires` and `authentication` stay in force, and rules
 * that are "declared" by labels or network options are not changed.
 */
import { isDeclared } from '../declared/origin.ts';
import type { Rewrite, Rule } from '../rule.ts';

/** Caches the rewritten rules, so that each is compiled once. */
const results = new WeakMap<Rule, Rule>();

/** Removes the allows of imported rules, if the endpoint has the label. */
export function onlyLabelsStep(rules: readonly Rule[]): Rewrite | undefined {
  if (!rules.some(({ onlyLabels }) => onlyLabels)) return undefined;
  return (rule) => {
    if (isDeclared(rule)) return rule;
    if (!results.has(rule)) results.set(rule, { ...rule, ingress: [], egress: [] });
    return results.get(rule);
  };
}
