/**
 * Union, difference and hashing for block lists (`weir block`), without stalling the agent. A list can have a million
 * addresses, and one pass over them takes 0.1 s, in which the agent would answer nothing else. So each operation works
 * "in turns": it cuts its sorted lists at the same addresses into slices, and yields to the event loop between slices.
 * Small lists are processed without yielding.
 */
import type { Hash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Entries, uniteEntries } from './entries.ts';

/** The maximum number of entries in one slice, for all lists together. */
export const SLICE = 16_384;
const HASHED_BYTES = 1 << 20;

async function* slices(lists: readonly Entries[]): AsyncGenerator<Entries[]> {
  let handled = 0;
  for (const slice of Entries.slices(lists, SLICE)) {
    yield slice;
    handled += slice.reduce((sum, { size }) => sum + size, 0);
    if (handled < SLICE / 2) continue;
    handled = 0;
    await nextTurn();
  }
}

export async function uniteInTurns(lists: readonly Entries[]): Promise<Entries> {
  const used = lists.filter(({ size }) => size > 0);
  if (used.length < 2) return used[0] ?? Entries.NONE;
  const all = new Uint32Array(used.reduce((sum, { words }) => sum + words.length, 0));
  let end = 0;
  for await (const slice of slices(used)) {
    const { words } = uniteEntries(slice);
    all.set(words, end);
    end += words.length;
  }
  return Entries.atStartOf(all, end);
}

/**
 * Computes `change(entries, other)` slice by slice. So the result for an entry may depend only on that entry and on the
 * same prefix in `other`. If `change` returns every slice unchanged, resolves to `entries` itself.
 */
export async function changeInTurns(
  entries: Entries,
  change: (part: Entries, otherPart: Entries) => Entries,
  other = Entries.NONE,
): Promise<Entries> {
  const parts: Entries[] = [];
  let isSame = true;
  for await (const [part = Entries.NONE, otherPart = Entries.NONE] of slices([entries, other])) {
    parts.push(change(part, otherPart));
    isSame &&= parts.at(-1) === part;
  }
  return isSame ? entries : uniteInTurns(parts);
}

export async function withoutInTurns(entries: Entries, other: Entries): Promise<Entries> {
  if (entries === other) return Entries.NONE;
  if (entries.size === 0 || other.size === 0) return entries;
  return changeInTurns(entries, (part, otherPart) => part.without(otherPart), other);
}

/** Resolves to the number of entries that `other` lacks. */
export async function countWithoutInTurns(entries: Entries, other: Entries): Promise<number> {
  if (entries.size === 0 || other.size === 0) return entries.size;
  let count = 0;
  for await (const [part = Entries.NONE, otherPart = Entries.NONE] of slices([entries, other]))
    count += part.countWithout(otherPart);
  return count;
}

/** Adds the words of the entries to a hash, and resolves to its digest in hexadecimal digits. */
export async function digestInTurns(hash: Hash, { words }: { words: ArrayBufferView }): Promise<string> {
  const bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
  for (let at = 0; at < bytes.length; at += HASHED_BYTES) {
    if (at > 0) await nextTurn();
    hash.update(bytes.subarray(at, at + HASHED_BYTES));
  }
  return hash.digest('hex');
}
