/**
 * Writes the entries of block lists, which are prefixes with expiry times, to the BPF maps of bpf/lib/block.h. There
 * may be a million, so it writes only what has changed, in batches between which the event loop runs ("in turns"). It
 * can also read the maps back, after a restart or to detect a change by another program.
 *
 * Single IPv4 addresses for which all packets are dropped are in a hash map, and all other entries in a longest-prefix
 * trie. dropper.ts has one `EntryMap` for the blocked entries, and one for the addresses that must never be blocked.
 */
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import type { BpfMap } from '../../../base/kernel/index.ts';
import { blockEntrySize, blockKeySize } from '../../../bpf/index.ts';
import { Entries, EntryCollector } from '../entries.ts';
import { changeInTurns, SLICE, uniteInTurns, withoutInTurns } from '../in-turns.ts';
import { ADDRESS_BITS, isIpv4, MAPPED, type Prefix, prefixFromBytes, writeAddress } from '../prefix.ts';

/** Entries by group number. Lists that drop the same packets form a group; group 0 drops all packets. */
export type Groups = ReadonlyMap<number, Entries>;

/** Offsets in struct block_key and struct block_entry. The generated codecs take ten times as long. */
const KEY = { length: 0, family: 4, group: 5, address: 8 } as const;
const ENTRY = { until: 0, length: 4 } as const;
/** The bits of family and group, which precede the address in a key of the trie and count in its prefix length. */
const FAMILY_BITS = 32;
/** The number of entries that are processed before yielding to the event loop. */
const BATCH = 2048;

type Apply = (map: BpfMap, keys: Buffer, values: Buffer) => void;
const update: Apply = (map, keys, values) => map.updateBatch(keys, values, keys.length / map.keySize);
const remove: Apply = (map, keys) => map.deleteBatch(keys, keys.length / map.keySize);

type Entry = [group: number, Prefix, until: number];

/** A 64-bit checksum of entries that does not depend on their order, because a hash map has none. */
class Checksum {
  readonly #sums = new Int32Array(2);

  add([group, prefix, until]: Entry): void {
    for (let half = 0; half < 2; half++) {
      let hash = mix(mix(half + 1, group), until);
      for (const word of prefix) hash = mix(hash, word);
      this.#sums[half]! += mix(hash, half);
    }
  }

  equals(other: Checksum): boolean {
    return this.#sums.every((sum, half) => sum === other.#sums[half]);
  }
}

function mix(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e37_79b1);
  return product ^ (product >>> 15);
}

/** Sorts entries into their groups. */
class GroupCollector {
  readonly #collectors = new Map<number, EntryCollector>();

  add([group, prefix, until]: Entry): void {
    if (!this.#collectors.has(group)) this.#collectors.set(group, new EntryCollector());
    this.#collectors.get(group)?.add(prefix, until);
  }

  /** Returns the entries since the last call. */
  take(): Groups {
    const groups = new Map([...this.#collectors].map(([group, each]) => [group, each.finish()]));
    this.#collectors.clear();
    return groups;
  }
}

export class EntryMap {
  readonly #trie: BpfMap;
  readonly #hash: BpfMap | undefined;
  /** The content of the maps. Undefined if they have to be read: at first, and after a write has failed. */
  #written: Groups | undefined;
  /** Counts writes and calls of `forget`, so that `differs` notices one that happens while it reads. */
  #writes = 0;

  /** The single IPv4 addresses of group 0 are in `hash`, if there is one. */
  constructor(trie: BpfMap, hash?: BpfMap) {
    this.#trie = trie;
    this.#hash = hash;
  }

  /** Returns the entries in the maps. Reads the kernel only if they are not cached. */
  read(): Groups {
    if (this.#written !== undefined) return this.#written;
    const collector = new GroupCollector();
    for (const entry of this.#entries()) collector.add(entry);
    return (this.#written = collector.take());
  }

  /**
   * Does what `read` does without blocking the event loop. After a restart, the maps usually have the `expected`
   * entries already. A checksum shows that much sooner than sorting and comparing them.
   */
  async readInTurns(expected: Groups): Promise<Groups> {
    if (this.#written !== undefined) return this.#written;
    const [present, wanted] = [new Checksum(), new Checksum()];
    await eachInTurns(this.#entries(), (entry) => present.add(entry));
    for (const [group, entries] of expected)
      await eachInTurns(entries, ([prefix, until]) => wanted.add([group, prefix, until]));
    return (this.#written = present.equals(wanted) ? expected : await this.#sortInTurns());
  }

  /** The number of entries that were written. */
  get size(): number {
    return [...(this.#written?.values() ?? [])].reduce((sum, { size }) => sum + size, 0);
  }

  /**
   * Resolves to whether another program has changed the maps; to undefined if a write or `forget` has interrupted the
   * comparison. Other work gets its turn between the batches.
   */
  async differs(): Promise<boolean | undefined> {
    const [written, writes] = [this.#written, this.#writes];
    if (written === undefined) return undefined;
    let count = 0;
    for (const map of this.#maps())
      for (const batch of map.batches()) {
        for (let i = 0; i < batch.count; i++) {
          const [group, prefix, until] = this.#decode(map, batch, i);
          if (written.get(group)?.until(prefix) !== until) return true;
        }
        count += batch.count;
        await yieldToOthers();
        if (this.#writes !== writes) return undefined;
      }
    return count !== this.size;
  }

  /** Makes the next write read the maps first. Call it also before the maps are closed. */
  forget(): void {
    this.#written = undefined;
    this.#writes++;
  }

  /**
   * Adds the new entries, calls `between`, and then deletes the old ones. So an address that is in both versions stays
   * blocked throughout. Calls must not overlap.
   */
  async write(groups: Groups, between?: () => Promise<void>): Promise<void> {
    const former = this.read();
    this.forget();
    for (const [group, entries] of groups) {
      const before = former.get(group) ?? Entries.NONE;
      if (entries === before) continue;
      const changed = await changeInTurns(entries, (next, old) => next.changedFrom(old), before);
      await this.#inBatches(group, changed, update);
    }
    await between?.();
    for (const [group, before] of former) {
      const entries = groups.get(group) ?? Entries.NONE;
      await this.#inBatches(group, await withoutInTurns(before, entries), remove);
    }
    this.#written = groups;
  }

  /** Reads all entries from the kernel, and sorts them in slices, so that the event loop is not blocked. */
  async #sortInTurns(): Promise<Groups> {
    const [collector, parts] = [new GroupCollector(), new Array<Groups>()];
    await eachInTurns(this.#entries(), (entry, count) => {
      collector.add(entry);
      if (count % SLICE === 0) parts.push(collector.take());
    });
    parts.push(collector.take());
    const groups = new Map<number, Entries>();
    for (const group of new Set(parts.flatMap((part) => [...part.keys()])))
      groups.set(group, await uniteInTurns(parts.flatMap((part) => part.get(group) ?? [])));
    return groups;
  }

  *#entries(): Generator<Entry> {
    for (const map of this.#maps())
      for (const batch of map.batches())
        for (let i = 0; i < batch.count; i++) yield this.#decode(map, batch, i);
  }

  #decode(map: BpfMap, { keys, values }: Record<'keys' | 'values', Buffer>, i: number): Entry {
    const [at, value] = [i * map.keySize, i * blockEntrySize];
    const until = values.readUInt32LE(value + ENTRY.until);
    // A key of the hash map is only an IPv4 address, which belongs to group 0.
    if (map !== this.#trie) return [0, [0, 0, MAPPED, keys.readUInt32BE(at), ADDRESS_BITS], until];
    const length = values.readUInt32LE(value + ENTRY.length) - FAMILY_BITS;
    return [keys.readUIntLE(at + KEY.group, 3), prefixFromBytes(keys, at + KEY.address, length), until];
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
      let [count, skipped] = [0, 0];
      const flush = (): void =>
        apply(map, keys.subarray(0, count * map.keySize), values.subarray(0, count * blockEntrySize));
      for (const [prefix, until] of entries) {
        if (map !== this.#mapFor(group, prefix)) {
          if (++skipped % BATCH === 0) await yieldToOthers();
          continue;
        }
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

async function eachInTurns<Item>(
  items: Iterable<Item>,
  visit: (item: Item, count: number) => void,
): Promise<void> {
  let count = 0;
  for (const item of items) {
    visit(item, ++count);
    if (count % BATCH === 0) await yieldToOthers();
  }
}

function writeKey(group: number, prefix: Prefix, keys: Buffer, at: number): void {
  keys.writeUInt32LE(FAMILY_BITS + prefix[4], at + KEY.length);
  keys.writeUInt8(isIpv4(prefix) ? 4 : 6, at + KEY.family);
  keys.writeUIntLE(group, at + KEY.group, 3);
  writeAddress(prefix, keys, at + KEY.address);
}
