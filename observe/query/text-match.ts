/**
 * Matches the texts of flows against the globs and regular expressions in filters, such as `--fqdn "*.example.com"`.
 * Nothing here backtracks, so no pattern can hang the agent.
 */
import { UserError } from '../../base/core/index.ts';
// past the index: `weir observe` loads this file, and needs only the patterns of policy/
import { compileAutomaton } from '../../policy/requests/automaton.ts';
import { parsePattern, type Pattern } from '../../policy/requests/pattern.ts';

export type TextTest = (text: string) => boolean;

export function invalidValue(value: string, what: string, hint: string): UserError {
  const shown = JSON.stringify(value.length > 60 ? `${value.slice(0, 57)}...` : value);
  return new UserError('REQUEST_INVALID', `${shown} is not ${what}`, { hint });
}

/** Matches a whole text in any letter case; `*` stands for any characters. */
export function globTest(glob: string): TextTest {
  const [start = '', ...middle] = glob.toLowerCase().split('*');
  const end = middle.pop();
  return (original) => {
    const text = original.toLowerCase();
    if (end === undefined) return text === start;
    let at = start.length;
    for (const part of middle) {
      const found = text.indexOf(part, at);
      if (found < 0) return false;
      at = found + part.length;
    }
    return text.startsWith(start) && text.endsWith(end) && at <= text.length - end.length;
  };
}

/**
 * Adds `.*` at one side of a pattern, unless it has an anchor there. The automaton matches whole texts, and a filter must
 * match any part.
 */
function withWildcardAt(pattern: Pattern, side: 'start' | 'end'): Pattern {
  if (pattern.kind === side) return pattern;
  if (pattern.kind === 'choice')
    return { kind: 'choice', parts: pattern.parts.map((part) => withWildcardAt(part, side)) };
  if (pattern.kind === 'sequence' && pattern.parts.length > 0) {
    const at = side === 'start' ? 0 : -1;
    return { kind: 'sequence', parts: pattern.parts.with(at, withWildcardAt(pattern.parts.at(at)!, side)) };
  }
  const any = parsePattern('.*');
  return { kind: 'sequence', parts: side === 'start' ? [any, pattern] : [pattern, any] };
}

/** Looks for a pattern in the syntax of RE2 anywhere in a text. */
export function patternTest(pattern: string, ignoresCase = false): TextTest {
  if (!ignoresCase && /^[\w/=:-]+$/.test(pattern)) return (text) => text.includes(pattern);
  try {
    return compileAutomaton(
      withWildcardAt(withWildcardAt(parsePattern(pattern, ignoresCase), 'start'), 'end'),
    );
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    throw invalidValue(pattern, `a pattern: it ${error.message}`, error.hint ?? 'use the syntax of RE2');
  }
}
