/**
 * Distinguishes "declared" rules, which weir derives from container labels and network options such as `weir.egress`,
 * from the rules of `weir policy import`. A declared rule carries a label that names its source, as in
 * `weir:from=weir.egress=db:5432`.
 */
import type { Rule } from '../rule.ts';

/** Key of the label that names the origin of a rule. */
export const ORIGIN = 'weir:from';

/** Whether a rule comes from a label or a network option, so that it cannot be imported. */
export function isDeclared({ labels = [] }: Rule): boolean {
  return labels.some((label) => label.startsWith(`${ORIGIN}=`));
}
