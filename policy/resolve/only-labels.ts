/** Applies `weir.only-labels`: imported rules still deny and require, but allow nothing. */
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
