/**
 * A BPF map whose keys and values are objects instead of bytes. A codec converts each to and from the layout of its C
 * struct. maps.ts creates such a map for each map of the datapath, and the agent reads and writes through them.
 */
import type { BpfMap } from '../../base/kernel/index.ts';

export interface Codec<T> {
  size: number;
  encode(value: T): Buffer;
  decode(bytes: Buffer): T;
}

/** A typed BPF map. Writes throw KernelError if the kernel refuses them. A missing key is not an error. */
export class TypedMap<K, V> {
  readonly map: BpfMap;
  readonly #key: Codec<K>;
  readonly #value: Codec<V>;
  readonly #onChange: () => void;

  /** `onChange` is called after every write through this object. */
  constructor(map: BpfMap, key: Codec<K>, value: Codec<V>, onChange: () => void = () => {}) {
    this.map = map;
    this.#key = key;
    this.#value = value;
    this.#onChange = onChange;
  }

  get(key: K): V | undefined {
    const value = this.map.lookup(this.#key.encode(key));
    return value && this.#value.decode(value);
  }

  /**
   * Returns the 32-bit field at a byte offset of the value; undefined if the key is missing. Decoding a whole value can
   * take longer than the lookup.
   */
  field(key: K, offset: number): number | undefined {
    return this.map.lookup(this.#key.encode(key))?.readUInt32LE(offset);
  }

  set(key: K, value: V): void {
    this.map.update(this.#key.encode(key), this.#value.encode(value));
    this.#onChange();
  }

  delete(key: K): boolean {
    const wasThere = this.map.delete(this.#key.encode(key));
    this.#onChange();
    return wasThere;
  }

  /** Writes in batches if the kernel supports it. Not atomic: a reader may see some entries earlier than others. */
  setAll(entries: readonly (readonly [K, V])[]): void {
    if (entries.length === 0) return;
    const keys = Buffer.concat(entries.map(([key]) => this.#key.encode(key)));
    this.map.updateBatch(
      keys,
      Buffer.concat(entries.map(([, value]) => this.#value.encode(value))),
      entries.length,
    );
    this.#onChange();
  }

  /** Ignores missing keys. */
  deleteAll(keys: readonly K[]): void {
    if (keys.length === 0) return;
    this.map.deleteBatch(Buffer.concat(keys.map((key) => this.#key.encode(key))), keys.length);
    this.#onChange();
  }

  /**
   * Makes the map contain exactly these entries, and writes only the differences. If several writers share the map,
   * `isOwn` selects this caller's entries by their encoded key; the others are left alone.
   */
  replace(entries: readonly (readonly [K, V])[], isOwn: (key: Buffer) => boolean = () => true): void {
    const wanted = new Map(entries.map((entry) => [this.#key.encode(entry[0]).toString('hex'), entry]));
    const stale: K[] = [];
    for (const entry of this.map.entries()) {
      if (!isOwn(entry.key)) continue;
      const [key, value] = [this.#key.decode(entry.key), this.#value.decode(entry.value)];
      const text = this.#key.encode(key).toString('hex');
      const next = wanted.get(text);
      if (next === undefined) stale.push(key);
      else if (this.#value.encode(value).equals(this.#value.encode(next[1]))) wanted.delete(text);
    }
    this.setAll([...wanted.values()]);
    this.deleteAll(stale);
  }

  *entries(): Generator<[K, V]> {
    for (const { key, value } of this.map.entries()) yield [this.#key.decode(key), this.#value.decode(value)];
  }
}
