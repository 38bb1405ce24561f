/**
 * Makes `weir allow`, which lets a running container reach one more destination, only ever add to what the container
 * may do. The command yields an egress rule, called an "addition". Like any egress rule it would turn on default deny,
 * and so cut off a container that had no restrictions.
 *
 * Rules are grouped in "layers", one for each source that only restricts, such as an image's label or a network's
 * option. A connection must pass every layer (policy/rule.ts), and an addition extends one of them.
 */
import type { Rewrite, Rule } from '../rule.ts';
import { enforces } from './compile.ts';
import type { PolicyMode } from './isolation.ts';

/**
 * Puts the additions of an endpoint, the rules of `weir allow`, into effect.
 *
 * An addition to a layer without default deny is dropped: that layer allows everything, so the addition would restrict
 * it. An addition can repeat the items of the container's `weir.egress`. The rule for that label is dropped then, so
 * that all DNS names of the container stay in one rule, and share one set of rules in the proxy.
 *
 * With `policy-mode: always`, the rules without a layer have default deny in any case.
 */
export function additionsStep(rules: readonly Rule[], mode: PolicyMode): Rewrite | undefined {
  const additions = rules.filter(({ addition }) => addition !== undefined);
  if (additions.length === 0) return undefined;
  const enforcing = rules.filter((rule) => rule.addition === undefined && enforces(rule, 'egress'));
  const layers = new Set(enforcing.map(({ layer }) => layer));
  if (mode === 'always') layers.add(undefined);
  const isRepeated = ({ layer, labels = [] }: Rule): boolean =>
    additions.some(
      (each) => each.layer === layer && labels.some((label) => label === each.addition?.repeats),
    );
  const isKept = (rule: Rule): boolean => (rule.addition ? layers.has(rule.layer) : !isRepeated(rule));
  return (rule) => (isKept(rule) ? rule : undefined);
}
