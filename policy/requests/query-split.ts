/**
 * Rewrites a pattern for a path with its query, so that no part that is meant for the path can be met in the query.
 *
 * The first `?` of a target, the **mark**, matches a `\?` of the pattern. It matches a wildcard only where the path alone
 * fulfils the pattern and no `\?` follows, as in `/public/.*`.
 */
import { type ByteSet, toByteSet, hasAtMost } from './byte-set.ts';
import { byte, choice, contains, EMPTY, matchesEmpty, partsIn, repeat, sequence } from './compose.ts';
import type { Pattern } from './pattern.ts';

export const MARK = toByteSet('?');

export type BytePattern = Extract<Pattern, { kind: 'byte' }>;
type Repeat = Extract<Pattern, { kind: 'repeat' }>;

/** Whether the pattern is fulfilled if the target ends before a part of it, and if it ends after it. */
interface Place {
  before: boolean;
  after: boolean;
}

/** A small class such as `[/?]` names the mark, too. */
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
  target(pattern: Pattern, place: Place = { before: false, after: true }): Pattern | undefined {
    if (pattern.kind === 'choice') return choice(pattern.parts.map((part) => this.target(part, place)));
    if (pattern.kind === 'sequence') return this.#sequence(partsIn(pattern), place, false);
    const short = pattern.kind === 'repeat' && place.after ? this.#lastRepeat(pattern) : undefined;
    return short ?? choice([this.path(pattern), this.#marked(pattern, place)]);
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
  #marked(pattern: Pattern, place: Place): Pattern | undefined {
    if (pattern.kind === 'byte')
      return place.before || namesMark(pattern.set) ? byte(pattern.set & MARK) : undefined;
    if (pattern.kind === 'repeat') return this.#markedRepeat(pattern, place);
    if (pattern.kind === 'choice') return choice(pattern.parts.map((part) => this.#marked(part, place)));
    return this.#sequence(partsIn(pattern), place, true);
  }

  #sequence(parts: readonly Pattern[], place: Place, needsMark: boolean): Pattern | undefined {
    let rest = needsMark ? undefined : EMPTY;
    let { after } = place;
    for (const [at, part] of [...parts.entries()].toReversed()) {
      const here = { before: at === 0 && place.before, after };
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
   * Has a choice for each number of repeats before the one with the mark. All optional repeats of a wildcard share one, so
   * its upper count holds for the path and for the query, not for their sum.
   */
  #markedRepeat({ part, min, max }: Repeat, { before, after }: Place): Pattern | undefined {
    if (!contains(part, (set) => (set & MARK) !== 0n)) return undefined;
    const path = this.path(part);
    const isShared = max === Infinity || !contains(part, namesMark);
    const choices = Array.from({ length: isShared ? Math.min(min + 1, max) : max }, (_, count) => {
      const isOptional = count >= min;
      const place = { before: isOptional ? after : count === 0 && before, after: count + 1 >= min && after };
      return sequence([
        repeat(path, count, isShared && isOptional ? max - 1 : count),
        this.#marked(part, place),
        repeat(part, Math.max(0, min - count - 1), max - count - 1),
      ]);
    });
    return choice(choices);
  }
}
