import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { SlotKey } from '../../bpf/index.ts';
import type { RequestFilter } from '../../policy/index.ts';
import { loopbackSlot } from './loopback.ts';
import type { SlotDatapath } from './slot-map.ts';

test('a port of localhost has a slot only for plain HTTP rules that the proxy has, in the mode of its container', () => {
  const http: RequestFilter = { kind: 'http', layers: [] };
  // Each port has the set of its own number.
  const sets = new Map<number, RequestFilter>([
    [1, http],
    [2, http],
    [3, http],
    [4, { ...http, originatingTLS: { name: 'ca' } }],
    [5, { kind: 'kafka', layers: [] }],
  ]);
  const slots = [0, 10, undefined, 600, 40, 50];
  const get = ({ egress, egressAudited }: SlotKey): number | undefined =>
    egressAudited ? 11 : slots[egress];
  const datapath = sketchOf<SlotDatapath>({
    audit: false,
    object: { maps: { slot: { get } } },
    enforcement: { requests: { sets, egressSet: (_subject: number, _peer: number, port: number) => port } },
  });
  assert.deepEqual(
    [0, 1, 2, 3, 4, 5].flatMap((port) => loopbackSlot(datapath, { identity: 300 }, port) ?? []),
    [10],
  );
  assert.equal(loopbackSlot(datapath, { identity: 300, audit: true }, 1), 11);
  assert.equal(loopbackSlot({ ...datapath, audit: true }, { identity: 300 }, 1), 11);
});
