/**
 * Warns about policy rules that can never match. The agent's setting `--labels` filters which container labels weir
 * considers; only those become part of a container's identity, by which rules are applied. A rule that selects by a
 * label that the filter excludes would silently select no container.
 */
import { LabelFilter } from '../../base/identity/index.ts';
import { usedLabelKeys } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';

/** Describes the labels by which rules select containers and which `--labels` excludes; undefined if there are none. */
export function excludedLabels(rules: readonly Rule[], labels: string): string | undefined {
  const filter = LabelFilter.parse(labels);
  const excluded = usedLabelKeys(rules).filter((key) => !filter.includes(key));
  if (excluded.length === 0) return undefined;
  return `rules select by ${excluded.join(', ')}, which --labels excludes from identities: they select no container`;
}
