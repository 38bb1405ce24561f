/**
 * The in-memory form of a block list (`weir block`): a set of "entries", each an IP address or prefix with the time at
 * which it expires.
 *
 * A host may have a million addresses and a million prefixes, too many to keep an object for each. So a set is one
 * sorted Uint32Array with six words (24 bytes) for each entry: four for the address, the prefix length, and the expiry
 * time. A lookup is a binary search. Union and difference walk through both arrays in order.
 *
 * Example: a permanent entry for 192.0.2.0/24 is [0, 0, 0xffff, 0xc0000200, 120, FOREVER]. IPv4 is mapped into
 * ::ffff:0:0/96, so its prefix lengths are 96 higher.
 */
import { type Family, UserError } from '../../base/core/index.ts';
import { ADDRESS_BITS, contains, enclosing, isIpv4, MAPPED, type Prefix, prefixesAround } from './prefix.ts';

/** The expiry time of a permanent entry: BLOCK_FOREVER in block.h. Other expiry times are seconds since boot. */
export const FOREVER = 0x7fff_ffff;
/**
 * @limit block lists | single addresses in all block lists of a host together; prefixes have a separate limit of the
 * same size | The change is refused (BLOCK_LIST_FULL).
 */
export const MAX_ENTRIES = 1_048_576;

/** Offsets in an entry, which consists of the five numbers of its prefix and its expiry time. */
const LENGTH = 4;
const UNTIL = 5;
const WORDS = 6;

/** Orders the entries at the word offsets `i` and `j` by address, and then by length. It ignores their expiry times. */
function compare(a: Uint32Array, i: number, b: Uint32Array, j: number): number {
  for (let word = 0; word < UNTIL; word++) {
    const difference = a[i + word]! - b[j + word]!;
    if (difference !== 0) return difference;
  }
  return 0;
}

/** Appends entries in ascending order. For duplicates of a prefix, it keeps the latest expiry time. */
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
    return Entries.atStartOf(this.#words, this.#end);
  }
}

/** An immutable set of entries, sorted and without duplicates. */
export class Entries {
  static readonly NONE = new Entries(new Uint32Array());
  readonly words: Uint32Array;
  #summary: { addresses: number; firstExpiry: number } | undefined;

  constructor(words: Uint32Array) {
    this.words = words;
  }

  static of(prefixes: Iterable<Prefix>, until = FOREVER): Entries {
    const collector = new EntryCollector();
    for (const prefix of prefixes) collector.add(prefix, until);
    return collector.finish();
  }

  /** Returns the entries in the words before `end`. */
  static atStartOf(words: Uint32Array, end: number): Entries {
    // a copy frees the rest, but needs twice the memory for a moment
    const isMostlyUsed = end >= words.length * 0.9;
    return new Entries(words[isMostlyUsed ? 'subarray' : 'slice'](0, end));
  }

  /**
   * Splits all lists at the same prefixes, and yields one slice of each list at a time, in ascending order. The slices
   * of one step have at most `most` entries together.
   */
  static *slices(lists: readonly Entries[], most: number): Generator<Entries[]> {
    const step = Math.max(1, Math.floor(most / lists.length)) * WORDS;
    for (let rest = [...lists]; ;) {
      // The cut is the lowest entry that any list has at position `step`, so no list gives more than its share.
      const cut = rest
        .filter(({ words }) => words.length > step)
        .map(({ words }) => words.subarray(step, step + WORDS))
        .reduce<Uint32Array | undefined>(
          (low, each) => (low && compare(low, 0, each, 0) <= 0 ? low : each),
          undefined,
        );
      if (cut === undefined) return yield rest;
      const ends = rest.map((entries) => entries.#find(cut));
      yield rest.map(({ words }, at) => new Entries(words.subarray(0, ends[at])));
      rest = rest.map(({ words }, at) => new Entries(words.subarray(ends[at])));
    }
  }

  get size(): number {
    return this.words.length / WORDS;
  }

  /** The number of single addresses. */
  get addresses(): number {
    return this.#summarize().addresses;
  }

  /** The earliest expiry time of any entry. */
  get firstExpiry(): number {
    return this.#summarize().firstExpiry;
  }

  *[Symbol.iterator](): Generator<[Prefix, until: number]> {
    const w = this.words;
    for (let at = 0; at < w.length; at += WORDS)
      yield [[w[at]!, w[at + 1]!, w[at + 2]!, w[at + 3]!, w[at + LENGTH]!], w[at + UNTIL]!];
  }

  /** Returns the expiry time of exactly this prefix, or 0 if it is not in the set. */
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

  /** Yields the prefixes of one address family, without scanning the others. */
  *ofFamily(family: Family): Generator<Prefix> {
    const [start, end] = [Uint32Array.of(0, 0, MAPPED, 0, 0), Uint32Array.of(0, 0, MAPPED + 1, 0, 0)].map(
      (bound) => this.#find(bound),
    );
    const { words } = this;
    for (const part of family === 4
      ? [words.subarray(start, end)]
      : [words.subarray(0, start), words.subarray(end)])
      for (const [prefix] of new Entries(part)) yield prefix;
  }

  /** Returns the entries of both sets. A prefix that is in both gets the later expiry time. */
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
    return other.size === 0 ? this : this.#filter(other, (_, otherUntil) => otherUntil === undefined);
  }

  /** Returns the number of entries that `other` lacks. */
  countWithout(other: Entries): number {
    let count = 0;
    this.#compareWith(other, (_, otherUntil) => (count += Number(otherUntil === undefined)));
    return count;
  }

  /**
   * Cuts `holes` out of the entries: replaces an entry that contains one by its remaining prefixes. An entry for a
   * single address stays, even if it is a hole itself.
   */
  around(holes: readonly Prefix[]): Entries {
    const isWide = (outer: Prefix): boolean => outer[LENGTH] < ADDRESS_BITS && this.until(outer) > 0;
    const wide = Entries.of(holes.flatMap(enclosing).filter(isWide));
    const parts = new EntryCollector();
    for (const [outer] of wide)
      for (const part of prefixesAround(outer, holes)) parts.add(part, this.until(outer));
    return this.without(wide).union(parts.finish());
  }

  /** Returns the entries that `other` lacks, or has with another time. */
  changedFrom(other: Entries): Entries {
    return this.#filter(other, (until, otherUntil) => until !== otherUntil);
  }

  /** Returns the entries that have not expired. */
  at(now: number): Entries {
    return this.firstExpiry > now ? this : this.#filter(Entries.NONE, (until) => until > now);
  }

  /** Returns the entries with `seconds` added to each expiry time, to convert times that were saved before a reboot. */
  shifted(seconds: number): Entries {
    const move = (until: number): number => Math.max(0, Math.min(FOREVER - 1, until + seconds));
    return new Entries(
      this.words.map((word, at) => (at % WORDS === UNTIL && word !== FOREVER ? move(word) : word)),
    );
  }

  #summarize(): { addresses: number; firstExpiry: number } {
    if (this.#summary !== undefined) return this.#summary;
    let [addresses, firstExpiry] = [0, FOREVER];
    for (let at = 0; at < this.words.length; at += WORDS) {
      if (this.words[at + LENGTH] === ADDRESS_BITS) addresses++;
      firstExpiry = Math.min(firstExpiry, this.words[at + UNTIL]!);
    }
    return (this.#summary = { addresses, firstExpiry });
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

  /** Calls `visit` with the offset of each entry, and with the expiry time that `other` has for the same prefix. */
  #compareWith(other: Entries, visit: (at: number, otherUntil: number | undefined) => void): void {
    const [a, b] = [this.words, other.words];
    for (let [i, j] = [0, 0]; i < a.length; i += WORDS) {
      while (j < b.length && compare(b, j, a, i) < 0) j += WORDS;
      visit(i, j < b.length && compare(b, j, a, i) === 0 ? b[j + UNTIL] : undefined);
    }
  }

  /** Returns the entries for which `keeps` is true, given the expiry times in both sets. Returns `this` if all are kept. */
  #filter(other: Entries, keeps: (until: number, otherUntil: number | undefined) => boolean): Entries {
    const { words } = this;
    let room = 0;
    this.#compareWith(other, (at, otherUntil) => (room += keeps(words[at + UNTIL]!, otherUntil) ? WORDS : 0));
    if (room === words.length) return this;
    const writer = new Writer(room);
    this.#compareWith(
      other,
      (at, otherUntil) => keeps(words[at + UNTIL]!, otherUntil) && writer.copy(words, at),
    );
    return writer.finish();
  }
}

/** An array of words that grows. */
class Words {
  #all = new Uint32Array(96);
  #end = 0;

  get used(): Uint32Array {
    return this.#all.subarray(0, this.#end);
  }

  get length(): number {
    return this.#end;
  }

  push(word: number): void {
    if (this.#end === this.#all.length) {
      const larger = new Uint32Array(2 * this.#end);
      larger.set(this.#all);
      this.#all = larger;
    }
    this.#all[this.#end++] = word;
  }
}

/** Bits for the position of an entry in its sort key. */
const POSITION_BITS = 24;

/** Collects entries in any order. IPv4 entries are sorted as 64-bit numbers, ten times as fast as with a comparator. */
export class EntryCollector {
  /**
   * Two words for each IPv4 entry: its prefix length with its position in `#times`, and then its address. Read as one
   * little-endian 64-bit number, they sort by address and then by length.
   */
  readonly #keys = new Words();
  readonly #times = new Words();
  readonly #ipv6 = new Words();

  add(prefix: Prefix, until: number): void {
    if (!isIpv4(prefix)) return [...prefix, until].forEach((word) => this.#ipv6.push(word));
    this.#keys.push(prefix[LENGTH] * 2 ** POSITION_BITS + this.#times.length);
    this.#keys.push(prefix[3]);
    this.#times.push(until);
  }

  finish(): Entries {
    return this.#sortIpv4().union(this.#sortIpv6());
  }

  #sortIpv4(): Entries {
    const [keys, times] = [this.#keys.used, this.#times.used];
    // oxlint-disable-next-line unicorn/no-array-sort -- in place: it is a view of `keys`
    new BigUint64Array(keys.buffer, 0, times.length).sort();
    const [writer, entry] = [new Writer(times.length * WORDS), Uint32Array.of(0, 0, MAPPED, 0, 0, 0)];
    for (let at = 0; at < keys.length; at += 2) {
      entry[3] = keys[at + 1]!;
      entry[LENGTH] = keys[at]! >>> POSITION_BITS;
      entry[UNTIL] = times[keys[at]! % 2 ** POSITION_BITS]!;
      writer.copy(entry, 0);
    }
    return writer.finish();
  }

  #sortIpv6(): Entries {
    const words = this.#ipv6.used;
    const order = new Uint32Array(words.length / WORDS).map((_, index) => index * WORDS);
    const writer = new Writer(words.length);
    for (const at of order.toSorted((i, j) => compare(words, i, words, j))) writer.copy(words, at);
    return writer.finish();
  }
}

/**
 * Returns the error for too many entries. `what` begins its message, such as "the file has".
 * @error BLOCK_LIST_FULL The change would give this host more addresses, prefixes, lists or exemptions than its
 * [limits](limits.md#block-lists) allow. Nothing was changed. Use fewer or smaller lists; `weir block list` shows their
 * sizes.
 */
export function tooMany(what: string, kind: 'addresses' | 'prefixes'): UserError {
  return new UserError('BLOCK_LIST_FULL', `${what} more than ${MAX_ENTRIES} ${kind}, the limit of a host`, {
    hint: 'use fewer or smaller lists',
  });
}

/** Returns the union of the lists. Merges the small ones first, so that a large one is copied only once. */
export function uniteEntries(lists: Entries[]): Entries {
  const used = lists.filter(({ size }) => size > 0);
  while (used.length > 1) {
    used.sort((a, b) => b.size - a.size);
    used.push(used.pop()!.union(used.pop()!));
  }
  return used[0] ?? Entries.NONE;
}
