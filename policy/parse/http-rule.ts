import { UserError } from '../../base/index.ts';
import { headerMatchesOf } from '../requests/http.ts';
import { MAX_PATTERN_SIZE, parsePattern, sizeOf } from '../requests/pattern.ts';
import { literalToPcre, patternToPcre } from '../requests/pcre.ts';
import type { HeaderMatch, HttpRule } from '../rule.ts';
import { type Field, quote } from './field.ts';
import { members } from './shape.ts';

const HEADER_NAME = /^[-\w!#$%&'*+.^`|~]{1,256}$/;
const MAX_HEADERS = 16;
const MAX_VALUE = 1024;
/** Of all patterns and values of a rule for PCRE. The proxy takes a rule as one line of at most 16 KB. */
const MAX_WRITTEN = 6000;

/** Leaves out empty texts and lists, which Cilium reads as absent. */
export function parseHttpRule(field: Field): HttpRule {
  const parts = members(field, { known: ['method', 'path', 'host', 'headers', 'headerMatches'] });
  const [method, path, host] = [parts.method, parts.path, parts.host].map(parsePatternText);
  const [literals = [], matches = []] = [parts.headers?.list(), parts.headerMatches?.list()];
  if (literals.length + matches.length > MAX_HEADERS)
    field.fail(`has more than ${MAX_HEADERS} headers`, 'remove some of them');
  const rule = {
    ...(method && { method }),
    ...(path && { path }),
    ...(host && { host }),
    ...(literals.length > 0 && { headers: literals.map(parseHeader) }),
    ...(matches.length > 0 && { headerMatches: matches.map(parseHeaderMatch) }),
  };
  return isTooLarge(rule) ? field.fail('is too large', 'write shorter patterns, or several rules') : rule;
}

/** Whether the proxy cannot take all conditions of a rule together. Throws as `parsePattern`. */
export function isTooLarge(rule: HttpRule): boolean {
  const headers = headerMatchesOf(rule);
  const patterns = [rule.method, rule.path, rule.host, ...headers.map(({ regex }) => regex)].filter(
    (text) => text !== undefined,
  );
  const written = [
    ...patterns.map((text) => patternToPcre(text)),
    ...headers.map(({ name, value = '' }) => literalToPcre(name + value)),
  ];
  const size = patterns.reduce((sum, text) => sum + sizeOf(parsePattern(text)), 0);
  return size > MAX_PATTERN_SIZE || written.join('').length > MAX_WRITTEN;
}

function parsePatternText(field: Field | undefined): string {
  if (field === undefined) return '';
  if (field.isList()) field.fail('is a list', 'write one pattern in quotes, such as "GET|HEAD" or "[0-9]+"');
  const text = field.numberOrText();
  if (/[\r\n]/.test(text)) field.fail(`${quote(text)} has a line break`, 'write it in one line');
  try {
    parsePattern(text);
    return text;
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    return field.fail(`the pattern ${quote(text)} ${error.message}`, error.hint ?? '');
  }
}

function parseHeader(field: Field): string {
  // YAML reads `- Name: value` without quotes as an object.
  const [entry, second] = field.isObject() ? field.entries() : [];
  if (second !== undefined || /^(name|value|regex)$/i.test(entry?.[0] ?? ''))
    field.fail('is an object', 'write "Name: value" in quotes, or use headerMatches');
  const text = entry === undefined ? field.text().trim() : `${entry[0]}: ${entry[1].numberOrText()}`;
  const [{ name, value = '' } = { name: '' }] = headerMatchesOf({ headers: [text] });
  if (!HEADER_NAME.test(name)) field.fail(`${quote(text)} is not a header`, 'write "Name" or "Name: value"');
  checkValue(field, value);
  return text;
}

function parseHeaderMatch(field: Field): HeaderMatch {
  const parts = members(field, {
    known: ['name', 'value', 'regex'],
    unsupported: { secret: 'secrets are', mismatch: 'actions on a mismatch are' },
  });
  if (parts.name === undefined) return field.fail('has no name', 'write {name, value} or {name, regex}');
  const name = parts.name.text();
  if (!HEADER_NAME.test(name))
    parts.name.fail(`${quote(name)} is not the name of a header`, 'write a name such as X-Token');
  if (parts.value && parts.regex) parts.regex.fail('cannot be combined with value', 'remove one of them');
  const [value, regex] = [parts.value?.numberOrText().trim() ?? '', parsePatternText(parts.regex)];
  checkValue(parts.value ?? field, value);
  return { name, ...(value && { value }), ...(regex && { regex }) };
}

/** Does not show the value, which may be a secret. */
function checkValue(field: Field, value: string): void {
  if (value.length > MAX_VALUE || /[^\P{Cc}\t]/u.test(value))
    field.fail('is not a valid value of a header', `write one line of at most ${MAX_VALUE} characters`);
}
