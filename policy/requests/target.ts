/** What the `path` of a rule means for the target of a request, which a server may read in several ways. */
import type { HttpRule } from '../rule.ts';
import { compileAutomaton } from './automaton.ts';
import { ALL_BYTES, type ByteSet, toByteSet, hasAtMost, withBothCases } from './byte-set.ts';
import { byte, choice, contains, NEVER, partsIn, sequence } from './compose.ts';
import { IN_LINE, parsePattern, type Pattern } from './pattern.ts';
import { type BytePattern, namesMark, QuerySplit } from './query-split.ts';
import { hasSpelling, type Spelling, SPELLINGS } from './spellings.ts';
import { bytesInPath, guardWildcards } from './wildcards.ts';

/** The patterns are for the path with its query. */
export interface Target {
  /** For a path without an encoded slash. */
  plain: Pattern;
  /** For a path with one. That matches only where the pattern spells it out, or where a slash would match too. */
  encoded: Pattern;
  /** A path with one of these matches neither pattern. Nor does one with a `pathProblem`. */
  refused: Spelling[];
}

const [SLASH, BACKSLASH, PERCENT] = [toByteSet('/'), toByteSet('\\'), toByteSet('%')];
const [DOTS, SEPARATORS] = [toByteSet('.%'), toByteSet('/\\;')];
const ANY_QUERY = parsePattern(String.raw`(\?.*)?`);
/** The escapes are valid: see `pathProblem`. */
const OTHER_ESCAPE = parsePattern('%([^25?][^?]|2[^fF?]|5[^cC?])');
/** The `%` of the escapes that a pattern spells out. */
const spelled = new WeakSet<Pattern>();
/** Classes with a count such as `{1,200}`. With a choice for escapes, they would be too large for the proxy. */
const counted = new WeakSet<Pattern>();

const PLAIN = new QuerySplit((part) => byte(bytesInPath(part)));
const ENCODED = new QuerySplit(withoutEncodedSlash);

/** For `targetHint`, which knows no rule. */
const HINTS: [Spelling, string][] = [
  [SPELLINGS.dot, 'a dot segment'],
  [SPELLINGS.encodedSlash, 'an encoded slash, which only .* or its own spelling in a pattern matches'],
  [
    SPELLINGS.emptySegment,
    'an empty segment, which only a last /.* or its own spelling in a pattern matches',
  ],
  [
    { regex: () => ';|%3[bB]' },
    'a semicolon, which only a wildcard at the end of a segment or its own spelling in a pattern matches',
  ],
];

/** Returns why a path matches no pattern at all: a server could read it as any other path. */
export function pathProblem(target: string): string | undefined {
  if (target.includes('#')) return 'the target has a fragment';
  if (hasSpelling(target, SPELLINGS.badEscape)) return 'the path has an invalid escape';
  return hasSpelling(target, SPELLINGS.parent) ? 'the path has a dot segment' : undefined;
}

/** Returns why the patterns of rules may have failed on a target that looks as if it fits. */
export function targetHint(target: string): string | undefined {
  const [, hint] = HINTS.find(([spelling]) => hasSpelling(target, spelling)) ?? [];
  return pathProblem(target) ?? (hint && `the path has ${hint}`);
}

export function matchesTarget(rule: HttpRule, text: string): boolean {
  const target = compileTarget(rule);
  if (target === undefined) return true;
  if (pathProblem(text) !== undefined || target.refused.some((each) => hasSpelling(text, each))) return false;
  return compileAutomaton(hasSpelling(text, SPELLINGS.encodedSlash) ? target.encoded : target.plain)(text);
}

/** Returns undefined for a rule without a path. Throws as `parsePattern`. */
export function compileTarget({ path, anyQuery }: HttpRule): Target | undefined {
  if (path === undefined) return undefined;
  const parsed = parsePattern(path);
  const { guarded, refused } = guardWildcards(parsed, path);
  const pattern = withEscapes(guarded);
  const [only, second] = partsIn(pattern);
  const alternatives = only?.kind === 'choice' && second === undefined ? only.parts : [pattern];
  const written = (split: QuerySplit): Pattern =>
    choice(
      alternatives.map((each) =>
        anyQuery && !contains(each, namesMark) ? sequence([split.path(each), ANY_QUERY]) : split.target(each),
      ),
    ) ?? NEVER;
  return {
    plain: written(PLAIN),
    encoded: mayMatchEncodedSlash(pattern) ? written(ENCODED) : NEVER,
    refused: isFolderPattern(parsed, byte(SLASH)) ? refused : [SPELLINGS.dot, ...refused],
  };
}

/** Marks the escapes that are spelled out, and makes them match in both cases. */
function withEscapes(pattern: Pattern): Pattern {
  if (pattern.kind === 'choice') return { ...pattern, parts: pattern.parts.map(withEscapes) };
  if (pattern.kind === 'sequence')
    return { ...pattern, parts: markEscapes(partsIn(pattern).map(withEscapes)) };
  if (pattern.kind !== 'repeat') return pattern;
  if (pattern.max > 1 && pattern.max < Infinity) counted.add(pattern.part);
  return { ...pattern, part: withEscapes(pattern.part) };
}

function markEscapes(parts: Pattern[]): Pattern[] {
  for (const [at, part] of parts.entries()) {
    if (part.kind !== 'byte' || part.set !== PERCENT || !isLetter(parts[at + 1])) continue;
    spelled.add(part);
    for (const digit of parts.slice(at + 1, at + 3))
      if (isLetter(digit)) digit.set = withBothCases(digit.set);
  }
  return parts;
}

function isLetter(part: Pattern | undefined): part is BytePattern {
  return part?.kind === 'byte' && hasAtMost(part.set, 2);
}

function withoutEncodedSlash(part: BytePattern): Pattern | undefined {
  const set = bytesInPath(part);
  if (spelled.has(part) || set === BACKSLASH || (set & SLASH) !== 0n) return byte(set);
  const isWildcard = (set & PERCENT) !== 0n && set !== PERCENT && !counted.has(part);
  return choice([byte(set & ~PERCENT & ~BACKSLASH), isWildcard ? OTHER_ESCAPE : undefined]);
}

function mayMatchEncodedSlash(pattern: Pattern): boolean {
  const fits = (set: ByteSet): boolean =>
    set === PERCENT || set === BACKSLASH || ((set & SLASH) !== 0n && (set & (PERCENT | BACKSLASH)) !== 0n);
  return contains(pattern, fits);
}

/** Whether only a last `/.*` or `/.+` can match the segment `.`, which then does not lead out of that folder. */
function isFolderPattern(pattern: Pattern, previous: Pattern | undefined, isLast = true): boolean {
  if (!contains(pattern, (set) => (set & DOTS) !== 0n)) return true;
  const before = previous?.kind === 'byte' ? previous.set : ALL_BYTES;
  // a dot within a name, as in /v1.2/
  if (pattern.kind === 'byte') return (before & (DOTS | SEPARATORS)) === 0n;
  if (pattern.kind === 'choice')
    return pattern.parts.every((part) => isFolderPattern(part, previous, isLast));
  if (pattern.kind !== 'repeat')
    return partsIn(pattern).every((part, at, all) =>
      isFolderPattern(part, all[at - 1] ?? previous, isLast && at === all.length - 1),
    );
  if (pattern.max === 1) return isFolderPattern(pattern.part, previous, isLast);
  return isLast && before === SLASH && isRest(pattern);
}

function isRest({ part, min, max }: Extract<Pattern, { kind: 'repeat' }>): boolean {
  return part.kind === 'byte' && part.set === IN_LINE && min <= 1 && max === Infinity;
}
