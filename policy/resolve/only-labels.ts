/**
 * Implements the container label `weir.only-labels=true`, which `weir run` sets on a sandbox. A broad rule from `weir
 * policy import` could otherwise let the sandbox reach more than its own labels list. For such a container, imported
 * rules lose their allows. Their denials, `fromRequires` and `toRequires` stay in force, and rules that are "declared"
 * by labels or network options are not changed.
 */
import { isDeclared } from '../declared/origin.ts';
import type { CompiledItem, CompiledRule } from './compile.ts';

const results = new WeakMap<CompiledRule, CompiledRule>();

/** Returns the rules of one endpoint as they take effect. They keep their numbers. */
export function withOnlyLabels(rules: CompiledRule[]): CompiledRule[] {
  if (!rules.some(({ rule }) => rule.onlyLabels)) return rules;
  return rules.map((each) => (isDeclared(each.rule) ? each : withoutAllows(each)));
}

function withoutAllows(rule: CompiledRule): CompiledRule {
  const denies = (items: CompiledItem[]): CompiledItem[] => items.filter(({ verdict }) => verdict === 'deny');
  const { ingress, egress } = rule.items;
  const result = results.get(rule) ?? {
    ...rule,
    items: { ingress: denies(ingress), egress: denies(egress) },
  };
  results.set(rule, result);
  return result;
}
