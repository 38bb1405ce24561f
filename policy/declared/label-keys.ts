/**
 * Refuses a container whose label is a misspelling of one of weir's, such as `weir.egres`. Docker accepts any key, so
 * the container would otherwise run without the restrictions that the user intended. `meantLabels` returns the labels
 * of weir that a key and its value resemble.
 */
import { meantLabels, type WeirLabel } from '../../base/core/index.ts';
import { invalidItem } from './invalid-item.ts';
import { parseItem } from './peer-text.ts';
import { presetsIn } from './presets.ts';
import { splitItems } from './request-text.ts';

type Labels = Readonly<Record<string, string>>;

/** Throws UserError POLICY_LABEL_INVALID for a key that is meant as `weir.ingress` or `weir.egress`. */
export function checkRuleKeys(labels: Labels): void {
  for (const [key, value] of Object.entries(labels)) {
    const [meant] = meantLabels(key, value, looksLikeRule);
    if (meant !== undefined && hasRules(meant))
      throw invalidItem(`label ${key} is unknown`, `write ${meant.key}`);
  }
}

/**
 * Throws UserError POLICY_LABEL_INVALID for misspellings of weir's other labels, which apply also while `policy-labels` is
 * off.
 */
export function checkOtherKeys(labels: Labels): void {
  for (const [key, value] of Object.entries(labels)) {
    const meant = meantLabels(key, value, looksLikeRule).find((label) => !hasRules(label));
    if (meant !== undefined)
      throw invalidItem(`label ${key} is unknown`, `write ${meant.key}=${meant.syntax.replace(', …', '')}`);
  }
}

function hasRules({ typos }: WeirLabel): boolean {
  return typos === 'rule';
}

/** Whether a value is clearly a list of peers. A single word is a valid peer too, but almost any label has such a value. */
function looksLikeRule(text: string): boolean {
  if (presetsIn(text).length > 0) return true;
  try {
    const items = splitItems(text).map((item) => parseItem(item));
    return items.some(({ entity, cidr, toPorts }) => (entity ?? cidr ?? toPorts) !== undefined);
  } catch {
    return false;
  }
}
