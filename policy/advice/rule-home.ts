/**
 * Finds where a user has to add an advised item. That depends on what restricts the container: a first label would replace
 * the rules that `weir protect` has learned, and `weir run` takes options instead of labels.
 */
import type { Direction } from '../resolve/entry.ts';
import { labelValues, serviceSelector } from './peers.ts';

/** The options of `weir run` that take the items of each direction. */
export const RUN_OPTIONS = { egress: '--allow', ingress: '--ingress' } as const;

/** Whether imported rules allow nothing to a container with these labels. */
export function ignoresImports(labels: readonly string[]): boolean {
  return labels.includes('weir:only-labels=true');
}

/** Returns those labels of rules that mark them as rules of `weir protect`. */
export function protectLabels(ruleLabels: readonly string[]): string[] {
  return ruleLabels.filter((label) => label.startsWith('weir:protect='));
}

/**
 * Returns what holds the rules of a container for one direction. `labels` are those of the container, and `ruleLabels` those
 * of the rules that turn on its default deny.
 */
export function ruleHome(
  labels: readonly string[],
  direction: Direction,
  ruleLabels: readonly string[],
): 'run' | 'label' | 'review' | 'import' {
  // A service with the labels of a sandbox has got them from its Compose file.
  if (ignoresImports(labels) && serviceSelector({ labels }) === undefined) return 'run';
  if (labelValues(labels, `container:weir.${direction}`).length > 0) return 'label';
  return protectLabels(ruleLabels).length > 0 ? 'review' : 'import';
}
