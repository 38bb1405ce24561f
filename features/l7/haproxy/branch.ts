/**
 * HAProxy enforces users' rules on requests by matching regular expressions (PCRE). This file translates one "clause",
 * an alternative of a rule such as `GET /public/.*`, into a "branch": a piece of a pattern. combine.ts joins the
 * branches into whole patterns. A branch is a list of "tokens", consecutive pieces that combine.ts can share among
 * branches.
 *
 * The patterns match the "key", a text that HAProxy builds from each request. Its first line identifies the rules, and
 * is not matched here. For HTTP, the lines after it are:
 *
 *     /public/a?b=c     the target
 *     GET               the method
 *     api:8080          the host
 *     xxxx…             `OFFSET_LINE`, from which a branch captures the number of its rule (combine.ts)
 *     host: api:8080    the headers, one on each line
 *
 * For a TLS handshake, they are the server name and `OFFSET_LINE`.
 *
 * The branch for `GET /public/.*` matches a target that starts with `/public/`, then the line `GET`, then any host. It
 * must not match `/public/../admin`, which a server reads as `/admin`. A "spelling" is such a form in a path that
 * servers may normalize: a dot segment, an encoded slash, a double slash and so on. `httpPattern` tests the path once
 * for the spellings, before all branches, and sets an empty capture group as a flag for each one that it finds. A
 * branch only tests these flags: `(?(2)(?!))` fails if group 2 is set.
 */
import {
  BODY_HEADER,
  type Clause,
  compileTarget,
  type HeaderMatch,
  type HttpRule,
  lineToPcre,
  literalToPcre,
  NO_SNI,
  parsePattern,
  patternToPcre,
  ruleHeaderMatches,
  type Spelling,
  SPELLINGS,
} from '../../../policy/index.ts';
import { hasOnly } from './body-config.ts';
import { type Branch, isTooLarge } from './combine.ts';

/** Matches the literal bytes at the start of a pattern, except one that has a repeat count. */
const LEADING_BYTE = /(?:[A-Za-z\d]|\\x[\da-f]{2})(?!\{)/gy;
const ANY_LINE = String.raw`[^\n]*+\n`;

/**
 * Matches the scheme and authority of a target. HAProxy's own `path` is not safe: it finds /public in
 * http://host?/public.
 */
export const AUTHORITY = String.raw`(?:[A-Za-z][A-Za-z\d+.-]*+://[^/?\x23\\\n]*+)?+`;
/** Asserts that the rest of the target is a path, is empty, is `*`, or is the authority of a CONNECT. */
const IS_PATH = String.raw`(?=[/\n]|\*\n|[\w.:\[\]-]++\nCONNECT\n)`;

const inPath = (spelling: Spelling): string => String.raw`[^?\n]*?${spelling.regex(String.raw`[?\n]`)}`;
/**
 * Matches the targets that no rule with a path allows: those with `..`, a bad percent escape or `#`. It corresponds to
 * the policy's `pathProblem`.
 */
const HAS_PROBLEM = String.raw`${inPath(SPELLINGS.parent)}|${inPath(SPELLINGS.badEscape)}|[^\x23\n]*+\x23`;
/** Matches a target without unusual spellings. Most targets are like that, and skip the other tests of `FLAGS`. */
const IS_USUAL = String.raw`(?![^?\n]*?/[/;])(?=(?:[^?\n%\\.\x23]++|(?<![/;])\.)*+(?:\?[^\x23\n]*+)?+\n)`;
/** The spellings for which `FLAGS` sets an empty capture group if the path has them. Group 1 is for `HAS_PROBLEM`. */
const FLAGGED: Spelling[] = [
  ...[SPELLINGS.dot, SPELLINGS.encodedSlash, SPELLINGS.emptySegment, SPELLINGS.emptyEnd],
  ...[SPELLINGS.onlyParameter, SPELLINGS.encodedSemicolon],
];
const spellingFlag = (spelling: Spelling): number => FLAGGED.indexOf(spelling) + 2;
/** Sets the flags for a target. It consumes no text. */
const FLAGS = `(?>${IS_USUAL}|${[HAS_PROBLEM, ...FLAGGED.map(inPath)]
  .map((condition) => `(?:(?=${condition})()|)`)
  .join('')})`;
/**
 * The capture group for the part of `OFFSET_LINE` that encodes the matching rule. HAProxy can return only the groups up
 * to 9.
 */
export const HTTP_OFFSET_GROUP = FLAGGED.length + 2;

/** Puts the tests of the target that all HTTP branches share before the joined branches. */
export function httpPattern(branches: string): string {
  return `${AUTHORITY}${IS_PATH}${FLAGS}${branches}`;
}

/** Returns the branch for an HTTP clause. `condition` is an additional assertion about the headers. */
export function httpBranch(clause: Clause<HttpRule>, condition = ''): Branch {
  const branch = toBranch(clause, condition, false);
  return isTooLarge(branch) ? toBranch(clause, condition, true) : branch;
}

/**
 * Builds a branch. `isCompact` is for a clause whose normal branch is too large for PCRE. The compact branch is
 * smaller, but allows less: it fails on more long values, and on most paths with an encoded slash.
 */
function toBranch({ rule, match }: Clause<HttpRule>, condition: string, isCompact: boolean): Branch {
  const { method, host } = match;
  // Nothing is checked inside a CONNECT tunnel. So only a clause that has a method, or no field at all, allows CONNECT.
  const anyMethod = Object.keys(match).length === 0 ? ANY_LINE : String.raw`(?!(?i:CONNECT)\n)${ANY_LINE}`;
  const tokens = [
    ...targetTokens(match, isCompact),
    ...(method === undefined ? [anyMethod] : lineTokens(patternToPcre(method).slice(3, -1))),
    host === undefined ? ANY_LINE : String.raw`${patternToPcre(host, true)}(?::\d+)?\n`,
  ];
  const conditions = ruleHeaderMatches(match).flatMap((each) => {
    // The secret is missing, so the clause must match nothing: `(?!)` always fails.
    if (each.secret !== undefined && each.value === undefined) return ['(?!)'];
    // A match with a `mismatch` action restricts nothing; changes.ts carries out the action.
    return each.mismatch === undefined ? [headerCondition(each, isCompact)] : [];
  });
  if (typeof match.body === 'object') conditions.push(hasOnly(match.body));
  if (match.body === 'none') conditions.push(`(?!${skipTo(BODY_HEADER)})`);
  // With two Host headers, the server could use the one that was not checked.
  if (host !== undefined) conditions.push(`(?!${skipTo('host:')}${skipTo('host:')})`);
  return { rule, tokens, conditions: conditions.join('') + condition };
}

/**
 * Returns the tokens for the request target. A rule's path has two patterns: `plain` for targets without an encoded
 * slash (`%2F`), and `encoded` for those with one. Their common start stays in separate tokens, so that combine.ts can
 * share it among branches. The last token fails if the flag of a refused spelling is set, and otherwise chooses between
 * the rest of the two patterns.
 */
function targetTokens(rule: HttpRule, isCompact: boolean): string[] {
  const target = compileTarget(rule);
  if (target === undefined) return [ANY_LINE];
  const plain = lineTokens(lineToPcre(target.plain, isCompact));
  const fullEncoded = lineTokens(lineToPcre(target.encoded, isCompact));
  const isSame = fullEncoded.join('') === plain.join('');
  const refusesEncodedSlash = !isSame && (isCompact || fullEncoded[0] === String.raw`(?!)\n`);
  const encoded = refusesEncodedSlash ? [...plain.slice(0, -1), '(?!)'] : fullEncoded;
  const sharedCount = plain.findIndex((token, at) => token !== encoded[at] || at === plain.length - 1);
  const [ofPlain, ofEncoded] = [plain, encoded].map((tokens) => tokens.slice(sharedCount).join(''));
  const rest = isSame ? ofPlain : `(?(${spellingFlag(SPELLINGS.encodedSlash)})${ofEncoded}|${ofPlain})`;
  const flags = [1, ...target.refused.filter((each) => FLAGGED.includes(each)).map(spellingFlag)];
  return [
    ...target.refused.filter((each) => !FLAGGED.includes(each)).map((each) => `(?!${inPath(each)})`),
    ...plain.slice(0, sharedCount),
    `${flags.map((flag) => `(?(${flag})(?!))`).join('')}${rest}`,
  ];
}

/** Asserts that the header is present, and that each of its values fits. The name must be in lower case. */
export function headerCondition({ name, value, regex }: HeaderMatch, isCompact = false): string {
  const header = String.raw`${literalToPcre(name)}:\x20`;
  const every = (pattern: string): string => String.raw`(?=(?:(?!${header}(?!${pattern}\r))${ANY_LINE})*+\z)`;
  return [
    `(?=${skipTo(header)})`,
    ...(value === undefined ? [] : [every(literalToPcre(value))]),
    ...(regex === undefined ? [] : [every(lineToPcre(parsePattern(regex), isCompact))]),
  ].join('');
}

/**
 * Returns a pattern that matches through the next line that begins with `start`. A lazy repeat would use stack for each
 * line.
 */
export function skipTo(start: string): string {
  return `(?:(?!${start})${ANY_LINE})*+${start}${ANY_LINE}`;
}

/** Follows the empty name in the key of a handshake that HAProxy cannot read, and that may have any name. */
export const UNREAD = 'u';

/** Returns the branch for a server name or a pattern of names. It matches the same names as `selectsName`. */
export function serverNameBranch({ rule, match }: Clause<string>): Branch {
  if (match === '*') return { rule, tokens: [String.raw`[^\n]++\n`], conditions: '' };
  if (match === NO_SNI) return { rule, tokens: [String.raw`\n(?!${UNREAD})`], conditions: '' };
  if (match === '') return { rule, tokens: ['(?!)'], conditions: '' };
  if (!match.includes('*')) return { rule, tokens: lineTokens(literalToPcre(match)), conditions: '' };
  const isDeep = match.startsWith('**.');
  const rest = match
    .slice(isDeep ? 3 : 0)
    .split(/\*+/)
    .map(literalToPcre)
    .join(String.raw`[\w-]*`);
  const isName = String.raw`(?=[\w-]++(?:\.[\w-]++)*+\n)`;
  const labels = isDeep ? String.raw`(?:[\w-]++\.)+` : '';
  return { rule, tokens: [String.raw`${isName}${labels}${rest}\n`], conditions: '' };
}

/** Splits the pattern of a line into one token for each literal byte at its start, and one token for the rest. */
function lineTokens(pattern: string): string[] {
  const bytes = pattern.match(LEADING_BYTE) ?? [];
  return [...bytes, String.raw`${pattern.slice(bytes.join('').length)}\n`];
}
