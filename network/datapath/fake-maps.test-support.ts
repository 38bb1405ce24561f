/** In-memory maps of the datapath with the real codecs, for tests without a kernel. They report every write. */
import { openMaps } from '../../bpf/index.ts';
import type { Maps } from '../../bpf/index.ts';
import type { BpfMap, BpfObject, MapBatch } from '../../base/kernel/index.ts';

type Face = Pick<
  BpfMap,
  'name' | 'maxEntries' | 'lookup' | 'update' | 'delete' | 'updateBatch' | 'deleteBatch' | 'entries' | 'keys'
>;

interface Item {
  key: Buffer;
  value: Buffer;
}

/** An in-memory BPF map. Throws if a write exceeds `maxEntries`, also in the middle of a batch. */
export class FakeMap implements Face {
  readonly name: string;
  maxEntries = 65_536;
  /** Called before each write. */
  onWrite: (what: 'set' | 'delete', count: number) => void = () => {};
  /** Called after each entry that was written or deleted. Another CPU could read the map at that moment. */
  onStep: () => void = () => {};
  readonly #items = new Map<string, Item>();

  constructor(name: string) {
    this.name = name;
  }

  get keySize(): number {
    return this.#items.values().next().value?.key.length ?? 0;
  }

  get valueSpan(): number {
    return this.#items.values().next().value?.value.length ?? 0;
  }

  get size(): number {
    return this.#items.size;
  }

  lookup(key: Buffer): Buffer | undefined {
    return this.#items.get(key.toString('hex'))?.value;
  }

  update(key: Buffer, value: Buffer): void {
    this.onWrite('set', 1);
    this.#put(key, value);
  }

  delete(key: Buffer): boolean {
    this.onWrite('delete', 1);
    return this.#remove(key);
  }

  updateBatch(keys: Buffer, values: Buffer, count: number): void {
    if (count > 0) this.onWrite('set', count);
    for (let at = 0; at < count; at++) this.#put(part(keys, at, count), part(values, at, count));
  }

  deleteBatch(keys: Buffer, count: number): void {
    if (count > 0) this.onWrite('delete', count);
    for (let at = 0; at < count; at++) this.#remove(part(keys, at, count));
  }

  *entries(): Generator<Item> {
    yield* [...this.#items.values()];
  }

  *batches(): Generator<MapBatch> {
    const items = [...this.#items.values()];
    while (items.length > 0) {
      const batch = items.splice(0, 1024);
      const [keys, values] = [batch.map(({ key }) => key), batch.map(({ value }) => value)];
      yield { keys: Buffer.concat(keys), values: Buffer.concat(values), count: batch.length };
    }
  }

  *keys(): Generator<Buffer> {
    for (const { key } of this.entries()) yield key;
  }

  #put(key: Buffer, value: Buffer): void {
    const name = key.toString('hex');
    if (!this.#items.has(name) && this.#items.size >= this.maxEntries) throw new Error('map is full');
    this.#items.set(name, { key: Buffer.from(key), value: Buffer.from(value) });
    this.onStep();
  }

  #remove(key: Buffer): boolean {
    const wasThere = this.#items.delete(key.toString('hex'));
    this.onStep();
    return wasThere;
  }
}

function part(bytes: Buffer, at: number, count: number): Buffer {
  const size = bytes.length / count;
  return bytes.subarray(at * size, (at + 1) * size);
}

export interface FakeMaps {
  maps: Maps;
  /** Returns a map by its name in C, such as "weir_policy". */
  raw(name: string): FakeMap;
}

export function fakeMaps(): FakeMaps {
  const all = new Map<string, FakeMap>();
  const raw = (name: string): FakeMap => {
    let map = all.get(name);
    if (map === undefined) all.set(name, (map = new FakeMap(name)));
    return map;
  };
  // BpfObject and BpfMap have private fields, so no fake has their types; openMaps uses only the method `map`
  return { maps: openMaps({ map: raw } as unknown as BpfObject), raw };
}
