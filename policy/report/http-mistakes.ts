/** Finds HTTP rules that are valid, but probably match other requests than they are meant to. */
import { quote } from '../parse/field.ts';
import { ruleHeaderMatches } from '../requests/http.ts';
import type { HeaderMatch, HttpRule } from '../rule.ts';

const LIKE_PATTERN = /\.[*+]|\][*+{]|\\[dws]|\[\w-\w|^\^|\(\w+\|\w+/;
/** `/*` repeats the slash. */
const GLOB = /(?<![\\[^])\/\*(?=$|[/.])/;

/** Returns one line for each likely mistake. */
export function findHttpMistakes(rule: HttpRule): string[] {
  const { method = '', path = '' } = rule;
  const mistakes = ruleHeaderMatches(rule).flatMap(headerMistake);
  if (GLOB.test(path)) {
    const meant = path.replace(new RegExp(`${GLOB.source}(\\.)?`, 'g'), (_, dot) => (dot ? '/.*\\.' : '/.*'));
    mistakes.push(`the path ${path} is a regular expression, in which /* means only slashes; write ${meant}`);
  }
  if (/^[\w-]+(\/|$)/.test(path)) mistakes.push(`the path ${path} matches no request; write /${path}`);
  if (/\/\{[a-z_]\w*\}/i.test(path))
    mistakes.push(`the path ${path} has no variables; write [^/]+ for a segment`);
  if (/\w\?\w+=/.test(path))
    mistakes.push(`in the path ${path}, ? makes a letter optional; write \\? before the query`);
  else if (/[*+][^/]*[=&]/.test(path) && !path.includes('?'))
    mistakes.push(`the path ${path} matches only before the query; write \\? where the query begins`);
  if (/^[a-z|]+$/i.test(method) && method !== method.toUpperCase())
    mistakes.push(`the method ${method} is case-sensitive; write ${method.toUpperCase()}`);
  if (/^[a-z]+([\s,]+[a-z]+)+$/i.test(method))
    mistakes.push(`the method ${quote(method)} matches no request; write ${method.replace(/[\s,]+/g, '|')}`);
  return mistakes;
}

function headerMistake({ name, value = '', secret, mismatch }: HeaderMatch): string[] {
  const isLiteral = secret !== undefined || mismatch === 'ADD' || mismatch === 'REPLACE';
  if (isLiteral || !LIKE_PATTERN.test(value)) return [];
  const form = `headerMatches: [{name: ${name}, regex: ${JSON.stringify(value)}}]`;
  return [`the value of the header ${name} is compared literally; for a pattern, write ${form}`];
}
