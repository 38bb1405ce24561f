/** Keeps the maps of bpf/lib/block.h equal to sets of entries. */
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import type { BpfMap } from '../../../base/kernel/index.ts';
import { blockEntrySize, blockKeySize } from '../../../bpf/index.ts';
import { Entries, EntryCollector } from '../entries.ts';
import { ADDRESS_BITS, isIpv4, MAPPED, type Prefix, prefixFromBytes, writeAddress } from '../prefix.ts';

/** Entries by the number of their group. */
export type Groups = ReadonlyMap<number, Entries>;

/** Offsets in struct block_key and struct block_entry. The generated codecs take ten times as long. */
const KEY = { length: 0, family: 4, group: 5, address: 8 } as const;
const ENTRY = { until: 0, length: 4 } as const;
const FAMILY_BITS = 32;
/** Entries written before other work gets its turn. */
const BATCH = 2048;

type Apply = (map: BpfMap, keys: Buffer, values: Buffer) => void;
const update: Apply = (map, keys, values) => map.updateBatch(keys, values, keys.length / map.keySize);
const remove: Apply = (map, keys) => map.deleteBatch(keys, keys.length / map.keySize);

export class EntryMap {
  readonly #trie: BpfMap;
  readonly #hash: BpfMap | undefined;
  /** Undefined if the maps have to be read: at first, and after a write has failed. */
  #written: Groups | undefined;

  /** The single IPv4 addresses of group 0 are in `hash`, if there is one. */
  constructor(trie: BpfMap, hash?: BpfMap) {
    this.#trie = trie;
    this.#hash = hash;
  }

  /** Returns what the maps have. */
  read(): Groups {
    if (this.#written !== undefined) return this.#written;
    const collectors = new Map<number, EntryCollector>();
    for (const map of this.#maps())
      for (const { keys, values, count } of map.batches())
        for (let i = 0; i < count; i++) {
          const [at, value] = [i * map.keySize, i * blockEntrySize];
          const length = values.readUInt32LE(value + ENTRY.length) - FAMILY_BITS;
          const [group, prefix]: [number, Prefix] =
            map === this.#trie
              ? [keys.readUIntLE(at + KEY.group, 3), prefixFromBytes(keys, at + KEY.address, length)]
              : [0, [0, 0, MAPPED, keys.readUInt32BE(at), length]];
          if (!collectors.has(group)) collectors.set(group, new EntryCollector());
          collectors.get(group)?.add(prefix, values.readUInt32LE(value + ENTRY.until));
        }
    return (this.#written = new Map([...collectors].map(([group, each]) => [group, each.finish()])));
  }

  /**
   * Adds the entries, calls `between`, and then deletes the others. So an address that both versions contain is in the
   * maps all the time. Calls must not overlap.
   */
  async write(groups: Groups, between?: () => Promise<void>): Promise<void> {
    const former = this.read();
    this.#written = undefined;
    for (const [group, entries] of groups) {
      const before = former.get(group) ?? Entries.NONE;
      if (entries !== before) await this.#inBatches(group, entries.changedFrom(before), update);
    }
    await between?.();
    for (const [group, before] of former) {
      const entries = groups.get(group) ?? Entries.NONE;
      if (entries !== before) await this.#inBatches(group, before.without(entries), remove);
    }
    this.#written = groups;
  }

  #maps(): BpfMap[] {
    return this.#hash === undefined ? [this.#trie] : [this.#hash, this.#trie];
  }

  #mapFor(group: number, prefix: Prefix): BpfMap {
    return (group === 0 && prefix[4] === ADDRESS_BITS && isIpv4(prefix) && this.#hash) || this.#trie;
  }

  async #inBatches(group: number, entries: Entries, apply: Apply): Promise<void> {
    if (entries.size === 0) return;
    const [keys, values] = [Buffer.alloc(BATCH * blockKeySize), Buffer.alloc(BATCH * blockEntrySize)];
    for (const map of this.#maps()) {
      let count = 0;
      const flush = (): void =>
        apply(map, keys.subarray(0, count * map.keySize), values.subarray(0, count * blockEntrySize));
      for (const [prefix, until] of entries) {
        if (map !== this.#mapFor(group, prefix)) continue;
        if (map === this.#trie) writeKey(group, prefix, keys, count * map.keySize);
        else keys.writeUInt32BE(prefix[3], count * map.keySize);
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

function writeKey(group: number, prefix: Prefix, keys: Buffer, at: number): void {
  keys.writeUInt32LE(FAMILY_BITS + prefix[4], at + KEY.length);
  keys.writeUInt8(isIpv4(prefix) ? 4 : 6, at + KEY.family);
  keys.writeUIntLE(group, at + KEY.group, 3);
  writeAddress(prefix, keys, at + KEY.address);
}
