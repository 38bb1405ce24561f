/**
 * Shows a rule's label selector to the user in one line, as in the output of `weir policy import` and `weir firewall`.
 */
import type { LabelExpression, LabelSelector } from '../rule.ts';

/** Formats a selector in the syntax of kubectl: `app=web, env in (prod, test), !debug`. */
export function selectorText(
  { matchLabels = {}, matchExpressions = [] }: LabelSelector,
  ifEmpty = 'every endpoint',
): string {
  const equal = Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`);
  return [...equal, ...matchExpressions.map(expressionText)].join(', ') || ifEmpty;
}

function expressionText({ key, operator, values = [] }: LabelExpression): string {
  switch (operator) {
    case 'Exists':
      return key;
    case 'DoesNotExist':
      return `!${key}`;
    case 'In':
      return `${key} in (${values.join(', ')})`;
    case 'NotIn':
      return `${key} notin (${values.join(', ')})`;
    default:
      return operator satisfies never;
  }
}
