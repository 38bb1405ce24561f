/** Selects the containers to which a rule of `weir protect` applies. A label for its direction takes over as soon as it appears. */
import type { Direction, LabelSelector } from '../../policy/index.ts';
import type { Selector } from './protection.ts';

/** What the rules depend on besides the protection. */
export interface Surroundings {
  /** Whether labels have their full effect. Otherwise a label must not lift the protection. */
  hasLabels: boolean;
  checksServerNames: boolean;
}

export type Condition = NonNullable<LabelSelector['matchExpressions']>[number];

export const LIST_LABEL = 'weir:list';

export const labelKey = (direction: Direction): string => `container:weir.${direction}`;

export function subjects(
  matchLabels: Selector,
  direction: Direction,
  { hasLabels }: Surroundings,
  conditions: readonly Condition[] = [],
): LabelSelector {
  const matchExpressions = [...conditions];
  if (hasLabels && !(labelKey(direction) in matchLabels))
    matchExpressions.push({ key: labelKey(direction), operator: 'DoesNotExist' });
  return { matchLabels, ...(matchExpressions.length > 0 && { matchExpressions }) };
}
