/**
 * weir keeps the address lists that rules of its host firewall name in sets of nf_tables, and must notice when another
 * process changes or flushes one. This file summarizes the wanted content of such a set, so that bounded-sets.ts can
 * compare it with the kernel's. The set is given as bounds: the first value of each interval, and the first value after
 * it.
 *
 * A summary allows two checks. `matchesKernel` lists the kernel's whole set, and compares the count and the checksum of
 * its bounds. That takes seconds for a large set, which is too slow to repeat at each change of any table. So a large
 * set is listed only if another process has written it. The kernel can drop the notifications of such a write, so at
 * other times the few values in `sample` are looked up, which shows at least whether the set was flushed.
 */
import { crc32 } from 'node:zlib';
import type { Steps } from '../../core/index.ts';
import type { TableName } from './nftables-write.ts';
import { type Bound, listElementsInParts, type NftSet } from './sets.ts';

/** A set with more bounds than this is "large": too slow to list at each comparison. An interval has two bounds. */
const MAX_LISTED = 4_096;
/** The sample of a large set has between this many values and twice as many. */
const SAMPLES = 16;
/** `summarize` lets other work run after this many bounds. */
const BOUNDS_PER_STEP = 20_000;

function checksumOf({ key, isEnd }: Bound): number {
  return crc32(key, Number(isEnd));
}

export class SetSummary {
  count = 0;
  /** A checksum of the bounds that does not depend on their order. */
  checksum = 0;
  #sample: Buffer[] = [];
  /** The first value of the latest interval. */
  #last: Buffer | undefined;
  /** The number of intervals so far. */
  #starts = 0;
  #stride = 1;

  get isLarge(): boolean {
    return this.count > MAX_LISTED;
  }

  /**
   * The first values of some evenly spread intervals, and of the last interval. It is empty unless the set is large.
   */
  get sample(): Buffer[] {
    return this.isLarge && this.#last ? [...this.#sample, this.#last] : [];
  }

  add(bound: Bound): void {
    this.count++;
    this.checksum = (this.checksum + checksumOf(bound)) >>> 0;
    if (bound.isEnd) return;
    (this.#last ??= Buffer.alloc(bound.key.length)).set(bound.key);
    // Keep every `#stride`-th start. When the sample is full, drop every second one and double the stride, so that
    // it stays evenly spread over a set of unknown size.
    const index = this.#starts++;
    if (index % this.#stride !== 0) return;
    this.#sample.push(Buffer.from(this.#last));
    if (this.#sample.length < 2 * SAMPLES) return;
    this.#sample = this.#sample.filter((_, at) => at % 2 === 0);
    this.#stride *= 2;
  }
}

/** Returns whether a set has so many bounds that listing it takes long. */
export function isLargeSet(set: NftSet): boolean {
  let count = 0;
  for (const _ of set.bounds?.() ?? []) if (++count > MAX_LISTED) return true;
  return false;
}

export function* summarize(set: NftSet): Steps<SetSummary> {
  const summary = new SetSummary();
  for (const bound of set.bounds?.() ?? []) {
    summary.add(bound);
    if (summary.count % BOUNDS_PER_STEP === 0) yield;
  }
  return summary;
}

/** Lists the kernel's set, and returns whether it has exactly the bounds of the summary. Throws KernelError. */
export function* matchesKernel(table: TableName, name: string, summary: SetSummary): Steps<boolean> {
  let [count, checksum] = [0, 0];
  for (const part of listElementsInParts(table, name)) {
    for (const element of part) [count, checksum] = [count + 1, (checksum + checksumOf(element)) >>> 0];
    yield;
  }
  return count === summary.count && checksum === summary.checksum;
}
