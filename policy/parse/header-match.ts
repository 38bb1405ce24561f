/**
 * Parses the two fields with which an HTTP rule in a policy file checks headers. `headers` has texts such as `"X-Token:
 * abc"`. `headerMatches` has objects that compare a header with a value, a regular expression or a secret. Their field
 * `mismatch` makes the proxy add, replace, delete or log a header that does not match, instead of denying the request.
 */
import { suggest } from '../nearest-name.ts';
import { ruleHeaderMatches } from '../requests/http.ts';
import type { HeaderMatch } from '../rule.ts';
import { type Field, quote } from './field.ts';
import { parsePatternText } from './pattern-text.ts';
import { parseSecretName } from './secret.ts';
import { members } from './shape.ts';

const HEADER_NAME = /^[-\w!#$%&'*+.^`|~]{1,256}$/;
const MAX_VALUE = 1024;
const ACTIONS = ['ADD', 'REPLACE', 'DELETE', 'LOG'] as const;
/** The headers that frame a request. If a rule changed one, the server could see other requests than the proxy checked. */
export const FRAMING = `connection content-length expect http2-settings keep-alive proxy-connection te trailer
  transfer-encoding upgrade`.split(/\s+/);

export function parseHeader(field: Field): string {
  // YAML reads `- Name: value` without quotes as an object.
  const [entry, second] = field.isObject() ? field.entries() : [];
  if (second !== undefined || /^(name|value|regex)$/i.test(entry?.[0] ?? ''))
    field.fail('is an object', 'write "Name: value" in quotes, or use headerMatches');
  const text = entry === undefined ? field.text().trim() : `${entry[0]}: ${entry[1].numberOrText()}`;
  const [{ name, value = '' } = { name: '' }] = ruleHeaderMatches({ headers: [text] });
  if (!HEADER_NAME.test(name)) field.fail(`${quote(text)} is not a header`, 'write "Name" or "Name: value"');
  checkValue(field, value);
  return text;
}

export function parseHeaderMatch(field: Field): HeaderMatch {
  const parts = members(field, { known: ['name', 'value', 'regex', 'secret', 'mismatch'] });
  if (parts.name === undefined) return field.fail('has no name', 'write {name, value} or {name, regex}');
  const name = parts.name.text();
  if (!HEADER_NAME.test(name))
    parts.name.fail(`${quote(name)} is not the name of a header`, 'write a name such as X-Token');
  const match = { name, ...parseExpected(parts) };
  const mismatch = parts.mismatch && parseAction(parts.mismatch, match);
  return { ...match, ...(mismatch && { mismatch }) };
}

function parseExpected(parts: { value?: Field; regex?: Field; secret?: Field }): Omit<HeaderMatch, 'name'> {
  for (const other of ['value', 'secret'] as const)
    if (parts[other]) parts.regex?.fail(`cannot be combined with ${other}`, 'remove one of them');
  const [value, regex] = [parts.value?.numberOrText().trim() ?? '', parsePatternText(parts.regex)];
  if (parts.value) checkValue(parts.value, value);
  const secret = parts.secret && parseSecretName(parts.secret);
  return { ...(value && { value }), ...(regex && { regex }), ...(secret && { secret }) };
}

function parseAction(field: Field, { name, value, regex, secret }: HeaderMatch): HeaderMatch['mismatch'] {
  const text = field.text();
  if (text === '') return undefined;
  const action = ACTIONS.find((each) => each === text.toUpperCase());
  if (action === undefined)
    field.fail(`${quote(text)} is not an action`, suggest(text.toUpperCase(), ACTIONS));
  if (action === 'LOG') return action;
  const lower = name.toLowerCase();
  if (lower === 'host' || FRAMING.includes(lower))
    field.fail(
      `cannot change ${name}, which ${lower === 'host' ? 'names the server' : 'frames the request'}`,
      'write LOG, or remove mismatch to deny other values',
    );
  if (value !== undefined || secret !== undefined) return action;
  if (action !== 'DELETE') field.fail(`${action} has no value to set`, 'add value or secret, without regex');
  if (regex === undefined)
    field.fail('DELETE has no effect, because every value matches', 'add the value, secret or regex to keep');
  return action;
}

/** Checks a header's value. The error does not show it, because it may be a secret. */
function checkValue(field: Field, value: string): void {
  if (value.length > MAX_VALUE || /[^\P{Cc}\t]/u.test(value))
    field.fail('is not a valid value of a header', `write one line of at most ${MAX_VALUE} characters`);
}
