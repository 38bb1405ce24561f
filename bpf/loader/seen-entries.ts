/** Finds the entries of a map that have changed between two reads. It keeps a hash of each, and no copy. */
import type { BpfMap, MapBatch } from '../../base/kernel/index.ts';

export class SeenEntries {
  readonly #hashes = new Set<number>();
  /** Two independent hashes of the current entry, which together have 52 bits. */
  readonly #state = new Int32Array(2);

  /** Adds the entries of a batch. Returns the indexes of those that were not seen with this value before. */
  add({ keys, values, count }: MapBatch, { keySize, valueSpan }: BpfMap): number[] {
    const changed: number[] = [];
    for (let index = 0; index < count; index++) {
      this.#state.fill(1);
      this.#mix(keys, index * keySize, keySize);
      this.#mix(values, index * valueSpan, valueSpan);
      const before = this.#hashes.size;
      this.#hashes.add((this.#state[0]! >>> 0) * 2 ** 20 + (this.#state[1]! >>> 12));
      if (this.#hashes.size > before) changed.push(index);
    }
    return changed;
  }

  #mix(bytes: Buffer, start: number, length: number): void {
    let [one, other] = [this.#state[0]!, this.#state[1]!];
    for (let at = start; at < start + length; at++) {
      one = Math.imul(one ^ bytes[at]!, 0x0100_0193);
      other = Math.imul(other ^ (other >>> 15) ^ bytes[at]!, 0x85eb_ca6b);
    }
    this.#state[0] = one;
    this.#state[1] = other;
  }
}
