/**
 * Random patterns in the whole grammar of RE2 that weir accepts. Each comes with its meaning as a regular expression of
 * JavaScript, and with examples. It uses nothing of the code under test.
 */
import * as fc from '../../base/core/random.test-support.ts';

interface Piece {
  text: string;
  /** Returns the source of an equivalent expression on bytes. */
  source(ignoresCase: boolean): string;
  /** Returns a text that matches, or nearly does. */
  example(next: () => number): string;
}

export interface RandomPattern {
  text: string;
  /** Whether the whole value matches, without regard to how servers read a path. */
  matches(value: string): boolean;
  examples: string[];
}

/** What examples have in the place of a class. Servers remove or decode much of it. */
const FILLERS = ['a', 'b', 'A', '1', '_', '-', '.', '.', '.', '/', ';', '?', '%2e', '%2F', '%3B', '%5F'];
/** JavaScript backtracks, which takes too long for nested repeats on longer texts. */
const MAX_EXAMPLE = 10;
const BYTES = Array.from({ length: 256 }, (_, code) => String.fromCodePoint(code));
const toBytes = (text: string): string => Buffer.from(text).toString('latin1');
const escaped = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;
const pick = <T>(list: readonly T[], next: () => number): T => list[next() % list.length]!;

/** `same` is the class in JavaScript. No class has the end of a line. */
function byteClass(text: string, same = text): Piece {
  const [exact, folded] = ['', 'i'].map((flags) => {
    const regex = new RegExp(`^(?![\\r\\n])${same}$`, `s${flags}`);
    return BYTES.filter((byte) => regex.test(byte));
  }) as [string[], string[]];
  const fillers = FILLERS.filter((filler) => Array.from(filler).every((byte) => exact.includes(byte)));
  return {
    text,
    source: (ignoresCase) => `[${(ignoresCase ? folded : exact).map(escaped).join('')}]`,
    example: (next) => pick(fillers.length > 0 ? fillers : [exact[0] ?? ''], next),
  };
}

function literal(value: string, text = value): Piece {
  const cases = (byte: string): string =>
    /[a-z]/i.test(byte) ? byte.toLowerCase() + byte.toUpperCase() : escaped(byte);
  return {
    text,
    source: (ignoresCase) =>
      Array.from(toBytes(value), (byte) => (ignoresCase ? `[${cases(byte)}]` : escaped(byte))).join(''),
    example: (next) => (next() % 8 === 7 ? value.toUpperCase() : value),
  };
}

function sequence(parts: Piece[]): Piece {
  return {
    text: parts.map(({ text }) => text).join(''),
    source: (ignoresCase) => parts.map((part) => part.source(ignoresCase)).join(''),
    example: (next) => parts.map((part) => part.example(next)).join(''),
  };
}

function choice(parts: Piece[]): Piece {
  return {
    text: parts.map(({ text }) => text).join('|'),
    source: (ignoresCase) => parts.map((part) => part.source(ignoresCase)).join('|'),
    example: (next) => pick(parts, next).example(next),
  };
}

/** The starts of groups, and whether they turn `i` on or off. */
const GROUPS: Record<string, boolean | undefined> = {
  ...{ '(': undefined, '(?:': undefined, '(?P<n>': undefined, '(?<n>': undefined, '(?msU:': undefined },
  ...{ '(?i:': true, '((?i)': true, '(?-i:': false, '((?s-i)': false },
};

function group(part: Piece, start = '('): Piece {
  return {
    ...part,
    text: `${start}${part.text})`,
    source: (ignoresCase) => `(?:${part.source(GROUPS[start] ?? ignoresCase)})`,
  };
}

/** Quantifiers, and the counts in examples. */
const COUNTS: Record<string, number[]> = {
  ...{ '*': [0, 1, 1, 2], '+': [1, 1, 2, 3], '?': [0, 1], '*?': [0, 1, 2], '+?': [1, 2], '??': [0, 1] },
  ...{ '{2}': [1, 2, 2, 3], '{0,2}': [0, 1, 2, 3], '{1,3}?': [0, 1, 3, 4], '{2,}': [1, 2, 3] },
};

function repeat(part: Piece, sign: string): Piece {
  return {
    text: part.text + sign,
    source: (ignoresCase) => `(?:${part.source(ignoresCase)})${sign}`,
    example: (next) => Array.from({ length: pick(COUNTS[sign]!, next) }, () => part.example(next)).join(''),
  };
}

const POSIX = {
  ...{ alnum: '0-9A-Za-z', alpha: 'A-Za-z', ascii: '\\0-\\x7f', blank: '\\t ', cntrl: '\\0-\\x1f\\x7f' },
  ...{ digit: '0-9', graph: '!-~', lower: 'a-z', print: ' -~', punct: '!-/:-@[-`{-~', space: '\\t-\\r ' },
  ...{ upper: 'A-Z', word: '\\w', xdigit: '0-9A-Fa-f' },
};
const [SLASH, ANY, IN_SEGMENT] = [literal('/'), byteClass('.'), byteClass('[^/]')];
const literals = fc.constantFrom(
  ...['a', 'b', 'A', '1', '_', '/', ';', 'ä'].map((value) => literal(value)),
  ...['.', '?', '+'].map((value) => literal(value, `\\${value}`)),
  ...['\\x61', '\\x{61}', '\\141', '\\Qa\\E'].map((text) => literal('a', text)),
  literal('.', '\\x2e'),
  literal('\t', '\\t'),
  group(literal('.+', '\\Q.+\\E')),
  group(literal('%2F')),
);
const classes = fc.constantFrom(
  ...String.raw`. [^/] [ab] [a-z] [^a] [^.] [^_/] [a.] [/?] [\w.-] [^\d/] \d \D \w \W`
    .split(' ')
    .map((text) => byteClass(text)),
  byteClass('[]a]', '[\\]a]'),
  byteClass('\\s', '[\\t\\f ]'),
  byteClass('\\S', '[^\\t\\f ]'),
);
const posixClasses = fc.constantFrom(
  ...Object.entries(POSIX).map(([name, ranges]) => byteClass(`[[:${name}:]]`, `[${ranges}]`)),
  byteClass('[[:^alpha:]]', '[^A-Za-z]'),
);
const quantifier = fc.constantFrom(...Object.keys(COUNTS));
const start = fc.oneof(fc.constant('('), fc.constantFrom(...Object.keys(GROUPS)));

function piecesOf(depth: number): fc.Arbitrary<Piece> {
  const groups = depth === 0 ? [] : [groupOf(fc.array(piecesOf(depth - 1), { maxLength: 2 }).map(sequence))];
  const atom = fc.oneof(literals, literals, classes, classes, posixClasses, ...groups, ...groups);
  return fc.oneof(
    atom,
    fc.tuple(atom, quantifier).map(([part, sign]) => repeat(part, sign)),
  );
}

function groupOf(alternative: fc.Arbitrary<Piece>, minLength = 1): fc.Arbitrary<Piece> {
  return fc
    .tuple(fc.array(alternative, { minLength, maxLength: 3 }), start)
    .map(([parts, text]) => group(choice(parts), text));
}

function patternOf(whole: fc.Arbitrary<Piece>): fc.Arbitrary<RandomPattern> {
  const anchors = fc.constantFrom(['', ''], ['', ''], ['', ''], ['^', '$'], ['\\A', '\\z']);
  return fc
    .tuple(fc.array(whole, { minLength: 1, maxLength: 2 }), anchors, fc.nat())
    .map(([parts, [first, last], seed]) => {
      const all = choice(parts);
      const regex = new RegExp(`^(?:${all.source(false)})$`);
      let state = (seed % 65_521) + 1;
      const next = (): number => (state = (state * 48_271) % 2_147_483_647) >> 8;
      return {
        text: `${first}${all.text}${last}`,
        matches: (value) => regex.test(toBytes(value)),
        examples: [...new Set(Array.from({ length: 16 }, () => all.example(next)))].filter(
          ({ length }) => length <= MAX_EXAMPLE,
        ),
      };
    });
}

const pieces = fc.array(piecesOf(2), { minLength: 1, maxLength: 2 }).map(sequence);
const usual = fc.constantFrom(
  ...['a', 'b'].map((name) => literal(name)),
  ...[ANY, IN_SEGMENT].flatMap((part) => [repeat(part, '*'), repeat(part, '+')]),
);
const segment = fc.oneof(usual, usual, groupOf(usual, 2), pieces).map((part) => sequence([SLASH, part]));
const segments = fc.oneof(
  { weight: 5, arbitrary: segment },
  { weight: 1, arbitrary: fc.tuple(groupOf(segment), quantifier).map(([part, sign]) => repeat(part, sign)) },
);

/** For any value. */
export const pattern = patternOf(pieces);
/** Every match starts with a slash. */
export const pathPattern = patternOf(
  fc
    .tuple(segment, fc.array(segments, { maxLength: 2 }))
    .map(([first, others]) => sequence([first, ...others])),
);
