/**
 * Maps prefixes of both address families to values. Finds a value by prefix or by an address inside. Prefixes must not
 * overlap.
 */
import { cidrSize } from '../base/core/index.ts';
import type { Cidr } from '../base/core/index.ts';
import { numberOf } from './address-number.ts';

export class PrefixMap<T> {
  /** By size of the prefix, then by its first address. */
  readonly #bySize = new Map<bigint, Map<bigint, T>>();

  get(cidr: Cidr): T | undefined {
    return this.#bySize.get(cidrSize(cidr))?.get(numberOf(cidr.address));
  }

  set(cidr: Cidr, value: T): void {
    const size = cidrSize(cidr);
    const sameSize = this.#bySize.get(size) ?? new Map<bigint, T>();
    this.#bySize.set(size, sameSize.set(numberOf(cidr.address), value));
  }

  delete(cidr: Cidr): void {
    this.#bySize.get(cidrSize(cidr))?.delete(numberOf(cidr.address));
  }

  /**
   * Returns the value of the prefix that contains the address. The time depends on the number of different prefix
   * lengths.
   */
  find(number: bigint): T | undefined {
    for (const [size, sameSize] of this.#bySize) {
      const value = sameSize.get(number - (number % size));
      if (value !== undefined) return value;
    }
    return undefined;
  }

  /** Returns all values without duplicates. */
  values(): Set<T> {
    return new Set([...this.#bySize.values()].flatMap((sameSize) => [...sameSize.values()]));
  }
}
