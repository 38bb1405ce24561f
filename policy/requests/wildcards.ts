/**
 * Keeps a client from evading the `path` pattern of an HTTP rule with text that the server removes or decodes.
 *
 * The proxy matches the path as the client has sent it, but the server normalizes it first. Servlet containers remove
 * the "parameters" of a segment, from `;` to the next slash. Most servers merge slashes, and all decode `%5F` to `_`.
 * If a wildcard matched such text, the rule would allow a path that it does not match after normalization.
 *
 * `guardWildcards` prevents that in two ways. It takes `;` out of a wildcard, or it returns "spellings" to refuse. A
 * spelling is a regular expression for one way of writing a part of a path, such as two slashes in a row
 * (spellings.ts). A path that contains a refused spelling does not match the rule. For example:
 * - `/img/[^/]+\.png` must not match `/img/secret;.png`, which is read as `/img/secret`. The class loses its `;`.
 * - `/[^_]+` must not match `/%5Fadmin`, which is read as `/_admin`. Paths with `%5F` are refused.
 * - `/a/.+` must not match `/a//`, which is read as `/a/`. Paths that end with `//` are refused.
 *
 * The pattern is a parsed regular expression (pattern.ts). This file examines it one "run" at a time: a character or
 * class with its repeat count, such as `[^/]+`. A `ByteSet` is a bigint with one bit for each byte value.
 */
import { type ByteSet, byteRange, toByteSet, hasAtMost } from './byte-set.ts';
import type { Pattern } from './pattern.ts';
import { type BytePattern, MARK as QUESTION_MARK } from './query-split.ts';
import { escapedSpelling, hasSpelling, type Spelling, SPELLINGS } from './spellings.ts';

const [SLASH, SEMICOLON] = [toByteSet('/'), toByteSet(';')];
/** The end of a pattern is treated like the `?` before a query, because both end the path. */
const END = QUESTION_MARK;
const SEGMENT_ENDS = SLASH | SEMICOLON | END;
/**
 * The bytes `%` and 0xFF. A class can name only ASCII, so one with both is taken to be negated, like `[^/]` or `.`.
 * Such a class matches escapes although the user has not named them.
 */
const NEGATED = toByteSet('%') | byteRange(255);
/** RFC 3986 gives these the same meaning as their escapes. */
const UNRESERVED = Array.from('-._~0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz');

/** A byte or class, how often it repeats, and the bytes that can be next to it. */
interface Run {
  part: BytePattern;
  min: number;
  max: number;
  before: ByteSet;
  after: ByteSet;
}

/**
 * The classes that must not match `;` in the path. They may still match it in the query, so `guardParameters` cannot
 * remove it from their sets. It records a copy of the class here, and `bytesInPath` removes the `;` later.
 */
const withoutSemicolon = new WeakSet<Pattern>();

/** Returns the bytes that a part of `guardWildcards`' result matches before the query. */
export function bytesInPath(part: BytePattern): ByteSet {
  return part.set & ~QUESTION_MARK & (withoutSemicolon.has(part) ? ~SEMICOLON : -1n);
}

/**
 * Returns the pattern in which the classes that must not match `;` are marked (`guarded`, see `withoutSemicolon`), and
 * the spellings that a matching path must not contain (`refused`). The escape of a letter, a digit or one of `-._~` is
 * refused if some negated class excludes that character, or if a wildcard could split the escape.
 *
 * `text` is the pattern as the user wrote it. A spelling that the user wrote literally, such as `//`, is not refused.
 * The exception is `emptyEnd` (a path that ends with `//`, `/.` or `/./`), which stays refused even then.
 */
export function guardWildcards(pattern: Pattern, text: string): { guarded: Pattern; refused: Spelling[] } {
  const runs: Run[] = [];
  const guarded = mapRuns(pattern, 0n, END, (run) => (runs.push(run), guardParameters(run)));
  const literals = literalText(text);
  const isWrittenByUser = (spelling: Spelling): boolean => hasSpelling(literals, spelling);
  const negated = runs.filter(({ part }) => isNegated(part.set));
  const inEveryNegated = negated.reduce((set, { part }) => set & part.set, -1n);
  const splittable = splittableEscapes(pattern, runs);
  const isExcluded = (each: string): boolean =>
    !has(inEveryNegated, toByteSet(each)) || splittable.includes(each);
  const excluded = UNRESERVED.filter((each) => isExcluded(each) && !isWrittenByUser(escapedSpelling([each])));
  const refused = [
    ...new Set([...runs.flatMap(emptySpellings), ...negated.flatMap(semicolonSpellings)]),
  ].filter((spelling) => spelling === SPELLINGS.emptyEnd || !isWrittenByUser(spelling));
  return { guarded, refused: excluded.length === 0 ? refused : [...refused, escapedSpelling(excluded)] };
}

function has(set: ByteSet, bytes: ByteSet): boolean {
  return (set & bytes) !== 0n;
}

function isNegated(set: ByteSet): boolean {
  return (set & NEGATED) === NEGATED;
}

/**
 * Returns the characters whose escapes a wildcard could treat as something other than one character. `[^/]{3}` and `...`
 * would count `%61` as three characters, and in `.*css` the wildcard would match only the `%6` of `%6css`.
 */
function splittableEscapes(pattern: Pattern, runs: readonly Run[]): string[] {
  // A wildcard counts characters if it needs two or more (`.{2,}`), or one more after another wildcard (`..`).
  const countsCharacters = ({ part, min, before }: Run): boolean =>
    isNegated(part.set) && min > (isNegated(before) ? 0 : 1);
  if (runs.some(countsCharacters)) return UNRESERVED;
  // Otherwise an escape can be split only if one of its hex digits can follow a wildcard, as the `c` does in `.*css`.
  // With empty sets in place of the wildcards, `after` has only the bytes that the pattern names.
  const withoutWildcards = mapRuns(pattern, 0n, END, ({ part, min, max }) =>
    repeated(isNegated(part.set) ? { ...part, set: 0n } : part, min, max),
  );
  let afterWildcard = 0n;
  mapRuns(withoutWildcards, 0n, END, ({ part, after }) => {
    if (part.set === 0n) afterWildcard |= after;
    return part;
  });
  return UNRESERVED.filter((character) => {
    const digits = Buffer.from(character).toString('hex');
    return Array.from(digits + digits.toUpperCase()).some((digit) => has(afterWildcard, toByteSet(digit)));
  });
}

/**
 * Whether a run may match parameters. Only optional repeats at the end of a segment may, because the path still matches
 * after a server has removed them.
 */
function takesParameters({ part, min, max, after }: Run): boolean {
  return has(part.set, SEMICOLON) && max > min && !has(after, ~SEGMENT_ENDS);
}

/** Rewrites a run so that it matches `;` only where `takesParameters` permits it. */
function guardParameters(run: Run): Pattern {
  const { part, min, max } = run;
  // A class of up to four bytes, such as [,;], is not taken for a wildcard. The user has named its `;`, which stays.
  if (!has(part.set, SEMICOLON) || hasAtMost(part.set, 4)) return repeated(part, min, max);
  const strict = { ...part };
  withoutSemicolon.add(strict);
  if (!takesParameters(run)) return repeated(strict, min, max);
  const optional = repeated(part, 0, max - min);
  return min === 0 ? optional : { kind: 'sequence', parts: [repeated(strict, min, min), optional] };
}

function repeated(part: Pattern, min: number, max: number): Pattern {
  return min === 1 && max === 1 ? part : { kind: 'repeat', part, min, max };
}

/**
 * Returns the spellings with `%3B` to refuse for a run. A reverse proxy in front of a servlet container decodes it to
 * `;`.
 */
function semicolonSpellings(run: Run): Spelling[] {
  if (takesParameters(run) && run.min === 0) return [];
  const isWholeSegment = takesParameters(run) && run.min === 1 && run.before === SLASH;
  return [isWholeSegment ? SPELLINGS.onlyParameter : SPELLINGS.encodedSemicolon];
}

/**
 * Returns the spellings with empty segments to refuse for a run, because servers merge slashes. Otherwise `/.+` would
 * match `//`, `/[^/]*` followed by `/a` would match `//a`, and `/a.{2,}` would count both slashes of `/a//`.
 */
function emptySpellings({ part, min, before, after }: Run): Spelling[] {
  // In a run of at least two bytes, such as `.{2,}`, a slash can also stand next to another slash of the same run.
  const slashInRun = min > 1 && part.set !== SLASH ? part.set & SLASH : 0n;
  if (!has(before | slashInRun, SLASH)) return [];
  if (part.set === SLASH) return [SPELLINGS.emptySegment];
  const takesSlash = has(part.set, SLASH) && min > 0;
  const allowsInnerEmptySegment = takesSlash ? has(after | slashInRun, ~END) : has(after, SLASH) && min === 0;
  return [
    ...(allowsInnerEmptySegment ? [SPELLINGS.emptySegment] : []),
    ...(takesSlash && has(after, END) ? [SPELLINGS.emptyEnd] : []),
  ];
}

/** Returns the text of a pattern with its escapes resolved, and `x` for each class and each `?`. */
function literalText(text: string): string {
  return text
    .replaceAll(/\\x([\da-f]{2})|\\(.)|\[(?:\\.|[^\]])*\]/gi, (_, hex?: string, sign?: string) =>
      hex === undefined ? (sign ?? 'x') : String.fromCodePoint(Number.parseInt(hex, 16)),
    )
    .replaceAll('?', 'x');
}

/**
 * Replaces each byte or class of a pattern, together with its repeat, by the result of `map`. `before` and `after` are the
 * bytes that can stand next to the pattern.
 */
function mapRuns(pattern: Pattern, before: ByteSet, after: ByteSet, map: (run: Run) => Pattern): Pattern {
  if (pattern.kind === 'byte') return map({ part: pattern, min: 1, max: 1, before, after });
  if (pattern.kind === 'repeat') {
    const { part, min, max } = pattern;
    if (part.kind === 'byte') return map({ part, min, max, before, after });
    const [last, first] =
      max > 1 ? [edgeBytes(part, before, 'last'), edgeBytes(part, after, 'first')] : [0n, 0n];
    return { ...pattern, part: mapRuns(part, before | last, after | first, map) };
  }
  if (!('parts' in pattern)) return pattern;
  if (pattern.kind === 'choice')
    return { ...pattern, parts: pattern.parts.map((part) => mapRuns(part, before, after, map)) };
  const [befores, afters] = [[before], [after]];
  for (const part of pattern.parts) befores.push(edgeBytes(part, befores.at(-1)!, 'last'));
  for (const part of pattern.parts.toReversed()) afters.unshift(edgeBytes(part, afters[0]!, 'first'));
  return {
    ...pattern,
    parts: pattern.parts.map((part, at) => mapRuns(part, befores[at]!, afters[at + 1]!, map)),
  };
}

/**
 * Returns the bytes with which a pattern's matches can start or end. If a match can be empty, that includes `beyond`,
 * the bytes of the neighbouring part.
 */
function edgeBytes(pattern: Pattern, beyond: ByteSet, edge: 'first' | 'last'): ByteSet {
  if (pattern.kind === 'byte') return pattern.set;
  if (pattern.kind === 'repeat')
    return edgeBytes(pattern.part, beyond, edge) | (pattern.min === 0 ? beyond : 0n);
  if (!('parts' in pattern)) return beyond;
  if (pattern.kind === 'choice')
    return pattern.parts.reduce((set, part) => set | edgeBytes(part, beyond, edge), 0n);
  const towardsEdge = edge === 'first' ? pattern.parts.toReversed() : pattern.parts;
  return towardsEdge.reduce((set, part) => edgeBytes(part, set, edge), beyond);
}
