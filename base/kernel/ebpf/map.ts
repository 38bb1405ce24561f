/**
 * Reads and writes a BPF map, a table in the kernel that the agent shares with the BPF programs. Keys and values are
 * plain bytes here. bpf/maps/typed-map.ts converts them to and from objects.
 */
import { closeSync } from 'node:fs';
import { BugError } from '../../core/index.ts';
import { ERRNO, expect, MapFullError } from '../failure.ts';
import { libbpf } from './libbpf.ts';
import { deleteInBatches, nextKey, readEntries, readInBatches, updateInBatches } from './map-batch.ts';
import type { MapBatch } from './map-batch.ts';
import { openPinned, pinObject } from './pin.ts';

/** Map types by name (linux/bpf.h). */
export const MAP_TYPE = {
  hash: 1,
  array: 2,
  percpuHash: 5,
  percpuArray: 6,
  lruHash: 9,
  lruPercpuHash: 10,
  lpmTrie: 11,
  ringbuf: 27,
} as const;

/** Map flags by name. LPM tries require `noPrealloc`. */
export const MAP_FLAG = { noPrealloc: 1 } as const;

export interface MapShape {
  type: number;
  name: string;
  keySize: number;
  valueSize: number;
  maxEntries: number;
  flags: number;
}

/** Is notified of each write through one `BpfMap`. The buffers are only valid during a call. */
export interface MapObserver {
  onWritten(entries: MapBatch): void;
  onDeleted(keys: Buffer, count: number): void;
  /** A batch has failed, and may have taken effect in part. */
  onFailed(): void;
}

/** The flags of an update: create or replace, only create, only replace. */
const UPDATE = { any: 0, noexist: 1, exist: 2 } as const;
export type UpdateFlag = keyof typeof UPDATE;

/**
 * Retries after ENOMEM: maps without preallocation have a small memory pool, which some kernels only refill on the
 * timer tick.
 */
const REFILL_TICKS = 10;
const TICK_MS = 10;
/** Lets `Atomics.wait` sleep synchronously. Nothing ever wakes it. */
const PAUSE = new Int32Array(new SharedArrayBuffer(4));

/** Errors for a full map: E2BIG for a hash, ENOSPC for a trie. */
const FULL: readonly number[] = [-ERRNO.E2BIG, -ERRNO.ENOSPC];

const PER_CPU: readonly number[] = [MAP_TYPE.percpuHash, MAP_TYPE.percpuArray, MAP_TYPE.lruPercpuHash];

let cpus: number | undefined;

/**
 * Returns the number of possible CPUs, which may be higher than the number of online CPUs. Values of per-CPU maps
 * have one copy for each.
 */
export function possibleCpus(): number {
  return (cpus ??= expect(libbpf().libbpf_num_possible_cpus(), 'count the possible CPUs'));
}

/** Returns the size of a value buffer. Values of per-CPU maps have one padded copy for each possible CPU. */
export function valueSpan(shape: Pick<MapShape, 'type' | 'valueSize'>): number {
  return PER_CPU.includes(shape.type) ? Math.ceil(shape.valueSize / 8) * 8 * possibleCpus() : shape.valueSize;
}

/** Reads type, sizes and flags of an open map. */
export function mapShape(fd: number): MapShape {
  const info = Buffer.alloc(80);
  const size = Buffer.alloc(4);
  size.writeUInt32LE(info.length);
  expect(libbpf().bpf_obj_get_info_by_fd(fd, info, size), 'read the shape of a map');
  const field = (index: number): number => info.readUInt32LE(index * 4); // type, id, key, value, max, flags, name
  const name = info.toString('latin1', 24, 40).replace(/\0.*$/s, '');
  return {
    type: field(0),
    name,
    keySize: field(2),
    valueSize: field(3),
    maxEntries: field(4),
    flags: field(5),
  };
}

/**
 * An open map. Methods throw KernelError with the map's name if the kernel returns an error. A missing key is not an
 * error. A key or value of the wrong length is a BugError, because the kernel would read beyond the buffer.
 */
export class BpfMap {
  readonly fd: number;
  readonly name: string;
  readonly type: number;
  readonly keySize: number;
  readonly valueSize: number;
  readonly maxEntries: number;
  readonly flags: number;
  /** Size of a value buffer: `valueSize`, or one padded copy for each possible CPU. */
  readonly valueSpan: number;
  observer: MapObserver | undefined;

  constructor(fd: number, shape: MapShape = mapShape(fd)) {
    this.fd = fd;
    this.name = shape.name;
    this.type = shape.type;
    this.keySize = shape.keySize;
    this.valueSize = shape.valueSize;
    this.maxEntries = shape.maxEntries;
    this.flags = shape.flags;
    this.valueSpan = valueSpan(shape);
  }

  /** Opens the map pinned at `path`. Returns undefined if there is no pin. Throws if the pin is not a map. */
  static openPinned(path: string): BpfMap | undefined {
    const fd = openPinned(path, 'map');
    return fd === undefined ? undefined : new BpfMap(fd);
  }

  /**
   * Creates a map. It is deleted with its last descriptor, unless it is pinned. The kernel truncates the name to 15
   * characters.
   */
  static create(shape: Omit<MapShape, 'flags'> & { flags?: number }): BpfMap {
    const flags = shape.flags ?? 0;
    const options = Buffer.alloc(48); // struct bpf_map_create_opts
    options.writeBigUInt64LE(48n);
    options.writeUInt32LE(flags, 28);
    const { type, name, keySize, valueSize, maxEntries } = shape;
    const fd = libbpf().bpf_map_create(type, name, keySize, valueSize, maxEntries, options);
    return new BpfMap(expect(fd, `create map ${name}`), { ...shape, flags });
  }

  /** Returns the value, or undefined if the key does not exist. */
  lookup(key: Buffer): Buffer | undefined {
    this.#check(key, this.keySize, 'key');
    const value = Buffer.allocUnsafe(this.valueSpan);
    const result = libbpf().bpf_map_lookup_elem(this.fd, key, value);
    if (result === -ERRNO.ENOENT) return undefined;
    expect(result, `look up in map ${this.name}`);
    return value;
  }

  /** Throws EEXIST or ENOENT according to `flag`, and MapFullError if the map is full. */
  update(key: Buffer, value: Buffer, flag: UpdateFlag = 'any'): void {
    this.#check(key, this.keySize, 'key');
    this.#check(value, this.valueSpan, 'value');
    let result = libbpf().bpf_map_update_elem(this.fd, key, value, UPDATE[flag]);
    for (let tick = 0; result === -ERRNO.ENOMEM && tick < REFILL_TICKS; tick++) {
      Atomics.wait(PAUSE, 0, 0, TICK_MS);
      result = libbpf().bpf_map_update_elem(this.fd, key, value, UPDATE[flag]);
    }
    if (FULL.includes(result)) throw new MapFullError(this.name, this.maxEntries, result);
    expect(result, `update map ${this.name}`);
    this.observer?.onWritten({ keys: key, values: value, count: 1 });
  }

  /** Returns whether the key existed. */
  delete(key: Buffer): boolean {
    this.#check(key, this.keySize, 'key');
    const result = libbpf().bpf_map_delete_elem(this.fd, key);
    if (result !== -ERRNO.ENOENT) expect(result, `delete from map ${this.name}`);
    this.observer?.onDeleted(key, 1);
    return result !== -ERRNO.ENOENT;
  }

  /**
   * Writes `count` entries from concatenated keys and values. Not atomic: if it throws, some entries may be written.
   */
  updateBatch(keys: Buffer, values: Buffer, count: number): void {
    this.#check(keys, this.keySize * count, 'keys');
    this.#check(values, this.valueSpan * count, 'values');
    this.#inBatches(() => updateInBatches(this, keys, values, count));
    this.observer?.onWritten({ keys, values, count });
  }

  /** Deletes `count` concatenated keys. Ignores missing keys. */
  deleteBatch(keys: Buffer, count: number): void {
    this.#check(keys, this.keySize * count, 'keys');
    this.#inBatches(() => deleteInBatches(this, keys, count));
    this.observer?.onDeleted(keys, count);
  }

  /**
   * Returns all entries in any order. Entries may be deleted during the iteration. Entries that are added or deleted
   * by others meanwhile may be missing, and some entries may be returned twice.
   */
  *entries(): Generator<{ key: Buffer; value: Buffer }> {
    for (const batch of this.batches()) yield* readEntries(this, batch);
  }

  /** Like `entries`, but allocates nothing for each entry. A batch is only valid until the next one is read. */
  batches(): Generator<MapBatch> {
    return readInBatches(this);
  }

  /** Whether the map has no entries. This is faster than reading them, which locks each bucket of a hash. */
  isEmpty(): boolean {
    return nextKey(this, null) === undefined;
  }

  /** Counts the entries by reading all of them. */
  count(): number {
    let sum = 0;
    for (const { count } of this.batches()) sum += count;
    return sum;
  }

  *keys(): Generator<Buffer> {
    for (const { key } of this.entries()) yield key;
  }

  /** Pins the map at a path in a bpffs, so that it stays when its descriptors are closed. */
  pin(path: string): void {
    pinObject(this.fd, path);
  }

  /**
   * Closes the descriptor. Only for maps from `openPinned` and `create`; the maps of a BpfObject are closed with it.
   */
  close(): void {
    closeSync(this.fd);
  }

  #inBatches(write: () => void): void {
    try {
      write();
    } catch (error) {
      this.observer?.onFailed();
      throw error;
    }
  }

  #check(bytes: Buffer, length: number, what: string): void {
    if (bytes.length === length) return;
    throw new BugError(`map ${this.name}: ${what} has ${bytes.length} bytes instead of ${length}`);
  }
}
