/**
 * Translates clauses into patterns for the keys that rules-config.ts and config.ts build. After its tag, the key has these lines:
 * target, method, host, the ruler and the headers; or server name and the ruler.
 */
import {
  BODY_HEADER,
  type Clause,
  compileTarget,
  type HeaderMatch,
  type HttpRule,
  lineToPcre,
  literalToPcre,
  parsePattern,
  patternToPcre,
  ruleHeaderMatches,
  type Spelling,
  SPELLINGS,
} from '../../../policy/index.ts';
import { type Branch, isTooLarge } from './combine.ts';
import { IS_QUERY } from './graphql.ts';

const LEADING_BYTE = /(?:[A-Za-z\d]|\\x[\da-f]{2})(?!\{)/gy;
const ANY_LINE = String.raw`[^\n]*+\n`;

/** Scheme and authority of a target. HAProxy's own `path` is not safe: it finds /public in http://host?/public. */
export const AUTHORITY = String.raw`(?:[A-Za-z][A-Za-z\d+.-]*+://[^/?\x23\\\n]*+)?+`;
const IS_PATH = String.raw`(?=[/\n]|\*\n|[\w.:\[\]-]++\nCONNECT\n)`;

const inPath = (spelling: Spelling): string => String.raw`[^?\n]*?${spelling.regex(String.raw`[?\n]`)}`;
/** Has the meaning of `pathProblem`. */
const HAS_PROBLEM = String.raw`${inPath(SPELLINGS.parent)}|${inPath(SPELLINGS.badEscape)}|[^\x23\n]*+\x23`;
/** Most targets need no further test. */
const IS_USUAL = String.raw`(?![^?\n]*?/[/;])(?=(?:[^?\n%\\.\x23]++|(?<![/;])\.)*+(?:\?[^\x23\n]*+)?+\n)`;
/** `FLAGS` sets an empty group for each of these that a path has, after group 1 for `HAS_PROBLEM`. */
const FLAGGED: Spelling[] = [
  ...[SPELLINGS.dot, SPELLINGS.encodedSlash, SPELLINGS.emptySegment, SPELLINGS.emptyEnd],
  ...[SPELLINGS.onlyParameter, SPELLINGS.encodedSemicolon],
];
const spellingFlag = (spelling: Spelling): number => FLAGGED.indexOf(spelling) + 2;
const FLAGS = `(?>${IS_USUAL}|${[HAS_PROBLEM, ...FLAGGED.map(inPath)]
  .map((condition) => `(?:(?=${condition})()|)`)
  .join('')})`;
/** The group in which the pattern of `httpPattern` captures the ruler. HAProxy can return the groups up to 9. */
export const HTTP_RULER = FLAGGED.length + 2;

/** Completes a pattern of HTTP branches. */
export function httpPattern(branches: string): string {
  return `${AUTHORITY}${IS_PATH}${FLAGS}${branches}`;
}

/** `condition` is a further assertion about the headers. */
export function httpBranch(clause: Clause<HttpRule>, condition = ''): Branch {
  const branch = toBranch(clause, condition, false);
  return isTooLarge(branch) ? toBranch(clause, condition, true) : branch;
}

/** A compact branch fails on more long values, and on most paths with an encoded slash. */
function toBranch({ rule, match }: Clause<HttpRule>, condition: string, isCompact: boolean): Branch {
  const { method, host } = match;
  // After CONNECT, nothing is checked. So only a clause that has a method, or no field at all, allows it.
  const anyMethod = Object.keys(match).length === 0 ? ANY_LINE : String.raw`(?!(?i:CONNECT)\n)${ANY_LINE}`;
  const tokens = [
    ...targetTokens(match, isCompact),
    ...(method === undefined ? [anyMethod] : lineTokens(patternToPcre(method).slice(3, -1))),
    host === undefined ? ANY_LINE : String.raw`${patternToPcre(host, true)}(?::\d+)?\n`,
  ];
  const conditions = ruleHeaderMatches(match).flatMap((each) => {
    if (each.secret !== undefined && each.value === undefined) return ['(?!)'];
    return each.mismatch === undefined ? [headerCondition(each, isCompact)] : [];
  });
  if (match.body === 'query') conditions.push(`(?=${skipTo(IS_QUERY)})`);
  if (match.body === 'none') conditions.push(`(?!${skipTo(BODY_HEADER)})`);
  if (host !== undefined) conditions.push(`(?!${skipTo('host:')}${skipTo('host:')})`);
  return { rule, tokens, conditions: conditions.join('') + condition };
}

function targetTokens(rule: HttpRule, isCompact: boolean): string[] {
  const target = compileTarget(rule);
  if (target === undefined) return [ANY_LINE];
  const plain = lineTokens(lineToPcre(target.plain, isCompact));
  const written = lineTokens(lineToPcre(target.encoded, isCompact));
  const isSame = written.join('') === plain.join('');
  const isRefused = !isSame && (isCompact || written[0] === String.raw`(?!)\n`);
  const encoded = isRefused ? [...plain.slice(0, -1), '(?!)'] : written;
  const shared = plain.findIndex((token, at) => token !== encoded[at] || at === plain.length - 1);
  const [ofPlain, ofEncoded] = [plain, encoded].map((tokens) => tokens.slice(shared).join(''));
  const rest = isSame ? ofPlain : `(?(${spellingFlag(SPELLINGS.encodedSlash)})${ofEncoded}|${ofPlain})`;
  const flags = [1, ...target.refused.filter((each) => FLAGGED.includes(each)).map(spellingFlag)];
  return [
    ...target.refused.filter((each) => !FLAGGED.includes(each)).map((each) => `(?!${inPath(each)})`),
    ...plain.slice(0, shared),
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

/** Matches up to the end of the next line with this start. A lazy repeat would need stack for each line. */
export function skipTo(start: string): string {
  return `(?:(?!${start})${ANY_LINE})*+${start}${ANY_LINE}`;
}

/** Has the meaning of `selectsName`. */
export function serverNameBranch({ rule, match }: Clause<string>): Branch {
  if (match === '*') return { rule, tokens: [String.raw`[^\n]++\n`], conditions: '' };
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

/** Splits a sequence into the bytes at its start and the rest. */
function lineTokens(pattern: string): string[] {
  const bytes = pattern.match(LEADING_BYTE) ?? [];
  return [...bytes, String.raw`${pattern.slice(bytes.join('').length)}\n`];
}
