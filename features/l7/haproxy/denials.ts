/**
 * Writes the entries of `weir.egress-deny` as the first step of a request. HAProxy cannot tell a pattern that does not
 * match from one on which PCRE gives up. So a request passes only by matching the pattern for none of the entries.
 */
import {
  type Denials,
  deniedMethods,
  deniedPaths,
  type DeniedSite,
  hasRequest,
  hostPattern,
  lineToPcre,
  patternToPcre,
  SPELLED,
} from '../../../policy/index.ts';
import { AUTHORITY, skipTo } from './branch.ts';
import { isTooLarge } from './combine.ts';

/** In a result, the text of the entry follows it in base64url, for the answer. */
export const BEFORE_ENTRY = ':';

const LINE = String.raw`[^\n]*+\n`;
const hasHeader = (start: string): string => `(?=(?:${LINE}){3}${skipTo(start)})`;
const TYPE = String.raw`content-type:\x20`;
const IS_FORM = [
  `(?!(?:${LINE}){3}${skipTo(TYPE)})`,
  hasHeader(String.raw`${TYPE}(?:${SPELLED.formType}|\r)`),
  `(?=(?:${LINE}){3}${skipTo(TYPE)}${skipTo(TYPE)})`,
].join('|');
/** Assertions at the start of the target: the request may have any method, any path, or any host. */
const ANY_METHOD = String.raw`${hasHeader(`${SPELLED.methodHeader}:`)}|(?=${SPELLED.methodParameter})|(?=${LINE}POST\n)(?:${IS_FORM})`;
const ANY_PATH = `${hasHeader(`${SPELLED.pathHeader}:`)}|(?=${AUTHORITY}${SPELLED.anyPath})`;
const ANY_HOST = String.raw`(?=(?:${LINE}){3}${skipTo('host:')}${skipTo('host:')})|(?=[a-z][^\n]*+\n${LINE}\n)`;
/** Sets the groups 1 to 3 for these. */
const FLAGS = [ANY_METHOD, ANY_PATH, ANY_HOST].map((condition) => `(?>(?:${condition})()|)`).join('');

export interface DenialPatterns {
  /** For the keys that no entry matches. Undefined if it is too large. */
  none: string | undefined;
  /** For each entry, with the end of its result. */
  entries: { pattern: string; rule: number; note: string }[];
}

/** The patterns follow the first line of the key. For a handshake, an entry with a request stands for its whole name. */
export function denialPatterns(denials: Denials, isHttp: boolean): DenialPatterns {
  const start = isHttp ? `(?i)${FLAGS}` : '';
  const patterns = denials.map(({ match }) => (isHttp ? requestPattern(match) : namePattern(match)));
  // one test of the host for all entries without a request keeps the pattern small
  const names = denials.flatMap(({ match }) => (isHttp && !hasRequest(match) ? match.name : []));
  const others = patterns.filter((_, at) => !isHttp || hasRequest(denials[at]!.match));
  const none = `${start}(?!${[...(names.length > 0 ? [hasHost(names)] : []), ...others].join('|')})`;
  return {
    none: isTooLarge({ rule: 0, tokens: [none], conditions: '' }) ? undefined : none,
    entries: denials.map(({ rule, match }, at) => {
      const text = Buffer.from(match.text.replaceAll(/[^ -~]/g, '?')).toString('base64url');
      return { pattern: start + patterns[at], rule, note: isHttp ? BEFORE_ENTRY + text : '' };
    }),
  };
}

function namePattern({ name }: DeniedSite): string {
  return String.raw`${patternToPcre(hostPattern(name))}\n`;
}

function hasHost(names: readonly string[]): string {
  const hosts = names.map((name) => patternToPcre(hostPattern(name))).join('|');
  return String.raw`(?(3)|(?=${LINE}${LINE}(?:${hosts})(?::\d*)?\n))`;
}

function requestPattern({ name, method, path }: DeniedSite): string {
  return [
    hasHost([name]),
    method === undefined ? '' : String.raw`(?(1)|(?=${LINE}(?:${deniedMethods(method)})\n))`,
    path === undefined
      ? ''
      : String.raw`(?(2)|${AUTHORITY}${lineToPcre(deniedPaths(path, false), true)}[?\n])`,
  ].join('');
}
