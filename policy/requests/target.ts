/**
 * Rewrites the `path` pattern of an HTTP rule, so that it allows no request that a server would read as a different one.
 *
 * The proxy sees the target as the client sent it, but servers decode escapes, resolve `..`, merge slashes and remove
 * `;parameters`. Taken literally, `/public/.*` would allow `/public/../admin`. Which of these steps a server takes is
 * not known, so the target is never normalized. Instead `compileTarget` narrows the pattern, and lists the spellings
 * that must not occur in the path (spellings.ts). wildcards.ts handles text that a server removes or decodes,
 * query-split.ts handles the query, and this file handles dot segments and encoded slashes.
 *
 * The "target" is the path with its query. A "spelling" is a detector for one ambiguous form in it, such as `//`.
 *
 * For example, `/users/[^/]+` matches `/users/ann`, but not `/users/ann%2Fkeys`, which a server may read as
 * `/users/ann/keys`. `/users/.*` matches both, because its wildcard would also match the decoded slash.
 */
import { PATH_REASONS } from '../../base/core/index.ts';
import type { HttpRule } from '../rule.ts';
import { compileAutomaton } from './automaton.ts';
import { ALL_BYTES, type ByteSet, toByteSet, hasAtMost, withBothCases } from './byte-set.ts';
import { byte, choice, contains, NEVER, partsIn, sequence } from './compose.ts';
import { IN_LINE, parsePattern, type Pattern } from './pattern.ts';
import { type BytePattern, namesMark, QuerySplit } from './query-split.ts';
import { hasSpelling, type Spelling, SPELLINGS } from './spellings.ts';
import { bytesInPath, guardWildcards } from './wildcards.ts';

/** A rewritten `path`. Both patterns match the path together with its query. */
export interface Target {
  /** The pattern for a path without an encoded slash. */
  plain: Pattern;
  /**
   * The pattern for a path with an encoded slash. That slash matches only where the rule spells it out, or where `/`
   * would.
   */
  encoded: Pattern;
  /** A path with one of these spellings matches neither pattern. Nor does a path with a `pathProblem`. */
  refused: Spelling[];
}

const [SLASH, BACKSLASH, PERCENT] = [toByteSet('/'), toByteSet('\\'), toByteSet('%')];
const [DOTS, SEPARATORS] = [toByteSet('.%'), toByteSet('/\\;')];
const ANY_QUERY = parsePattern(String.raw`(\?.*)?`);
/** Matches any escape except `%2F` and `%5C`. It need not check for hex digits, because `pathProblem` does. */
const OTHER_ESCAPE = parsePattern('%([^25?][^?]|2[^fF?]|5[^cC?])');
/** The parts that are the `%` of an escape which a pattern spells out. */
const explicitEscapes = new WeakSet<Pattern>();
/**
 * The classes with a count such as `{1,200}`. An alternative for escapes in each would make them too large for the
 * proxy.
 */
const countedClasses = new WeakSet<Pattern>();

const PLAIN = new QuerySplit((part) => byte(bytesInPath(part)));
const ENCODED = new QuerySplit(withoutEncodedSlash);

/** The spellings that `targetHint` looks for. It does not know the rule, so they are only likely causes. */
const HINTS: [Spelling, string][] = [
  [SPELLINGS.dot, PATH_REASONS.dotSegment],
  [SPELLINGS.encodedSlash, PATH_REASONS.encodedSlash],
  [SPELLINGS.emptySegment, PATH_REASONS.emptySegment],
  [{ regex: () => ';|%3[bB]' }, PATH_REASONS.semicolon],
];

/** Returns why a path matches no pattern at all: a server could read it as any other path. */
export function pathProblem(target: string): string | undefined {
  if (target.includes('#')) return 'the target has a fragment';
  if (hasSpelling(target, SPELLINGS.badEscape)) return PATH_REASONS.invalidEscape;
  return hasSpelling(target, SPELLINGS.parent) ? PATH_REASONS.dotSegment : undefined;
}

/** Returns why the patterns of rules may have failed on a target that looks as if it fits. */
export function targetHint(target: string): string | undefined {
  const [, hint] = HINTS.find(([spelling]) => hasSpelling(target, spelling)) ?? [];
  return pathProblem(target) ?? hint;
}

/** Whether a request's path with its query (`text`) satisfies the rule's `path`. A rule without one accepts all. */
export function matchesTarget(rule: HttpRule, text: string): boolean {
  const target = compileTarget(rule);
  if (target === undefined) return true;
  if (pathProblem(text) !== undefined || target.refused.some((each) => hasSpelling(text, each))) return false;
  return compileAutomaton(hasSpelling(text, SPELLINGS.encodedSlash) ? target.encoded : target.plain)(text);
}

/** Rewrites the path of a rule; undefined for a rule without one. Throws as `parsePattern`. */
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
  if (pattern.max > 1 && pattern.max < Infinity) countedClasses.add(pattern.part);
  return { ...pattern, part: withEscapes(pattern.part) };
}

function markEscapes(parts: Pattern[]): Pattern[] {
  for (const [at, part] of parts.entries()) {
    if (part.kind !== 'byte' || part.set !== PERCENT || !isOneCharacter(parts[at + 1])) continue;
    explicitEscapes.add(part);
    for (const digit of parts.slice(at + 1, at + 3))
      if (isOneCharacter(digit)) digit.set = withBothCases(digit.set);
  }
  return parts;
}

/** Whether a part stands for one character, perhaps in both cases. */
function isOneCharacter(part: Pattern | undefined): part is BytePattern {
  return part?.kind === 'byte' && hasAtMost(part.set, 2);
}

/**
 * Returns what a byte or class matches in a path with an encoded slash. A class that excludes `/`, such as `[^/]`, must not
 * match `%2F`, `%5C` or a backslash either.
 */
function withoutEncodedSlash(part: BytePattern): Pattern | undefined {
  const set = bytesInPath(part);
  if (explicitEscapes.has(part) || set === BACKSLASH || (set & SLASH) !== 0n) return byte(set);
  const isWildcard = (set & PERCENT) !== 0n && set !== PERCENT && !countedClasses.has(part);
  return choice([byte(set & ~PERCENT & ~BACKSLASH), isWildcard ? OTHER_ESCAPE : undefined]);
}

function mayMatchEncodedSlash(pattern: Pattern): boolean {
  const fits = (set: ByteSet): boolean =>
    set === PERCENT || set === BACKSLASH || ((set & SLASH) !== 0n && (set & (PERCENT | BACKSLASH)) !== 0n);
  return contains(pattern, fits);
}

/**
 * Whether the segment `.` can match only in a final `/.*` or `/.+`. It is harmless there, as the path stays in that folder.
 * `previous` is the part before the pattern, and `isLast` is true if no part follows it.
 */
function isFolderPattern(pattern: Pattern, previous: Pattern | undefined, isLast = true): boolean {
  if (!contains(pattern, (set) => (set & DOTS) !== 0n)) return true;
  const before = previous?.kind === 'byte' ? previous.set : ALL_BYTES;
  // A dot within a name, as in /v1.2/, cannot be a dot segment.
  if (pattern.kind === 'byte') return (before & (DOTS | SEPARATORS)) === 0n;
  if (pattern.kind === 'choice')
    return pattern.parts.every((part) => isFolderPattern(part, previous, isLast));
  if (pattern.kind !== 'repeat')
    return partsIn(pattern).every((part, at, all) =>
      isFolderPattern(part, all[at - 1] ?? previous, isLast && at === all.length - 1),
    );
  if (pattern.max === 1) return isFolderPattern(pattern.part, previous, isLast);
  return isLast && before === SLASH && isDotStarOrPlus(pattern);
}

function isDotStarOrPlus({ part, min, max }: Extract<Pattern, { kind: 'repeat' }>): boolean {
  return part.kind === 'byte' && part.set === IN_LINE && min <= 1 && max === Infinity;
}
