/**
 * Writes the regular expressions of HTTP rules, such as a `path`, for the configuration of HAProxy, which enforces
 * these rules with PCRE2 over bytes. Users write RE2 syntax, and a pattern can come from an untrusted image, so it is
 * parsed (pattern.ts) and written again here. All its characters other than letters and digits become `\xHH`, so the
 * result needs no quoting. No part of the result matches CR or LF.
 */
import { ALL_BYTES, type ByteSet, hasByte } from './byte-set.ts';
import { type Style, writeDeterministic } from './deterministic.ts';
import { parsePattern, type Pattern } from './pattern.ts';

const NEVER = '(?!)';
const POSSESSIVE: Style = {
  maxStates: 300,
  maxLength: 4_000,
  isComplement: false,
  set: writeSet,
  loop: (pattern) => (/^\[[^\]]*\]$/.test(pattern) ? `${pattern}*+` : `(?:${pattern})*+`),
};

/** Returns a group without captures and anchors: the text around it must delimit the value. Throws as `parsePattern`. */
export function patternToPcre(text: string, ignoresCase = false): string {
  return `(?:${write(parsePattern(text, ignoresCase))})`;
}

/**
 * Returns a pattern for a value that is followed by a line break. PCRE needs stack for each repeat of a group, and has
 * enough for about a thousand. So a pattern that repeats a group is rewritten with possessive repeats, which need none
 * (deterministic.ts). It is not rewritten with `isCompact`, or if the result would be too large.
 */
export function lineToPcre(pattern: Pattern, isCompact = false): string {
  const possessive =
    !isCompact && repeatsGroup(pattern) ? writeDeterministic(pattern, POSSESSIVE) : undefined;
  return possessive ?? write(pattern);
}

function repeatsGroup(pattern: Pattern): boolean {
  if (pattern.kind !== 'repeat') return 'parts' in pattern && pattern.parts.some(repeatsGroup);
  return (pattern.max === Infinity && pattern.part.kind !== 'byte') || repeatsGroup(pattern.part);
}

/** Returns a pattern for exactly this text. */
export function literalToPcre(text: string): string {
  return /[\r\n]/.test(text) ? NEVER : Array.from(Buffer.from(text), writeByte).join('');
}

function write(pattern: Pattern): string {
  if (pattern.kind === 'byte') return writeSet(pattern.set);
  if (pattern.kind === 'repeat') {
    const { part, min, max } = pattern;
    const atom = part.kind === 'byte' && part.set !== 0n ? write(part) : `(?:${write(part)})`;
    return `${atom}{${min},${max === Infinity ? '' : max}}`;
  }
  if (!('parts' in pattern)) return '';
  const parts = pattern.parts.map(write);
  return pattern.kind === 'choice' ? `(?:${parts.join('|')})` : parts.join('');
}

export function writeSet(set: ByteSet): string {
  if (set === 0n) return NEVER;
  // A set with a single bit is written as its one byte.
  if ((set & (set - 1n)) === 0n) return writeByte(set.toString(2).length - 1);
  // A negated class is written as negated, so that it keeps its meaning inside (?i).
  return hasByte(set, 255) ? `[^${writeRanges(set ^ ALL_BYTES)}]` : `[${writeRanges(set)}]`;
}

function writeRanges(set: ByteSet): string {
  const bits = Array.from(set.toString(2)).toReversed().join('');
  return Array.from(bits.matchAll(/1+/g), ({ index, 0: run }) =>
    run.length === 1 ? writeByte(index) : `${writeByte(index)}-${writeByte(index + run.length - 1)}`,
  ).join('');
}

function writeByte(byte: number): string {
  const character = String.fromCodePoint(byte);
  return /[A-Za-z\d]/.test(character) ? character : `\\x${byte.toString(16).padStart(2, '0')}`;
}
