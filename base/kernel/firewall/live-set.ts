/**
 * The wanted content of a large set or map in nf_tables, the kernel's firewall, such as thousands of Kubernetes node
 * ports. For an ordinary `NftSet`, each write of the table (table.ts) compares all elements with those written before.
 * A `LiveSet` records which keys `put` has changed, so a write takes time only for those.
 */
import type { Field } from './expressions.ts';
import type { NftSet } from './sets.ts';

export class LiveSet implements NftSet {
  readonly name: string;
  readonly key: readonly Field[];
  readonly data?: readonly Field[];
  readonly elements = new Map<string, string>();
  /** For each key that has changed since the last write, the data that the kernel has; undefined if it has none. */
  readonly former = new Map<string, string | undefined>();

  constructor({ name, key, data }: Pick<NftSet, 'name' | 'key' | 'data'>) {
    this.name = name;
    this.key = key;
    if (data !== undefined) this.data = data;
  }

  /** Adds or changes an element, or removes it if `data` is undefined. */
  put(key: string, data: string | undefined): void {
    if (!this.former.has(key)) this.former.set(key, this.elements.get(key));
    if (data === undefined) this.elements.delete(key);
    else this.elements.set(key, data);
  }

  /** Forgets the recorded changes. Call it after each successful write of the set's table. */
  settle(): void {
    this.former.clear();
  }
}
