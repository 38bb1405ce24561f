/**
 * Writes the regular expressions of HTTP rules, such as a `path`, for the configuration of the Envoy proxy. A user's
 * pattern never reaches Envoy as text: it is parsed (pattern.ts) and written again here, in the syntax of RE2 over
 * bytes (Latin-1). The result is matched against a whole value.
 */
import type { ByteSet } from './byte-set.ts';
import { parsePattern, type Pattern } from './pattern.ts';
import { writeSet } from './pcre.ts';

/** Returns a group without captures. Throws as `parsePattern`. */
export function patternToRe2(pattern: string | Pattern, ignoresCase = false): string {
  return `(?:${write(typeof pattern === 'string' ? parsePattern(pattern, ignoresCase) : pattern)})`;
}

/** Writes a set as pcre.ts does, except for the empty and the full set, whose forms there are not valid in RE2. */
export function setToRe2(set: ByteSet): string {
  return writeSet(set).replace(/^\(\?!\)$|^\[\^\]$/, () =>
    set === 0n ? String.raw`[^\x00-\xff]` : String.raw`[\x00-\xff]`,
  );
}

function write(pattern: Pattern): string {
  if (pattern.kind === 'byte') return setToRe2(pattern.set);
  if (pattern.kind === 'repeat') {
    // RE2 refuses nested counts whose product exceeds 1,000, so all are written out.
    const { part, min, max } = pattern;
    const atom = part.kind === 'byte' ? write(part) : `(?:${write(part)})`;
    return atom.repeat(min) + (max === Infinity ? `${atom}*` : `${atom}?`.repeat(max - min));
  }
  if (!('parts' in pattern)) return '';
  const parts = pattern.parts.map(write);
  return pattern.kind === 'choice' ? `(?:${parts.join('|')})` : parts.join('');
}
