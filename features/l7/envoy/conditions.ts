/**
 * Translates weir's rules on HTTP requests and TLS server names into conditions of Envoy's RBAC filters, which Envoy
 * calls permissions. This is for hosts with `proxy-engine: envoy`. For example, `GET /public/.*` becomes regular
 * expressions on the headers `:method` and `:path`. decisions.ts combines the conditions into verdicts.
 *
 * A condition must match the same requests as weir's own matcher. That includes refusing paths that a server could
 * resolve to something that the rule does not allow, such as `/public/../admin`.
 */
import { complementToRe2, ruleHeaderMatches, literalToPcre, NO_SNI } from '../../../policy/index.ts';
import { patternToRe2, SPELLINGS, compileTarget } from '../../../policy/index.ts';
import type { HeaderMatch, HttpRule, Spelling } from '../../../policy/index.ts';

export type Condition = object;

export const ALWAYS: Condition = { any: true };
export const not = (condition: Condition): Condition => ({ not_rule: condition });
export const all = (rules: Condition[]): Condition =>
  rules.length === 0 ? ALWAYS : { and_rules: { rules } };
export const some = (rules: Condition[]): Condition =>
  rules.length === 0 ? not(ALWAYS) : { or_rules: { rules } };

/** Returns the condition that a header matches. Envoy tries each value of a repeated header, and one match is enough. */
function header(name: string, regex: string): Condition {
  return { header: { name, string_match: { safe_regex: { regex } } } };
}

/** The cached patterns for the values that a header match does not accept, because each `weir status` checks all rules. */
const complements = new Map<string, string | undefined>();
const MAX_COMPLEMENTS = 10_000;

const CONNECT = header(':method', '(?i)CONNECT');

/**
 * Holds for requests with several hosts, which only the rule without any field (`{}`) allows. Envoy joins several
 * hosts with commas, and a server could choose any of them.
 */
export const IS_AMBIGUOUS = header(':authority', '.*,.*');
const HAS_ENCODED_SLASH = header(':path', pathsWithSpelling([SPELLINGS.encodedSlash]));

/**
 * Returns a pattern for the request targets whose path has one of these spellings: unusual forms, such as `..` or
 * `%2F`, that a server may interpret differently than the rule does.
 */
function pathsWithSpelling(spellings: readonly Spelling[]): string {
  return `[^?]*(?:${spellings.map((each) => each.regex(String.raw`(?:\?|$)`)).join('|')}).*`;
}

/**
 * Returns a condition that is equivalent to `decideHttp`, the policy's own matcher, if the request is not ambiguous and
 * Envoy supports the rule.
 */
export function httpCondition(rule: HttpRule): Condition {
  const { method, host } = rule;
  return all([
    method === undefined ? not(CONNECT) : header(':method', patternToRe2(method)),
    ...targetConditions(rule),
    ...(host === undefined ? [] : [header(':authority', String.raw`${patternToRe2(host, true)}(?::\d+)?`)]),
    ...ruleHeaderMatches(rule).flatMap(headerConditions),
  ]);
}

/**
 * Returns the conditions on the request target (path and query): it must match the rule's pattern, and have no spelling
 * that the rule refuses. A path with `%2F` must match a pattern of its own, `target.encoded`. The target of CONNECT is
 * its authority.
 */
function targetConditions(rule: HttpRule): Condition[] {
  const target = compileTarget(rule);
  if (target === undefined) return [];
  const plain = patternToRe2(target.plain);
  const mayConnect =
    rule.method !== undefined && new RegExp(`^${patternToRe2(rule.method)}$`).test('CONNECT');
  const fits = some([
    all([header(':path', plain), not(HAS_ENCODED_SLASH)]),
    all([HAS_ENCODED_SLASH, header(':path', patternToRe2(target.encoded))]),
    ...(mayConnect ? [all([CONNECT, header(':authority', plain)])] : []),
  ]);
  const refused = pathsWithSpelling([SPELLINGS.parent, SPELLINGS.badEscape, ...target.refused]);
  return [fits, not(header(':path', `${refused}|.*#.*`))];
}

/**
 * Returns the conditions that every value of a header matches. Envoy can only test whether some value matches, so they
 * say that the header is present, and that no value matches the complement.
 */
function headerConditions(match: HeaderMatch): Condition[] {
  const name = match.name === 'host' ? ':authority' : match.name;
  const none = otherValues(match).map((others) => not(others === undefined ? ALWAYS : header(name, others)));
  return [{ header: { name, present_match: true } }, ...none];
}

/**
 * Returns the complements of a header match: patterns for all values that its `value` or `regex` does not accept. A
 * pattern that would be too large is undefined.
 */
export function otherValues({ value, regex }: HeaderMatch): (string | undefined)[] {
  return [
    ...(value === undefined ? [] : [complementPattern({ value })]),
    ...(regex === undefined ? [] : [complementPattern({ regex })]),
  ];
}

function complementPattern(match: Pick<HeaderMatch, 'value' | 'regex'>): string | undefined {
  const key = JSON.stringify(match);
  if (complements.size > MAX_COMPLEMENTS) complements.clear();
  if (!complements.has(key)) complements.set(key, complementToRe2(match));
  return complements.get(key);
}

/**
 * Returns the condition that the TLS server name matches a pattern, as `selectsName` decides it: `*` matches within one
 * DNS label, and a leading `**.` one or more labels. Envoy has the server name in lower case.
 */
export function nameCondition(pattern: string): Condition {
  if (pattern === '') return not(ALWAYS);
  if (pattern === NO_SNI) return not(nameCondition('*'));
  if (pattern === '*') return serverName('(?s).+');
  if (!pattern.includes('*')) return { requested_server_name: { exact: pattern } };
  const isDeep = pattern.startsWith('**.');
  const rest = pattern
    .slice(isDeep ? 3 : 0)
    .split(/\*+/)
    .map(literalToPcre)
    .join(String.raw`[\w-]*`);
  const labels = isDeep ? String.raw`(?:[\w-]+\.)+` : '';
  return all([serverName(labels + rest), serverName(String.raw`[\w-]+(?:\.[\w-]+)*`)]);
}

function serverName(regex: string): Condition {
  return { requested_server_name: { safe_regex: { regex } } };
}
