import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import * as fc from 'fast-check';
import { BpfMap, BpfObject, MAP_TYPE, RingBuffer, testRun } from '../../base/kernel/index.ts';
import { SEED } from '../support/random.ts';
import { compile } from './scratch.ts';
import type { Work } from './ring-writer.ts';

const SIZE = 4096;

/**
 * Writes a record of `mark & 0xff` bytes, at least 12, that starts and ends with a sequence number. With 0x100 the
 * record is discarded.
 */
const WRITER = compile(`
struct {
  __uint(type, BPF_MAP_TYPE_RINGBUF);
  __uint(max_entries, ${SIZE});
} weir_ring SEC(".maps");
struct {
  __uint(type, BPF_MAP_TYPE_ARRAY);
  __uint(max_entries, 2);
  __type(key, __u32);
  __type(value, __u64);
} weir_tally SEC(".maps"); // 0: records written, 1: records lost

SEC("tc") int emit(struct __sk_buff *skb) {
  __u32 tried = 0, lost = 1, bytes[64] = {};
  __u64 *tries = bpf_map_lookup_elem(&weir_tally, &tried), *losses = bpf_map_lookup_elem(&weir_tally, &lost);
  if (!tries || !losses) return 1;
  __u32 number = (*tries)++; // only one writer at a time: Linux 5.10 has no atomic fetch-and-add
  __u32 length = skb->mark & 0xfc;
  if (skb->mark & 0x100) {
    void *room = bpf_ringbuf_reserve(&weir_ring, 24, 0);
    if (room) bpf_ringbuf_discard(room, 0);
    return 0;
  }
  if (length < 12) length = 12;
  bytes[0] = number;
  bytes[1] = length;
  bytes[(length / 4 - 1) & 63] = number;
  if (bpf_ringbuf_output(&weir_ring, bytes, length, 0)) {
    __sync_fetch_and_add(losses, 1);
    return 2;
  }
  return 0;
}
char _license[] SEC("license") = "GPL";
`);

interface Bench extends Disposable {
  ring: RingBuffer;
  program: number;
  /** Writes one record. Returns false if the ring is full. */
  write(mark: number): boolean;
  /** Reads and checks all records. Returns their sequence numbers. */
  read(limit?: number): number[];
  tally(key: 0 | 1): number;
}

function checked(bytes: Buffer): number {
  const number = bytes.readUInt32LE(0);
  assert.equal(bytes.length, bytes.readUInt32LE(4));
  assert.equal(bytes.readUInt32LE(bytes.length - 4), number);
  return number;
}

function bench(): Bench {
  const object = BpfObject.load(WRITER, { name: 'writer' });
  const ring = new RingBuffer(object.map('weir_ring'));
  const program = object.program('emit');
  return {
    ring,
    program,
    write: (mark) => testRun(program, { data: Buffer.alloc(60), context: { mark } }).retval === 0,
    read(limit) {
      const numbers: number[] = [];
      ring.consume((bytes) => numbers.push(checked(bytes)), limit);
      return numbers;
    },
    tally: (key) =>
      Number(
        object
          .map('weir_tally')
          .lookup(Buffer.from([key, 0, 0, 0]))
          ?.readBigUInt64LE(),
      ),
    [Symbol.dispose]() {
      ring.close();
      object.close();
    },
  };
}

test('reads nothing from an empty ring', () => {
  using at = bench();
  assert.equal(at.ring.backlog(), 0);
  assert.deepEqual(at.read(), []);
});

test('reads records in order and once, up to the limit', () => {
  using at = bench();
  for (let i = 0; i < 10; i += 1) assert.ok(at.write(16));
  assert.equal(at.ring.backlog(), 10 * 24);
  assert.deepEqual(at.read(4), [0, 1, 2, 3]);
  assert.deepEqual(at.read(), [4, 5, 6, 7, 8, 9]);
  assert.deepEqual(at.read(), []);
  assert.equal(at.ring.backlog(), 0);
});

test('a record wakes the task of a reader that has found the ring empty', async () => {
  using at = bench();
  const reads = new EventEmitter();
  const supervisor = new Supervisor(silentLog);
  const start = supervisor.start.bind(supervisor);
  // no run follows by time
  supervisor.start = (task) => start({ ...task, run: async (...args) => (await task.run(...args), 600_000) });
  const task = at.ring.follow(supervisor, {
    name: 'read',
    read: () => void reads.emit('read', at.read()),
  });
  assert.deepEqual(await once(reads, 'read'), [[]]);
  assert.ok(at.write(16));
  assert.deepEqual(await once(reads, 'read'), [[0]]);
  await task.stop();
});

test('skips discarded records and frees their space', () => {
  using at = bench();
  for (let i = 0; i < 500; i += 1) {
    at.write(0x100);
    assert.ok(at.write(16));
    assert.deepEqual(at.read(), [2 * i + 1]);
  }
});

test('a full ring keeps its records and accepts more after reading', () => {
  using at = bench();
  let written = 0;
  while (at.write(0xf8)) written += 1;
  assert.equal(written, Math.floor((SIZE - 1) / 256));
  assert.equal(at.tally(1), 1);
  assert.deepEqual(
    at.read(),
    Array.from({ length: written }, (_, i) => i),
  );
  assert.ok(at.write(0xf8));
  assert.deepEqual(at.read(), [written + 1]);
});

test('reads records of any length correctly when the ring wraps around', async () => {
  const step = fc.record({
    marks: fc.array(fc.integer({ min: 0, max: 0x1ff }), { maxLength: 20 }),
    limit: fc.integer({ min: 0, max: 25 }),
  });
  const property = fc.property(fc.array(step, { minLength: 10, maxLength: 40 }), (steps) => {
    using at = bench();
    const expected: number[] = [];
    const read: number[] = [];
    let number = 0;
    for (const { marks, limit } of steps) {
      for (const mark of marks) {
        if (at.write(mark) && mark < 0x100) expected.push(number);
        number += 1;
      }
      read.push(...at.read(limit));
    }
    read.push(...at.read());
    assert.deepEqual(read, expected);
  });
  await fc.assert(property, { numRuns: 20, seed: SEED });
});

test('a later reader gets the unread records, and a record whose callback throws counts as read', () => {
  const object = BpfObject.load(WRITER, { name: 'writer' });
  const first = new RingBuffer(object.map('weir_ring'));
  testRun(object.program('emit'), { data: Buffer.alloc(60), repeat: 3 });
  const failure = new Error('reader failed');
  const fail = (): never => {
    throw failure;
  };
  assert.throws(() => first.consume(fail), failure);
  first.close();
  const second = new RingBuffer(object.map('weir_ring'));
  const numbers: number[] = [];
  assert.equal(
    second.consume((bytes) => numbers.push(checked(bytes))),
    2,
  );
  assert.deepEqual(numbers, [1, 2]);
  second.close();
  object.close();
});

test('close in the callback stops reading, and a closed ring returns nothing', () => {
  using at = bench();
  for (let i = 0; i < 5; i += 1) at.write(16);
  assert.equal(
    at.ring.consume(() => at.ring.close()),
    1,
  );
  assert.deepEqual(at.read(), []);
  assert.equal(at.ring.backlog(), 0);
});

test('throws for a map of another type', () => {
  const map = BpfMap.create({
    type: MAP_TYPE.array,
    name: 'no_ring',
    keySize: 4,
    valueSize: 4,
    maxEntries: 1,
  });
  assert.throws(() => new RingBuffer(map), { code: 'BUG', message: /no_ring is not a ring buffer/ });
  map.close();
});

test('every record of a fast writer on another thread is read or counted as lost', async () => {
  using at = bench();
  const runs = 100_000;
  const work: Work = { program: at.program, runs };
  const worker = new Worker(new URL('./ring-writer.js', import.meta.url), { workerData: work });
  const writer = { ended: false };
  worker.once('exit', () => (writer.ended = true));
  let last = -1;
  let count = 0;
  const read = (): void => {
    for (const number of at.read()) {
      assert.ok(number > last, `${number} after ${last}`);
      last = number;
      count += 1;
    }
  };
  while (!writer.ended) {
    read();
    await turn();
  }
  read();
  assert.equal(at.tally(0), runs);
  assert.equal(count + at.tally(1), runs);
  assert.ok(count > 0);
});
