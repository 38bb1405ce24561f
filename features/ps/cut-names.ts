/** Recognizes the rules of `weir cut` among the imported ones. */
import type { Rule } from '../../policy/index.ts';

/** The label of such a rule, up to the container's name. */
export const CUT_LABEL = 'weir:cut=';

/** Returns the names of the containers that these rules cut off. */
export function cutNames(rules: readonly Rule[]): string[] {
  const found = rules.flatMap(({ labels = [] }) => labels.filter((label) => label.startsWith(CUT_LABEL)));
  return [...new Set(found)].map((label) => label.slice(CUT_LABEL.length)).toSorted();
}
