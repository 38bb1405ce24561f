/**
 * Makes `weir allow`, which lets a running container reach one more destination, only ever add to what the container
 * may do. The command yields an egress rule, called an "addition". Like any egress rule it would turn on default deny,
 * and so cut off a container that had no restrictions.
 *
 * Rules are grouped in "layers", one for each source that only restricts, such as an image's label or a network's
 * option. A connection must pass every layer (policy/rule.ts), and an addition extends one of them.
 */
import type { CompiledRule } from './compile.ts';

/**
 * Returns the rules of one endpoint with its additions, the rules of `weir allow`, in effect.
 *
 * An addition to a layer without default deny is dropped: that layer allows everything, so the addition would restrict
 * it. An addition can repeat the items of the container's `weir.egress`. The rule for that label is dropped then, so
 * that all DNS names of the container stay in one rule, and share one set of rules in the proxy.
 *
 * `isAlwaysEnforced` is true with `policy-mode: always`, where the rules without a layer have default deny in any case.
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
