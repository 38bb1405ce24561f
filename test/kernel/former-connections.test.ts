/** Migrates the connections of a release whose tables are LRU maps with another layout. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { addressBytes } from '../../base/core/index.ts';
import { CtFlag, DatapathObject, encodeCtKey, encodeNatEntry, encodeNatKey } from '../../bpf/index.ts';
import type { CtEntry, CtKey } from '../../bpf/index.ts';
import { BpfObject, hasFeature } from '../../base/kernel/index.ts';
import { compile, scratchBpffs } from './scratch.ts';

const [TCP, UDP] = [6, 17];
const MAPS = ['weir_ct', 'weir_nat', 'weir_balance', 'weir_established'];
const RELEASED = `
struct addr { union { __be32 word[4]; __u64 half[2]; }; };
struct ct_key {
  struct addr low, high; __be16 low_port, high_port; __u8 protocol, initiator_high, message, unused;
};
struct ct_end { __u32 ifindex; __u8 mac[6], gateway_mac[6]; };
struct ct_entry {
  __u32 expires, generation, source_identity, destination_identity;
  __u16 source_endpoint, destination_endpoint; __be16 nat_port, frontend_port; __u32 stamp, epoch;
  struct ct_end low, high; struct addr frontend, nat_address; __u32 expected;
  __u8 flags, acknowledged, path, answered, is_virtual, place; __u16 backend; __u32 link;
};
struct nat_key { struct addr remote, local; __be16 remote_port, local_port; __u8 protocol, unused[3]; };
struct nat_entry { struct addr address; __be16 port; __u16 backend; __u32 expires; };
#define MAP(name, kind, K, V) struct { \\
  __uint(type, BPF_MAP_TYPE_##kind); __uint(max_entries, 1024); __type(key, K); __type(value, V); \\
} name SEC(".maps")
MAP(weir_ct, LRU_HASH, struct ct_key, struct ct_entry);
MAP(weir_nat, LRU_HASH, struct nat_key, struct nat_entry);
MAP(weir_balance, LRU_HASH, struct nat_key, struct nat_entry);
MAP(weir_established, ARRAY, __u32, __u32);
SEC("tc") int pass(struct __sk_buff *skb) { return 0; }
`;
const AT = { natAddress: 80, expected: 96, flags: 100, acknowledged: 101, answered: 103, size: 112 };
const FIN_RESPONDER = 8;
const { CT_REPLIED } = CtFlag;

/** Protocol, state in the release, and state now. */
const CASES: [number, { flags: number; acknowledged: number; answered: number }, Partial<CtEntry>][] = [
  [TCP, { flags: CT_REPLIED, acknowledged: 1, answered: 0 }, { answered: 1, expected: 77, handshake: 0 }],
  [TCP, { flags: CT_REPLIED, acknowledged: 0, answered: 0 }, { answered: 0, expected: 0, handshake: 77 }],
  [
    TCP,
    { flags: CT_REPLIED | FIN_RESPONDER, acknowledged: 2, answered: 1 },
    { flags: CT_REPLIED, answered: 1, initiatorClosed: 0, responderClosed: 1 },
  ],
  [UDP, { flags: CT_REPLIED, acknowledged: 1, answered: 0 }, { answered: 0, expected: 0, repliedAt: 77 }],
];

function keyOf(protocol: number, lowPort: number): CtKey {
  const ends = { low: '10.210.0.10', high: '203.0.113.1', lowPort, highPort: 443 };
  return { ...ends, protocol, initiatorHigh: 0, message: 0, upstream: 0 };
}

function releasedEntry(state: (typeof CASES)[number][1]): Buffer {
  const entry = Buffer.alloc(AT.size);
  addressBytes('192.0.2.7').copy(entry, AT.natAddress);
  entry.writeUInt32LE(77, AT.expected);
  for (const name of ['flags', 'acknowledged', 'answered'] as const) entry[AT[name]] = state[name];
  return entry;
}

test('a migration keeps connections, translations and affinity of a release, and removes its other maps', async () => {
  using bpffs = scratchBpffs();
  const folder = join(bpffs.path, 'weir', 'maps');
  const mapPins = Object.fromEntries(MAPS.map((name) => [name, join(folder, name)]));
  const released = BpfObject.load(compile(RELEASED), { name: 'released', mapPins });
  for (const [port, [protocol, state]] of CASES.entries())
    released.map('weir_ct').update(encodeCtKey(keyOf(protocol, port)), releasedEntry(state));
  const flow = { remote: '203.0.113.1', local: '192.0.2.7', remotePort: 443, localPort: 80, protocol: TCP };
  const client = { ...flow, remotePort: 0 };
  const target = { address: '10.210.0.10', port: 8080, backend: 3, expires: 99 };
  released.map('weir_nat').update(encodeNatKey(flow), encodeNatEntry(target));
  for (const key of [flow, client])
    released.map('weir_balance').update(encodeNatKey(key), encodeNatEntry(target));
  released.close();

  const object = new DatapathObject({ bpffs: bpffs.path, tcx: hasFeature('tcx') });
  try {
    await object.migrateMaps();
    const { ct, nat, balance, affinity } = object.maps;
    for (const [port, [protocol, , state]] of CASES.entries()) {
      const entry = ct.get(keyOf(protocol, port));
      assert.deepEqual(entry, { ...entry, ...state, natAddress: '192.0.2.7' });
    }
    assert.deepEqual([nat.get(flow), balance.get(flow)], [target, target]);
    assert.deepEqual([...affinity.entries()], [[client, target]]);
    assert.ok(!readdirSync(folder).includes('weir_established'));
  } finally {
    object.close();
  }
});
