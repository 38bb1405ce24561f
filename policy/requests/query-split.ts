/**
 * Keeps a client from satisfying the `path` of an HTTP rule with text in the query string. It rewrites the parsed
 * regular expression (pattern.ts), so that no part that is meant for the path can match in the query. The "target" of a
 * request is its path with its query. As a result, undefined stands for a pattern that matches nothing.
 *
 * A rule's `path` is matched against the path together with its query. Taken literally, `/files/.*\.png` would allow
 * `/files/secret?x=.png`, for which the server sends `/files/secret`. So the first `?` of a target, called the "mark"
 * here, is restricted. It matches a `\?` of the pattern. It matches a wildcard only where the path alone already
 * satisfies the pattern and no `\?` follows, as in `/public/.*`.
 *
 * The rewritten pattern is a choice between the matches without a query (`path`) and those in which one part consumes
 * the mark (`#marked`). Wildcards before that part do not match `?`, and the parts after it are unchanged. The first
 * example thus becomes `/files/[^?]*\.png`, while `/public/.*` still matches `/public/a?b=1`.
 */
import { type ByteSet, toByteSet, hasAtMost } from './byte-set.ts';
import { byte, choice, contains, EMPTY, matchesEmpty, partsIn, repeat, sequence } from './compose.ts';
import type { Pattern } from './pattern.ts';

export const MARK = toByteSet('?');

export type BytePattern = Extract<Pattern, { kind: 'byte' }>;
type Repeat = Extract<Pattern, { kind: 'repeat' }>;

/**
 * The position of a part within the whole pattern: whether the pattern is satisfied if the target ends just before the
 * part, and if it ends just after it.
 */
interface MarkPosition {
  before: boolean;
  after: boolean;
}

/** Whether a byte or class names the mark explicitly. A small class such as `[/?]` does; a wildcard does not. */
export function namesMark(set: ByteSet): boolean {
  return (set & MARK) !== 0n && hasAtMost(set, 4);
}

export class QuerySplit {
  readonly #inPath: (part: BytePattern) => Pattern | undefined;

  /** `inPath` returns what a byte or class matches before the mark. */
  constructor(inPath: (part: BytePattern) => Pattern | undefined) {
    this.#inPath = inPath;
  }

  /** Returns the pattern for the matches without a query. */
  path(pattern: Pattern): Pattern | undefined {
    if (pattern.kind === 'byte') return this.#inPath(pattern);
    if (pattern.kind === 'repeat') return repeat(this.path(pattern.part), pattern.min, pattern.max);
    if (pattern.kind === 'choice') return choice(pattern.parts.map((part) => this.path(part)));
    return sequence(partsIn(pattern).map((part) => this.path(part)));
  }

  /** Returns the pattern for the matches with and without a query. */
  target(pattern: Pattern, position: MarkPosition = { before: false, after: true }): Pattern | undefined {
    if (pattern.kind === 'choice') return choice(pattern.parts.map((part) => this.target(part, position)));
    if (pattern.kind === 'sequence') return this.#sequence(partsIn(pattern), position, false);
    const short = pattern.kind === 'repeat' && position.after ? this.#lastRepeat(pattern) : undefined;
    return short ?? choice([this.path(pattern), this.#marked(pattern, position)]);
  }

  /** Returns a shorter pattern for the usual ends, such as `.*` and `(\?.*)?`. */
  #lastRepeat({ part, min, max }: Repeat): Pattern | undefined {
    if (min === 0 && max === 1) return repeat(this.target(part, { before: true, after: true }), 0, 1);
    if (part.kind !== 'byte' || namesMark(part.set)) return undefined;
    const inPath = this.#inPath(part);
    const losesOnlyMark = inPath?.kind === 'byte' && inPath.set === (part.set & ~MARK);
    return losesOnlyMark ? sequence([repeat(inPath, min, min), repeat(part, 0, max - min)]) : undefined;
  }

  /** Returns the pattern for the matches that contain the mark. */
  #marked(pattern: Pattern, position: MarkPosition): Pattern | undefined {
    if (pattern.kind === 'byte')
      return position.before || namesMark(pattern.set) ? byte(pattern.set & MARK) : undefined;
    if (pattern.kind === 'repeat') return this.#markedRepeat(pattern, position);
    if (pattern.kind === 'choice') return choice(pattern.parts.map((part) => this.#marked(part, position)));
    return this.#sequence(partsIn(pattern), position, true);
  }

  /**
   * Rewrites a sequence from its end to its start. `rest` is the result for the parts after the current one. With
   * `needsMark`, only matches that contain the mark count.
   */
  #sequence(parts: readonly Pattern[], position: MarkPosition, needsMark: boolean): Pattern | undefined {
    let rest = needsMark ? undefined : EMPTY;
    let { after } = position;
    for (const [at, part] of [...parts.entries()].toReversed()) {
      const here = { before: at === 0 && position.before, after };
      if (rest === EMPTY) rest = this.target(part, here);
      else {
        const marked = this.#marked(part, here);
        rest = choice([
          sequence([this.path(part), rest]),
          marked && sequence([marked, ...parts.slice(at + 1)]),
        ]);
      }
      after &&= matchesEmpty(part) && !contains(part, namesMark);
    }
    return rest;
  }

  /**
   * Returns the matches of a repeat that contain the mark, with one alternative for each number of repeats before the
   * mark. All optional repeats of a wildcard share one alternative, so its maximum count applies to the path and to the
   * query separately, not to their sum.
   */
  #markedRepeat({ part, min, max }: Repeat, { before, after }: MarkPosition): Pattern | undefined {
    if (!contains(part, (set) => (set & MARK) !== 0n)) return undefined;
    const path = this.path(part);
    const isShared = max === Infinity || !contains(part, namesMark);
    const choices = Array.from({ length: isShared ? Math.min(min + 1, max) : max }, (_, count) => {
      const isOptional = count >= min;
      const position = {
        before: isOptional ? after : count === 0 && before,
        after: count + 1 >= min && after,
      };
      return sequence([
        repeat(path, count, isShared && isOptional ? max - 1 : count),
        this.#marked(part, position),
        repeat(part, Math.max(0, min - count - 1), max - count - 1),
      ]);
    });
    return choice(choices);
  }
}
