/** Recognizes labels that are meant as `weir.ingress` or `weir.egress`, without claiming those of other tools. */
import { editDistance, nearestName } from '../nearest-name.ts';
import type { Direction } from '../resolve/entry.ts';
import { parseItem } from './peer-text.ts';
import { presetsIn } from './presets.ts';
import { splitItems } from './request-text.ts';

const DIRECTIONS: readonly Direction[] = ['ingress', 'egress'];

/**
 * Returns the direction that a label is meant for, or undefined if it may have another purpose. A key that differs only
 * in case and punctuation is always meant so. With a typing error or further words, the value must look like a rule.
 */
export function meantDirection(key: string, value: string): Direction | undefined {
  const near = /^weir\./i.test(key) ? nearestName(key.slice('weir.'.length), DIRECTIONS) : undefined;
  if (near !== undefined || key.length > 300) return DIRECTIONS.find((each) => each === near);
  const words: string[] =
    key
      .toLowerCase()
      .replace('wier', 'weir')
      .match(/[a-z\d]+/g) ?? [];
  const joined = words.join('');
  const exact = DIRECTIONS.find((each) => joined === `weir${each}`);
  if (exact !== undefined) return exact;
  // `-l weir.egress:none` has all of it in the key
  const rule = value === '' ? key.replace(/^[^:\s]*[:\s]/, '') : value;
  const similar = DIRECTIONS.find(
    (each) => editDistance(joined, `weir${each}`) <= 1 || (words.includes('weir') && words.includes(each)),
  );
  return similar !== undefined && looksLikeRule(rule) ? similar : undefined;
}

/** A single word is a valid peer too, but so is the value of almost any label. */
function looksLikeRule(text: string): boolean {
  if (presetsIn(text).length > 0) return true;
  try {
    const items = splitItems(text).map((item) => parseItem(item));
    return items.some(({ entity, cidr, toPorts }) => (entity ?? cidr ?? toPorts) !== undefined);
  } catch {
    return false;
  }
}
