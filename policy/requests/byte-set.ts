/**
 * Sets of bytes, for the regular expressions in L7 rules (pattern.ts). A character or a class such as `[a-z]` or `\d`
 * is the set of bytes that it matches. A set is a bigint in which bit N is set if byte N is in the set, so `|` and `&`
 * give union and intersection.
 */
export type ByteSet = bigint;

export function byteRange(first: number, last = first): ByteSet {
  return (1n << BigInt(last + 1)) - (1n << BigInt(first));
}

export function hasByte(set: ByteSet, byte: number): boolean {
  return ((set >> BigInt(byte)) & 1n) === 1n;
}

export const ALL_BYTES: ByteSet = byteRange(0, 255);

/** Builds a set from ranges. `pairs` has the first and the last character of each, so "09AZ" means [0-9A-Z]. */
function fromRanges(pairs: string): ByteSet {
  let set = 0n;
  for (let at = 0; at < pairs.length; at += 2)
    set |= byteRange(pairs.charCodeAt(at), pairs.charCodeAt(at + 1));
  return set;
}

const CLASSES = new Map([
  ['\\d', '09'],
  ['\\s', '\t\n\f\r  '],
  ['\\w', '09AZaz__'],
  ['alnum', '09AZaz'],
  ['alpha', 'AZaz'],
  ['ascii', '\0\x7f'],
  ['blank', '\t\t  '],
  ['cntrl', '\0\x1f\x7f\x7f'],
  ['digit', '09'],
  ['graph', '!~'],
  ['lower', 'az'],
  ['print', ' ~'],
  ['punct', '!/:@[`{~'],
  ['space', '\t\r  '],
  ['upper', 'AZ'],
  ['word', '09AZaz__'],
  ['xdigit', '09AFaf'],
]);

/** Returns a class of POSIX, or `\d`, `\s` or `\w`. */
export function namedClass(name: string): ByteSet | undefined {
  const pairs = CLASSES.get(name);
  return pairs === undefined ? undefined : fromRanges(pairs);
}

const UPPER = fromRanges('AZ');
const LOWER = fromRanges('az');

/** Adds the other case of each ASCII letter. */
export function withBothCases(set: ByteSet): ByteSet {
  return set | ((set & UPPER) << 32n) | ((set & LOWER) >> 32n);
}

export function toByteSet(text: string): ByteSet {
  return Buffer.from(text).reduce((set, byte) => set | byteRange(byte), 0n);
}

/** Whether a set has at most `count` bytes. `set & (set - 1n)` removes the lowest one. */
export function hasAtMost(set: ByteSet, count: number): boolean {
  return set === 0n || (count > 0 && hasAtMost(set & (set - 1n), count - 1));
}
