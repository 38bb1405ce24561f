/** Sets of prefixes, each with the time at which it expires. An entry takes 24 bytes. */
import { UserError } from '../../base/core/index.ts';
import { ADDRESS_BITS, contains, type Prefix } from './prefix.ts';

/** The time of an entry that does not expire: BLOCK_FOREVER in block.h. Other times are those of `bootSeconds`. */
export const FOREVER = 0x7fff_ffff;
/** @limit block lists | single addresses in all lists of a host, and as many prefixes | The change is refused. */
export const MAX_ENTRIES = 262_144;

/** An entry has the five numbers of its prefix, and then its time. */
const LENGTH = 4;
const UNTIL = 5;
const WORDS = 6;

function compare(a: Uint32Array, i: number, b: Uint32Array, j: number): number {
  for (let word = 0; word < UNTIL; word++) {
    const difference = a[i + word]! - b[j + word]!;
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Appends entries in ascending order. Of several for one prefix, the longest lasting counts. */
class Writer {
  readonly #words: Uint32Array;
  #end = 0;

  constructor(room: number) {
    this.#words = new Uint32Array(room);
  }

  copy(from: Uint32Array, at: number): void {
    const [words, last] = [this.#words, this.#end - WORDS];
    if (last >= 0 && compare(words, last, from, at) === 0)
      words[last + UNTIL] = Math.max(words[last + UNTIL]!, from[at + UNTIL]!);
    else for (let word = 0; word < WORDS; word++) words[this.#end++] = from[at + word]!;
  }

  finish(): Entries {
    return new Entries(this.#end === this.#words.length ? this.#words : this.#words.slice(0, this.#end));
  }
}

/** Immutable, sorted, and without duplicates. */
export class Entries {
  static readonly NONE = new Entries(new Uint32Array());
  readonly words: Uint32Array;

  constructor(words: Uint32Array) {
    this.words = words;
  }

  static of(prefixes: Iterable<Prefix>, until = FOREVER): Entries {
    const collector = new EntryCollector();
    for (const prefix of prefixes) collector.add(prefix, until);
    return collector.finish();
  }

  get size(): number {
    return this.words.length / WORDS;
  }

  /** The number of single addresses. */
  get addresses(): number {
    let count = 0;
    for (let at = LENGTH; at < this.words.length; at += WORDS) if (this.words[at] === ADDRESS_BITS) count++;
    return count;
  }

  /** The earliest time of an entry. */
  get firstExpiry(): number {
    let first = FOREVER;
    for (let at = UNTIL; at < this.words.length; at += WORDS) first = Math.min(first, this.words[at]!);
    return first;
  }

  *[Symbol.iterator](): Generator<[Prefix, until: number]> {
    const w = this.words;
    for (let at = 0; at < w.length; at += WORDS)
      yield [[w[at]!, w[at + 1]!, w[at + 2]!, w[at + 3]!, w[at + LENGTH]!], w[at + UNTIL]!];
  }

  /** Returns the time of exactly this prefix, or 0. */
  until(prefix: Prefix): number {
    const wanted = Uint32Array.from(prefix);
    const at = this.#find(wanted);
    return at < this.words.length && compare(this.words, at, wanted, 0) === 0 ? this.words[at + UNTIL]! : 0;
  }

  /** Returns the entries that a prefix contains. */
  within(outer: Prefix): Prefix[] {
    const found: Prefix[] = [];
    for (const [prefix] of new Entries(this.words.subarray(this.#find(Uint32Array.from(outer))))) {
      if (!contains(outer, prefix)) break;
      found.push(prefix);
    }
    return found;
  }

  /** Returns the entries of both sets, each with the later time. */
  union(other: Entries): Entries {
    const [a, b] = [this.words, other.words];
    if (a.length === 0 || b.length === 0) return a.length === 0 ? other : this;
    const writer = new Writer(a.length + b.length);
    for (let [i, j] = [0, 0]; i < a.length || j < b.length;) {
      const isFirst = j === b.length || (i < a.length && compare(a, i, b, j) <= 0);
      writer.copy(isFirst ? a : b, isFirst ? i : j);
      if (isFirst) i += WORDS;
      else j += WORDS;
    }
    return writer.finish();
  }

  without(other: Entries): Entries {
    return this.#filter(other, (_, theirs) => theirs === undefined);
  }

  /** Returns the entries that `other` lacks, or has with another time. */
  changedFrom(other: Entries): Entries {
    return this.#filter(other, (own, theirs) => own !== theirs);
  }

  /** Returns the entries that have not expired. */
  at(now: number): Entries {
    return this.firstExpiry > now ? this : this.#filter(Entries.NONE, (own) => own > now);
  }

  /** Moves all times by some seconds. */
  shifted(seconds: number): Entries {
    const move = (until: number): number => Math.max(0, Math.min(FOREVER - 1, until + seconds));
    return new Entries(
      this.words.map((word, at) => (at % WORDS === UNTIL && word !== FOREVER ? move(word) : word)),
    );
  }

  /** Returns the offset of the first entry that is not lower than a prefix. */
  #find(wanted: Uint32Array): number {
    let [low, high] = [0, this.size];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compare(this.words, middle * WORDS, wanted, 0) < 0) low = middle + 1;
      else high = middle;
    }
    return low * WORDS;
  }

  /** `keeps` gets the times that the two sets have for a prefix. Returns this object if it keeps all. */
  #filter(other: Entries, keeps: (own: number, theirs: number | undefined) => boolean): Entries {
    const [a, b] = [this.words, other.words];
    const each = (visit: (at: number) => void): void => {
      for (let [i, j] = [0, 0]; i < a.length; i += WORDS) {
        while (j < b.length && compare(b, j, a, i) < 0) j += WORDS;
        if (keeps(a[i + UNTIL]!, j < b.length && compare(b, j, a, i) === 0 ? b[j + UNTIL] : undefined))
          visit(i);
      }
    };
    let room = 0;
    each(() => (room += WORDS));
    if (room === a.length) return this;
    const writer = new Writer(room);
    each((at) => writer.copy(a, at));
    return writer.finish();
  }
}

/** Takes entries in any order. */
export class EntryCollector {
  #words = new Uint32Array(16 * WORDS);
  #end = 0;

  add(prefix: Prefix, until: number): void {
    if (this.#end === this.#words.length) {
      const larger = new Uint32Array(2 * this.#end);
      larger.set(this.#words);
      this.#words = larger;
    }
    for (const word of prefix) this.#words[this.#end++] = word;
    this.#words[this.#end++] = until;
  }

  finish(): Entries {
    const words = this.#words;
    const order = new Uint32Array(this.#end / WORDS).map((_, index) => index * WORDS);
    const writer = new Writer(this.#end);
    for (const at of order.toSorted((i, j) => compare(words, i, words, j))) writer.copy(words, at);
    return writer.finish();
  }
}

/**
 * `what` is a clause without its number, such as "the file has".
 * @error BLOCK_LIST_FULL The lists of this host would exceed a [limit](limits.md). Nothing was changed. Use fewer or
 * smaller lists.
 */
export function tooMany(what: string, kind: 'addresses' | 'prefixes'): UserError {
  return new UserError('BLOCK_LIST_FULL', `${what} more than ${MAX_ENTRIES} ${kind}, the limit of a host`, {
    hint: 'use fewer or smaller lists',
  });
}

/** Begins with the small lists, so that a large one is copied only once. */
export function uniteEntries(lists: Entries[]): Entries {
  return lists.toSorted((a, b) => a.size - b.size).reduce((union, list) => union.union(list), Entries.NONE);
}
