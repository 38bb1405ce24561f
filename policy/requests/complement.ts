/**
 * Writes a pattern for the Envoy proxy that matches all values that a given text or regular expression does not match.
 * For example, Envoy's configuration needs one for "an Upgrade header other than `websocket`". Envoy's regular
 * expressions are RE2, which has no syntax for such a negation, so deterministic.ts computes it.
 */
import type { HeaderMatch } from '../rule.ts';
import { byteRange } from './byte-set.ts';
import { type Style, writeDeterministic } from './deterministic.ts';
import { parsePattern, type Pattern } from './pattern.ts';
import { setToRe2 } from './re2.ts';

const STYLE: Style = {
  maxStates: 2_000,
  maxLength: 100_000,
  isComplement: true,
  set: setToRe2,
  loop: (pattern) => `(?:${pattern})*`,
};

/** Returns a pattern for RE2 over bytes, or undefined if it would be too large. Throws as `parsePattern`. */
export function complementToRe2({
  value = '',
  regex,
}: Pick<HeaderMatch, 'value' | 'regex'>): string | undefined {
  const written = writeDeterministic(regex === undefined ? literal(value) : parsePattern(regex), STYLE);
  return written === undefined ? undefined : `(?:${written})`;
}

function literal(text: string): Pattern {
  const parts = Array.from(Buffer.from(text), (byte): Pattern => ({ kind: 'byte', set: byteRange(byte) }));
  return { kind: 'sequence', parts };
}
