/**
 * Builds and inspects the syntax trees of regular expressions (pattern.ts). weir rewrites the path pattern of an HTTP
 * rule with these functions, so that clients cannot evade the rule (target.ts, query-split.ts).
 *
 * Undefined stands for a pattern that matches nothing. A sequence with such a part is undefined too, and a choice omits
 * the part, so impossible alternatives disappear from the result. A `ByteSet` has one bit for each byte value.
 */
import type { ByteSet } from './byte-set.ts';
import type { Pattern } from './pattern.ts';

export const EMPTY: Pattern = { kind: 'sequence', parts: [] };
export const NEVER: Pattern = { kind: 'byte', set: 0n };

export function byte(set: ByteSet): Pattern | undefined {
  return set === 0n ? undefined : { kind: 'byte', set };
}

export function sequence(all: readonly (Pattern | undefined)[]): Pattern | undefined {
  const parts = all.filter((part) => part !== undefined);
  return parts.length < all.length ? undefined : { kind: 'sequence', parts };
}

export function choice(all: readonly (Pattern | undefined)[]): Pattern | undefined {
  const parts = all.filter((part) => part !== undefined);
  return parts.length > 1 ? { kind: 'choice', parts } : parts[0];
}

export function repeat(part: Pattern | undefined, min: number, max: number): Pattern | undefined {
  if (part === undefined || max === 0) return min === 0 ? EMPTY : undefined;
  return min === 1 && max === 1 ? part : { kind: 'repeat', part, min, max };
}

/** Whether a pattern has a byte or class for which `fits` holds. */
export function contains(pattern: Pattern, fits: (set: ByteSet) => boolean): boolean {
  if (pattern.kind === 'byte') return fits(pattern.set);
  if (pattern.kind === 'repeat') return contains(pattern.part, fits);
  return 'parts' in pattern && pattern.parts.some((part) => contains(part, fits));
}

export function matchesEmpty(pattern: Pattern): boolean {
  if (pattern.kind === 'repeat') return pattern.min === 0 || matchesEmpty(pattern.part);
  if (pattern.kind === 'choice') return pattern.parts.some(matchesEmpty);
  return pattern.kind === 'sequence' ? pattern.parts.every(matchesEmpty) : pattern.kind !== 'byte';
}

/** Returns the parts of a sequence and of the sequences in it, without anchors. */
export function partsIn(pattern: Pattern): Pattern[] {
  if (pattern.kind === 'sequence') return pattern.parts.flatMap(partsIn);
  return pattern.kind === 'start' || pattern.kind === 'end' ? [] : [pattern];
}
