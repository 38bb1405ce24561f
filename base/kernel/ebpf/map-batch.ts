/**
 * Reads, writes and deletes many entries of a BPF map with few system calls, for `BpfMap` in map.ts. It falls back to
 * one call per entry if the kernel does not support batches for the map type (LPM tries before Linux 5.13).
 *
 * After a failed batch, the next entry is written alone. If that fails too, the error is thrown; otherwise the next
 * batch starts after it. This also handles the ENOMEM that maps without preallocation sometimes return for a large
 * batch (seen on 6.1).
 */
import { ENOTSUPP, ERRNO, expect } from '../failure.ts';
import { libbpf } from './libbpf.ts';

interface Target {
  readonly fd: number;
  readonly name: string;
  readonly keySize: number;
  /** The size of a value buffer. It differs from the size of the C type for per-CPU maps (map.ts). */
  readonly valueSpan: number;
  readonly maxEntries: number;
  lookup(key: Buffer): Buffer | undefined;
  update(key: Buffer, value: Buffer): void;
  delete(key: Buffer): boolean;
}

export interface MapEntry {
  key: Buffer;
  value: Buffer;
}

/** `count` entries as concatenated keys and values. The buffers may be longer. */
export interface MapBatch {
  keys: Buffer;
  values: Buffer;
  count: number;
}

const BATCH = 1024;
/** The largest read buffer that is kept for reuse, in bytes. */
const MAX_SPARE = 1 << 20;

/** Maps without batch support. Stored by object, because descriptors are reused. */
const withoutBatches = new WeakSet<Target>();

function isUnsupported(result: number): boolean {
  return result === -ENOTSUPP || result === -ERRNO.EOPNOTSUPP;
}

interface Write {
  count: number;
  /** Writes entries [from, to) in one call, and the number of written entries to `done`. */
  batch(from: number, to: number, done: Buffer): number;
  one(index: number): void;
}

/** Writes all entries of `work` in batches, and single entries where a batch fails or the map supports none. */
function write(map: Target, work: Write): void {
  const done = Buffer.alloc(4);
  let at = 0;
  while (at < work.count) {
    const end = Math.min(work.count, at + BATCH);
    if (!withoutBatches.has(map)) {
      done.writeUInt32LE(end - at);
      const result = work.batch(at, end, done);
      if (result >= 0) {
        at = end;
        continue;
      }
      if (isUnsupported(result)) withoutBatches.add(map);
      else at += writtenCount(result, done, end - at);
      if (at === end) continue;
    }
    work.one(at);
    at += 1;
  }
}

/**
 * Returns how many entries a failed batch has written. EFAULT and EINVAL leave the count unchanged, which means that
 * nothing was written.
 */
function writtenCount(result: number, done: Buffer, requested: number): number {
  const count = done.readUInt32LE();
  return result === -ERRNO.EFAULT || result === -ERRNO.EINVAL || count >= requested ? 0 : count;
}

export function updateInBatches(map: Target, keys: Buffer, values: Buffer, count: number): void {
  const key = (from: number, to: number): Buffer => keys.subarray(from * map.keySize, to * map.keySize);
  const value = (from: number, to: number): Buffer =>
    values.subarray(from * map.valueSpan, to * map.valueSpan);
  write(map, {
    count,
    batch: (from, to, done) =>
      libbpf().bpf_map_update_batch(map.fd, key(from, to), value(from, to), done, null),
    one: (at) => map.update(key(at, at + 1), value(at, at + 1)),
  });
}

export function deleteInBatches(map: Target, keys: Buffer, count: number): void {
  const key = (from: number, to: number): Buffer => keys.subarray(from * map.keySize, to * map.keySize);
  write(map, {
    count,
    batch: (from, to, done) => libbpf().bpf_map_delete_batch(map.fd, key(from, to), done, null),
    one: (at) => void map.delete(key(at, at + 1)),
  });
}

/** The buffer of the last read, for reuse. Allocating a new one would cost more than reading a small map. */
let spareBuffer: Buffer | undefined;

/** Returns buffers for keys and values, and the memory that has both. */
function buffersFor({ keySize, valueSpan }: Target, size: number): [Buffer, Buffer, Buffer] {
  const start = Math.ceil((size * keySize) / 8) * 8;
  const end = start + size * valueSpan;
  const memory = spareBuffer !== undefined && spareBuffer.length >= end ? spareBuffer : Buffer.alloc(end);
  spareBuffer = undefined; // another read may begin before this one ends
  return [memory.subarray(0, size * keySize), memory.subarray(start, end), memory];
}

/** Reads all entries. Each batch overwrites the buffers of the previous one. */
export function* readInBatches(map: Target): Generator<MapBatch> {
  let size = Math.min(BATCH, Math.max(1, map.maxEntries));
  let [keys, values, memory] = buffersFor(map, size);
  let cursor: Buffer | null = null;
  while (!withoutBatches.has(map)) {
    const next: Buffer = Buffer.alloc(Math.max(map.keySize, 8)); // a bucket number, or the last key
    const count = Buffer.alloc(4);
    count.writeUInt32LE(size);
    const result: number = libbpf().bpf_map_lookup_batch(map.fd, cursor, next, keys, values, count, null);
    if (isUnsupported(result)) {
      withoutBatches.add(map);
      break;
    }
    if (result === -ERRNO.ENOSPC) {
      size *= 2; // one hash bucket has more entries than the batch
      [keys, values, memory] = buffersFor(map, size);
      continue;
    }
    // EINTR: an entry was deleted meanwhile, but the entries read so far are valid
    if (result !== -ERRNO.ENOENT && result !== -ERRNO.EINTR) expect(result, `read map ${map.name}`);
    yield { keys, values, count: count.readUInt32LE() };
    // ENOENT marks the end of the map
    if (result === -ERRNO.ENOENT) {
      if (memory.length <= MAX_SPARE) spareBuffer = memory;
      return;
    }
    if (count.readUInt32LE() > 0) cursor = next;
  }
  yield* readOneByOne(map);
}

/** Returns copies of the entries of a batch. */
export function* readEntries({ keySize, valueSpan }: Target, batch: MapBatch): Generator<MapEntry> {
  const { count } = batch;
  const keys = Buffer.from(batch.keys.subarray(0, count * keySize));
  const values = Buffer.from(batch.values.subarray(0, count * valueSpan));
  for (let i = 0; i < count; i += 1) {
    const key = keys.subarray(i * keySize, (i + 1) * keySize);
    yield { key, value: values.subarray(i * valueSpan, (i + 1) * valueSpan) };
  }
}

export function nextKey(map: Target, key: Buffer | null): Buffer | undefined {
  const next = Buffer.allocUnsafe(map.keySize);
  const result = libbpf().bpf_map_get_next_key(map.fd, key, next);
  if (result === -ERRNO.ENOENT) return undefined;
  expect(result, `read map ${map.name}`);
  return next;
}

/**
 * Reads the next key before yielding an entry: if the caller deletes the entry, the kernel would start again from the
 * first key.
 */
function* readOneByOne(map: Target): Generator<MapBatch> {
  let key = nextKey(map, null);
  while (key !== undefined) {
    const next = nextKey(map, key);
    const value = map.lookup(key);
    if (value !== undefined) yield { keys: key, values: value, count: 1 };
    key = next;
  }
}
