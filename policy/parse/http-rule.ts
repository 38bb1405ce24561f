/** Parses one element of `rules.http` in a policy file: the method, path, host and headers that a request must have. */
import { asciiName } from '../../base/core/index.ts';
import { ruleHeaderMatches } from '../requests/http.ts';
import { MAX_PATTERN_SIZE, parsePattern, patternSize } from '../requests/pattern.ts';
import { literalToPcre, patternToPcre } from '../requests/pcre.ts';
import type { HttpRule } from '../rule.ts';
import type { Field } from './field.ts';
import { parseHeader, parseHeaderMatch } from './header-match.ts';
import { parsePatternText } from './pattern-text.ts';
import { members } from './shape.ts';

/**
 * @limit L7 | elements of `headers` and `headerMatches` together, in one HTTP rule of a policy file | The file is not
 * imported (POLICY_INVALID).
 */
const MAX_HEADERS = 16;
/**
 * The longest total of a rule's patterns and values, written for PCRE. The proxy takes a rule as one line of at most 16
 * KB.
 */
const MAX_WRITTEN = 6000;

/** Parses an HTTP rule. Empty texts and lists are omitted, because Cilium treats them as absent. */
export function parseHttpRule(field: Field): HttpRule {
  const parts = members(field, { known: ['method', 'path', 'host', 'headers', 'headerMatches'] });
  const [method, path, host] = [parts.method, parts.path, parts.host].map(parsePatternText);
  const [literals = [], matches = []] = [parts.headers?.list(), parts.headerMatches?.list()];
  if (literals.length + matches.length > MAX_HEADERS)
    field.fail(`has more than ${MAX_HEADERS} headers`, 'remove some of them');
  const rule = {
    ...(method && { method }),
    ...(path && { path }),
    ...(host && { host: asciiHost(host) }),
    ...(literals.length > 0 && { headers: literals.map(parseHeader) }),
    ...(matches.length > 0 && { headerMatches: matches.map(parseHeaderMatch) }),
  };
  return isTooLarge(rule) ? field.fail('is too large', 'write shorter patterns, or several rules') : rule;
}

/** Converts the non-ASCII DNS labels in a host pattern to Punycode, as in `.*\.bücher\.example`. */
function asciiHost(pattern: string): string {
  return pattern.replaceAll(/(?<=^\^?|\.|\|)[-\p{L}\p{M}\p{N}]+(?=\\?\.(?![*+?{])|[:|$]|\(:|$)/gu, (label) =>
    // Appending `.a` makes a whole name of the label for `asciiName`. It is cut off again.
    asciiName(`${label}.a`).slice(0, -2),
  );
}

/** Whether the conditions of a rule together are too large for the proxy. Throws as `parsePattern`. */
export function isTooLarge(rule: HttpRule): boolean {
  const headers = ruleHeaderMatches(rule);
  const patterns = [rule.method, rule.path, rule.host, ...headers.map(({ regex }) => regex)].filter(
    (text) => text !== undefined,
  );
  const written = [
    ...patterns.map((text) => patternToPcre(text)),
    ...headers.map(({ name, value = '' }) => literalToPcre(name + value)),
  ];
  const size = patterns.reduce((sum, text) => sum + patternSize(parsePattern(text)), 0);
  return size > MAX_PATTERN_SIZE || written.join('').length > MAX_WRITTEN;
}
