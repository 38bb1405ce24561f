/** Keeps the maps of bpf/lib/block.h equal to a set of entries. */
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import { blockEntrySize, blockKeySize } from '../../../bpf/index.ts';
import type { BpfMap } from '../../../base/kernel/index.ts';
import { type Entries, EntryCollector } from '../entries.ts';
import { ADDRESS_BITS, isIpv4, type Prefix, prefixFromBytes, writeAddress } from '../prefix.ts';

/** Offsets in struct block_key and struct block_entry. The generated codecs take ten times as long. */
const KEY = { length: 0, family: 4, address: 8 } as const;
const ENTRY = { until: 0, length: 4 } as const;
const FAMILY_BITS = 32;
/** Entries written before other work gets its turn. */
const BATCH = 2048;

export class EntryMap {
  readonly #trie: BpfMap;
  readonly #hash: BpfMap | undefined;
  /** Undefined if the maps have to be read: at first, and after a write has failed. */
  #written: Entries | undefined;

  /** Single addresses are in `hash`, if there is one. */
  constructor(trie: BpfMap, hash?: BpfMap) {
    this.#trie = trie;
    this.#hash = hash;
  }

  /** Returns what the maps have. */
  read(): Entries {
    if (this.#written !== undefined) return this.#written;
    const collector = new EntryCollector();
    for (const map of this.#maps())
      for (const { keys, values, count } of map.batches())
        for (let i = 0; i < count; i++) {
          const length = values.readUInt32LE(i * blockEntrySize + ENTRY.length) - FAMILY_BITS;
          const prefix = prefixFromBytes(
            keys,
            i * map.keySize + (map === this.#trie ? KEY.address : 0),
            length,
          );
          collector.add(prefix, values.readUInt32LE(i * blockEntrySize + ENTRY.until));
        }
    return (this.#written = collector.finish());
  }

  /** Adds before it deletes, so an address that both sets contain is in the maps all the time. Calls must not overlap. */
  async write(entries: Entries): Promise<void> {
    const former = this.read();
    this.#written = undefined;
    await this.#inBatches(entries.changedFrom(former), (map, keys, values) =>
      map.updateBatch(keys, values, keys.length / map.keySize),
    );
    await this.#inBatches(former.without(entries), (map, keys) =>
      map.deleteBatch(keys, keys.length / map.keySize),
    );
    this.#written = entries;
  }

  #maps(): BpfMap[] {
    return this.#hash === undefined ? [this.#trie] : [this.#hash, this.#trie];
  }

  async #inBatches(
    entries: Entries,
    apply: (map: BpfMap, keys: Buffer, values: Buffer) => void,
  ): Promise<void> {
    if (entries.size === 0) return;
    const [keys, values] = [Buffer.alloc(BATCH * blockKeySize), Buffer.alloc(BATCH * blockEntrySize)];
    for (const map of this.#maps()) {
      let count = 0;
      const flush = (): void =>
        apply(map, keys.subarray(0, count * map.keySize), values.subarray(0, count * blockEntrySize));
      for (const [prefix, until] of entries) {
        if (map !== ((prefix[4] === ADDRESS_BITS && this.#hash) || this.#trie)) continue;
        (map === this.#trie ? writeKey : writeAddress)(prefix, keys, count * map.keySize);
        values.writeUInt32LE(until, count * blockEntrySize + ENTRY.until);
        values.writeUInt32LE(FAMILY_BITS + prefix[4], count * blockEntrySize + ENTRY.length);
        if (++count < BATCH) continue;
        flush();
        count = 0;
        await yieldToOthers();
      }
      flush();
    }
  }
}

function writeKey(prefix: Prefix, keys: Buffer, at: number): void {
  keys.writeUInt32LE(FAMILY_BITS + prefix[4], at + KEY.length);
  keys.writeUInt32LE(isIpv4(prefix) ? 4 : 6, at + KEY.family);
  writeAddress(prefix, keys, at + KEY.address);
}
