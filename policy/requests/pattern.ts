/**
 * Parses regular expressions in the syntax of RE2 into a tree. A pattern describes a whole value as bytes of UTF-8, and
 * nothing in it matches CR or LF.
 *
 * A user's pattern never reaches a proxy as text. HAProxy uses PCRE and Envoy uses RE2, whose syntaxes differ, and
 * patterns can come from untrusted images. So everything works on the tree: target.ts rewrites the patterns of paths,
 * pcre.ts and re2.ts write a tree for each proxy, and automaton.ts matches it in the agent.
 *
 * For example, `/v[12]/.*` becomes a sequence of four sets of bytes (`/`, `v`, `1` or `2`, `/`) and a repeat, from 0 to
 * infinity, of the set of all bytes except CR and LF.
 */
import { UserError } from '../../base/core/index.ts';
import { ALL_BYTES, byteRange, type ByteSet, namedClass, withBothCases } from './byte-set.ts';

export type Pattern =
  | { kind: 'byte'; set: ByteSet }
  | { kind: 'sequence' | 'choice'; parts: Pattern[] }
  | { kind: 'repeat'; part: Pattern; min: number; max: number }
  /** Matches the empty text: anchors are accepted only where they change nothing. */
  | { kind: 'start' | 'end' };

/**
 * @limit L7 | characters of a regular expression in an HTTP rule, such as its path | The policy file or label with this
 * rule is refused. Split the expression into several rules.
 */
const MAX_LENGTH = 1024;
const MAX_REPEAT = 1000;
const MAX_DEPTH = 20;
/** The largest `patternSize`. PCRE compiles a pattern into at most 64 KB, and needs 33 bytes for a class. */
export const MAX_PATTERN_SIZE = 1500;
export const IN_LINE = ALL_BYTES ^ byteRange(10) ^ byteRange(13);
const REPEAT = /^(?:[*+?]|\{(\d+)(,(\d*))?\})/;
const CONTROLS = new Map(Object.entries({ a: 7, t: 9, n: 10, v: 11, f: 12, r: 13 }));

/**
 * Parses a pattern. Throws UserError POLICY_INVALID with a hint; its message continues a sentence that starts with the
 * pattern.
 */
export function parsePattern(text: string, ignoresCase = false): Pattern {
  if (text.length > MAX_LENGTH) fail(`is longer than ${MAX_LENGTH} characters`, 'write several rules');
  const pattern = new Parser(text, ignoresCase).whole();
  if (patternSize(pattern) > MAX_PATTERN_SIZE)
    fail('repeats too much', 'write * or + instead of large counts');
  checkAnchors(pattern, true, true);
  return pattern;
}

/** Returns the number of bytes, classes and groups, with counted repeats written out. */
export function patternSize(pattern: Pattern): number {
  if (pattern.kind === 'repeat')
    return patternSize(pattern.part) * Math.max(1, pattern.max === Infinity ? pattern.min + 1 : pattern.max);
  return 'parts' in pattern ? pattern.parts.reduce((sum, part) => sum + patternSize(part), 1) : 1;
}

function fail(problem: string, hint: string): never {
  throw new UserError('POLICY_INVALID', problem, { hint });
}

/** Refuses `^` and `$` anywhere but at the ends. `isFirst` and `isLast` say whether the part can only be at that end. */
function checkAnchors(pattern: Pattern, isFirst: boolean, isLast: boolean): void {
  if (pattern.kind === 'start' && !isFirst) misplaced('^');
  if (pattern.kind === 'end' && !isLast) misplaced('$');
  if (pattern.kind === 'repeat')
    checkAnchors(pattern.part, isFirst && pattern.max <= 1, isLast && pattern.max <= 1);
  if (pattern.kind === 'choice') for (const part of pattern.parts) checkAnchors(part, isFirst, isLast);
  if (pattern.kind === 'sequence')
    pattern.parts.forEach((part, at, { length }) =>
      checkAnchors(part, isFirst && at === 0, isLast && at === length - 1),
    );
}

function misplaced(sign: string): never {
  return fail(
    `has ${sign} in the middle`,
    `a pattern always matches the whole value; write \\${sign} for the sign`,
  );
}

function join(kind: 'sequence' | 'choice', parts: Pattern[]): Pattern {
  return parts.length === 1 && parts[0] !== undefined ? parts[0] : { kind, parts };
}

class Parser {
  #rest: string;
  #ignoresCase: boolean;

  constructor(text: string, ignoresCase: boolean) {
    this.#rest = text;
    this.#ignoresCase = ignoresCase;
  }

  whole(): Pattern {
    const pattern = this.#choice(0);
    return this.#rest === '' ? pattern : fail('has ) without (', 'write \\) for the sign');
  }

  /** Consumes the start of the text if it matches. */
  #take(start: RegExp): RegExpExecArray | undefined {
    const found = start.exec(this.#rest) ?? undefined;
    this.#rest = this.#rest.slice(found?.[0].length ?? 0);
    return found;
  }

  #choice(depth: number): Pattern {
    const parts = [this.#sequence(depth)];
    while (this.#take(/^\|/)) parts.push(this.#sequence(depth));
    return join('choice', parts);
  }

  #sequence(depth: number): Pattern {
    const parts: Pattern[] = [];
    while (!/^($|[|)])/.test(this.#rest)) {
      if (this.#flags(/^\(\?(?=[-imsU])([imsU]*)(?:-([imsU]+))?\)/)) continue;
      const quoted = this.#take(/^\\Q(.*?)(?:\\E|$)/s)?.[1];
      const atoms =
        quoted === undefined ? [this.#atom(depth)] : Array.from(quoted, (sign) => this.#literal(sign));
      const last = atoms.pop();
      if (last !== undefined) parts.push(...atoms, this.#repeated(last));
    }
    return join('sequence', parts);
  }

  /** Consumes flags such as `(?i)`. Only `i` has an effect, because a value is one line and is matched as a whole. */
  #flags(start: RegExp): boolean {
    const [found, on = '', off = ''] = this.#take(start) ?? [];
    this.#ignoresCase = (this.#ignoresCase || on.includes('i')) && !off.includes('i');
    return found !== undefined;
  }

  #repeated(part: Pattern): Pattern {
    const [sign, from, comma, to] = this.#take(REPEAT) ?? [];
    if (sign === undefined) return part;
    // A lazy repeat such as `*?` is read as the greedy one, because both match the same whole values.
    this.#take(/^\?/);
    if (REPEAT.test(this.#rest)) fail('has two repeats in a row', 'write .* for any text');
    if (from === undefined)
      return { kind: 'repeat', part, min: sign === '+' ? 1 : 0, max: sign === '?' ? 1 : Infinity };
    const min = Number(from);
    const max = to === '' ? Infinity : Number(comma === undefined ? from : to);
    if (min > max || (to === '' ? min : max) > MAX_REPEAT)
      fail(`has the invalid count ${sign}`, `write {MIN,MAX} with numbers up to ${MAX_REPEAT}`);
    return { kind: 'repeat', part, min, max };
  }

  #atom(depth: number): Pattern {
    if (REPEAT.test(this.#rest))
      fail(`has nothing to repeat before ${this.#rest[0]}`, 'write .* for any text, or \\ before a sign');
    if (this.#rest.startsWith('(')) return this.#group(depth + 1);
    if (this.#take(/^(\^|\\A)/)) return { kind: 'start' };
    if (this.#take(/^(\$|\\z)/)) return { kind: 'end' };
    const set = this.#take(/^\./) ? ALL_BYTES : this.#take(/^\[/) ? this.#class() : this.#shortClass();
    return set === undefined ? this.#literal(this.#character()) : { kind: 'byte', set: set & IN_LINE };
  }

  #group(depth: number): Pattern {
    if (depth > MAX_DEPTH) fail(`has more than ${MAX_DEPTH} levels of groups`, 'write several rules');
    if (/^\(\?<?[=!]/.test(this.#rest))
      fail('looks ahead or behind, which RE2 does not support', 'list what is allowed');
    const outer = this.#ignoresCase;
    if (!this.#flags(/^\(\?([imsU]*)(?:-([imsU]+))?:/) && !this.#take(/^\((\?P?<\w+>|(?!\?))/))
      fail('has an unknown kind of group', 'write (...), or (?i) to ignore case');
    const pattern = this.#choice(depth);
    this.#ignoresCase = outer;
    return this.#take(/^\)/)
      ? pattern
      : fail('has ( without )', 'close the group, or write \\( for the sign');
  }

  #class(): ByteSet {
    const isNegated = this.#take(/^\^/) !== undefined;
    let set = 0n;
    do {
      if (this.#rest === '') fail('has [ without ]', 'close the class, or write \\[ for the sign');
      set |= this.#posixClass() ?? this.#shortClass() ?? this.#range();
    } while (!this.#take(/^\]/));
    return this.#cased(set, isNegated);
  }

  #range(): ByteSet {
    const first = this.#character().codePointAt(0) ?? 0;
    const last = this.#take(/^-(?!\]|$)/) ? (this.#character().codePointAt(0) ?? 0) : first;
    if (first > last) fail('has a range that runs backwards', 'write - last in a class for the sign');
    if (last > 127) fail('has a class with a character outside ASCII', 'write alternatives, as in (ä|ö)');
    return byteRange(first, last);
  }

  #posixClass(): ByteSet | undefined {
    const [found, not, name = ''] = this.#take(/^\[:(\^?)(\w+):\]/) ?? [];
    if (found === undefined) return undefined;
    const set = namedClass(name) ?? fail(`has the unknown class ${found}`, 'write one such as [:alnum:]');
    return this.#cased(set, not === '^');
  }

  #shortClass(): ByteSet | undefined {
    const found = this.#take(/^\\[dsw]/i)?.[0];
    if (found === undefined) return undefined;
    return this.#cased(namedClass(found.toLowerCase()) ?? 0n, found !== found.toLowerCase());
  }

  /** Adds the other case of each letter while case is ignored, and then negates the set if required. */
  #cased(set: ByteSet, isNegated = false): ByteSet {
    return (this.#ignoresCase ? withBothCases(set) : set) ^ (isNegated ? ALL_BYTES : 0n);
  }

  #literal(character: string): Pattern {
    const sets = Array.from(Buffer.from(character), (byte) => this.#cased(byteRange(byte)) & IN_LINE);
    return join(
      'sequence',
      sets.map((set) => ({ kind: 'byte', set })),
    );
  }

  #character(): string {
    const plain = this.#take(/^(?:([^\\])|\\([ -/:-@[-`{-~]))/u);
    return plain === undefined ? this.#escape() : (plain[1] ?? plain[2] ?? '');
  }

  #escape(): string {
    const [, short, long = short] = this.#take(/^\\x(?:([\da-fA-F]{2})|\{([\da-fA-F]{1,5})\})/) ?? [];
    if (long !== undefined) return String.fromCodePoint(Number.parseInt(long, 16));
    const octal = this.#take(/^\\(0[0-7]{0,2}|[1-7][0-7]{1,2})/)?.[1];
    if (octal !== undefined) return String.fromCodePoint(Number.parseInt(octal, 8));
    const sign = this.#take(/^\\(.?)/su)?.[1] ?? '';
    if (/[1-9kg]/.test(sign)) fail('has a backreference, which RE2 does not support', 'repeat the text');
    if (sign === '') fail('ends with \\', 'write \\\\ for the sign');
    return String.fromCodePoint(
      CONTROLS.get(sign) ?? fail(`has \\${sign}, which is not supported`, 'write a class such as [a-z]'),
    );
  }
}
