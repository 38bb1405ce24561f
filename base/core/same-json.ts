/**
 * Returns whether two parsed JSON values are deeply equal, whatever the order of their keys. weir finds changed rules
 * and records with it. Node's `isDeepStrictEqual` is too slow for thousands of values.
 */
export function isSameJson(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a)) return Array.isArray(b) && hasSameItems(a, b);
  return isRecord(a) && isRecord(b) && hasSameFields(a, b);
}

function hasSameItems(a: readonly unknown[], b: readonly unknown[]): boolean {
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at++) if (!isSameJson(a[at], b[at])) return false;
  return true;
}

function hasSameFields(a: Record<string, unknown>, b: Record<string, unknown>): boolean {
  let keyCountDifference = 0;
  for (const key in a) {
    if (!Object.hasOwn(b, key) || !isSameJson(a[key], b[key])) return false;
    keyCountDifference++;
  }
  for (const _ in b) keyCountDifference--;
  return keyCountDifference === 0;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
