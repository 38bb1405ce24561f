/**
 * weir keeps its configuration, such as the policy, in BPF maps. If another process changes one, as with `bpftool map
 * delete`, traffic is handled wrongly and weir would not notice. `MapCopy` keeps a copy in memory of what this process
 * has written to a map. `differs` compares the map with the copy, and `repair` undoes the foreign writes. It is only
 * for maps that BPF programs do not write.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type BpfMap, MAP_TYPE } from './map.ts';
import type { MapBatch } from './map-batch.ts';

/** The offset of the prefix in the key of an LPM trie. The four bytes before it are the prefix length. */
const PREFIX_AT = 4;
/**
 * Batches of this size are added to the copy later. That takes about a millisecond, several times as long as the kernel
 * needs to write them.
 */
const LARGE_BATCH = 256;

interface Entry {
  /** One character for each byte, which needs less memory than a buffer. */
  value: string;
  /** The number of the last comparison that found the entry unchanged, or during which it was written. */
  round: number;
}

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

export class MapCopy {
  readonly #map: BpfMap;
  /** Undefined after a batch has failed, because some of its entries may be written. */
  #entries: Map<string, Entry> | undefined;
  /**
   * A large batch that the kernel has, but `#entries` does not yet. Copying it is deferred to a microtask, so that the
   * caller that wrote it can first finish its change.
   */
  #deferredBatch: MapBatch | undefined;
  #round = 0;
  /** The keys that the last comparison has found changed, added or deleted. */
  #differing = new Set<string>();

  /** Starts the copy with the present entries of the map, and observes all later writes through `map`. */
  constructor(map: BpfMap) {
    this.#map = map;
    this.#entries = this.#read();
    map.observer = {
      onWritten: (batch) => this.#note(batch),
      onDeleted: (keys, count) => {
        this.#addDeferredBatch();
        for (let at = 0; at < count; at++) this.#entries?.delete(this.#keyAt(keys, at));
      },
      onFailed: () => (this.#entries = undefined),
    };
  }

  get name(): string {
    return this.#map.name;
  }

  /**
   * Resolves to whether the map differs from the copy. Other tasks run between its batches. If one of them deletes
   * entries of a trie, the kernel can skip others, so only a repeated difference is certain.
   */
  async differs(): Promise<boolean> {
    this.#addDeferredBatch();
    const entries = (this.#entries ??= this.#read());
    const [round, differing] = [++this.#round, new Set<string>()];
    for (const batch of this.#map.batches()) {
      for (let at = 0; at < batch.count; at++) {
        const key = this.#keyAt(batch.keys, at);
        const entry = entries.get(key);
        if (entry?.value === this.#valueAt(batch.values, at)) entry.round = round;
        else differing.add(key);
      }
      await nextTurn();
      this.#addDeferredBatch();
    }
    // what the scan has not seen was deleted by another process
    for (const [key, entry] of entries) if (entry.round < round) differing.add(key);
    // if a batch has failed during the scan, the copy is not reliable and nothing is reported
    this.#differing = entries === this.#entries ? differing : new Set();
    return this.#differing.size > 0;
  }

  /**
   * Restores the keys that the last comparison found different from the copy. Returns whether there were any. Throws
   * KernelError.
   */
  repair(): boolean {
    this.#addDeferredBatch();
    const [entries, keys] = [this.#entries, [...this.#differing]];
    this.#differing.clear();
    if (entries === undefined) return false;
    // The deletions come first, because foreign entries may have filled the map.
    for (const key of keys) if (!entries.has(key)) this.#map.delete(bytesOf(key));
    for (const key of keys) {
      const entry = entries.get(key);
      if (entry !== undefined) this.#map.update(bytesOf(key), bytesOf(entry.value));
    }
    return keys.length > 0;
  }

  #note(batch: MapBatch): void {
    this.#addDeferredBatch();
    if (batch.count < LARGE_BATCH) return this.#put(this.#entries, batch);
    this.#deferredBatch = {
      keys: Buffer.from(batch.keys),
      values: Buffer.from(batch.values),
      count: batch.count,
    };
    queueMicrotask(() => this.#addDeferredBatch());
  }

  /** Adds the deferred batch to the copy, if there is one. */
  #addDeferredBatch(): void {
    if (this.#deferredBatch !== undefined) this.#put(this.#entries, this.#deferredBatch);
    this.#deferredBatch = undefined;
  }

  #read(): Map<string, Entry> {
    const entries = new Map<string, Entry>();
    for (const batch of this.#map.batches()) this.#put(entries, batch);
    return entries;
  }

  #put(entries: Map<string, Entry> | undefined, { keys, values, count }: MapBatch): void {
    for (let at = 0; at < count; at++)
      entries?.set(this.#keyAt(keys, at), { value: this.#valueAt(values, at), round: this.#round });
  }

  #valueAt(values: Buffer, at: number): string {
    const { valueSpan } = this.#map;
    return values.toString('latin1', at * valueSpan, (at + 1) * valueSpan);
  }

  #keyAt(keys: Buffer, at: number): string {
    const { keySize, type } = this.#map;
    const [start, end] = [at * keySize, (at + 1) * keySize];
    const bits = type === MAP_TYPE.lpmTrie ? keys.readUInt32LE(start) : Infinity;
    const partial = PREFIX_AT + Math.floor(bits / 8);
    if (partial >= keySize) return keys.toString('latin1', start, end);
    // A trie ignores the bits after the prefix, so keys that differ only there are one entry.
    const last = String.fromCharCode(keys[start + partial]! & ~(0xff >> (bits % 8)));
    return (keys.toString('latin1', start, start + partial) + last).padEnd(keySize, '\0');
  }
}
