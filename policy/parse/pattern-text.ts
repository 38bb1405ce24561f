/**
 * Checks a regular expression in a policy file, such as the `path` of an HTTP rule. `weir policy import` then reports
 * an invalid one with its line (`Field.fail`), before it can reach a proxy.
 */
import { UserError } from '../../base/core/index.ts';
import { parsePattern } from '../requests/pattern.ts';
import { type Field, quote } from './field.ts';

/** Returns a valid regular expression, or the empty text for an absent field. */
export function parsePatternText(field: Field | undefined): string {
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
