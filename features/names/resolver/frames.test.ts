import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FrameReader, toFrame } from './frames.ts';
import type { ToResolver } from './protocol.ts';

const VALUE = {
  grants: new Map([[1n << 70n, 5]]),
  names: new Set(['db']),
  bytes: Buffer.of(1, 2, 3),
  buckets: Uint32Array.of(7),
};
const MESSAGES: ToResolver[] = [
  { type: 'set', kind: 'subject', key: '300', value: VALUE, hasDescriptors: false },
  { type: 'ping', id: 1 },
  { type: 'reply', id: 2, value: null },
];

test('messages with maps, big integers and buffers arrive unchanged, in chunks of any size', () => {
  const bytes = Buffer.concat(MESSAGES.map(toFrame));
  for (let size = 1; size <= bytes.length; size++) {
    const [reader, read] = [new FrameReader(), [] as ToResolver[]];
    for (let at = 0; at < bytes.length; at += size) read.push(...reader.add(bytes.subarray(at, at + size)));
    assert.deepEqual(read, MESSAGES, `chunks of ${size} bytes`);
  }
});

test('a large message is yielded with its last byte, and does not share memory with the chunks', () => {
  const message: ToResolver = { type: 'reply', id: 1, value: Buffer.alloc(100_000, 1) };
  const [reader, bytes] = [new FrameReader(), toFrame(message)];
  assert.deepEqual([...reader.add(bytes.subarray(0, -1))], []);
  const read = [...reader.add(bytes.subarray(-1))];
  bytes.fill(0);
  assert.deepEqual(read, [message]);
});
