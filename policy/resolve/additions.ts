/** The rules of `weir allow`, which add to the egress rules of their layer. */
import type { CompiledRule } from './compile.ts';

/**
 * Leaves out an addition to a layer that allows everything anyway, which it would only restrict. Also leaves out the rule
 * whose items an addition repeats, so that all names of the container keep one filter.
 */
export function withAdditions(rules: CompiledRule[], isAlwaysEnforced: boolean): CompiledRule[] {
  const additions = rules.filter(({ rule }) => rule.addition !== undefined);
  if (additions.length === 0) return rules;
  const others = rules.filter((rule) => !additions.includes(rule));
  const layers = new Set(others.filter(({ enforces }) => enforces.egress).map(({ rule }) => rule.layer));
  if (isAlwaysEnforced) layers.add(undefined);
  const isRepeated = ({ rule: { layer, labels = [] } }: CompiledRule): boolean =>
    additions.some(
      ({ rule }) => rule.layer === layer && labels.some((label) => label === rule.addition?.repeats),
    );
  return rules.filter((each) => (additions.includes(each) ? layers.has(each.rule.layer) : !isRepeated(each)));
}
