/** Probes between hosts: who gets an answer, and what the agent reads. */
import assert from 'node:assert/strict';
import { after, beforeEach, test } from 'node:test';
import {
  ConfigFlag,
  decodeHealthProbe,
  DropReason,
  encodeHealthProbe,
  HealthKind,
  healthProbeOffset,
  NodeFlag,
} from '../../bpf/index.ts';
import type { HealthProbe } from '../../bpf/index.ts';
import { RingBuffer } from '../../base/kernel/index.ts';
import { CASTS } from '../support/cast.ts';
import { needsLinux } from '../support/needs.ts';
import { Packet } from '../support/packet.ts';
import { fromVxlan, IDENTITY, setAddress } from './cluster.ts';
import { sharedRig } from './rig.ts';
import { FORWARDING, METADATA } from './way.ts';

const [SHOT, REDIRECT] = [2, 7];
const { uplink, web } = CASTS[0];
const HOST = { ip: '192.0.2.77', mac: '02:88:00:00:00:77' };
const STRANGER = { ip: '192.0.2.66', mac: '02:88:00:00:00:66' } as const;
const HEALTH_IDENTITY = 4;
const BOOT = 4711;
/** Offsets of the probe in a frame without and with the headers of the tunnel. */
const [NATIVE, TUNNEL] = [34, 84];

/** Before, the VXLAN device adds the headers. */
const OWN_TUNNEL = needsLinux('5.14', 'adds headers with an Ethernet header');

const rig = sharedRig();
const ring = new RingBuffer(rig.maps.probes);
after(() => ring.close());

function addHost(flags = 0): void {
  const own = { ownAddress: uplink.ip, ownMac: uplink.mac, ifindex: rig.ifindex('uplink') };
  rig.maps.node.set(HOST.ip, { ...own, address: HOST.ip, mac: HOST.mac, flags, mtu: 1450 });
  rig.maps.nodeMac.set({ mac: HOST.mac }, HOST.ip);
}

function read(): HealthProbe[] {
  const probes: HealthProbe[] = [];
  ring.consume((bytes) => probes.push(decodeHealthProbe(bytes)));
  return probes;
}

beforeEach(() => {
  rig.reset();
  rig.configure({ overlay: 99 });
  rig.maps.health.set(0, { boot: BOOT, probed: 0n });
  addHost();
  read();
});

function probe(kind: number, { mac = HOST.mac, ttl = 255, size = 0 } = {}): Buffer {
  const headers = Buffer.alloc(NATIVE);
  headers.write(`${uplink.mac}${mac}08004500004400004000`.replaceAll(':', ''), 'hex');
  headers.set([ttl, 253, 0, 0, 192, 0, 0, 8, 192, 0, 0, 8], 22);
  const fields = { host: HOST.ip, token: 99n, time: 0n, size, boot: 0, idle: 0, kind };
  return Buffer.concat([headers, encodeHealthProbe(fields)]);
}

function inTunnel(
  frame: Buffer,
  from: { ip: string; mac: string } = HOST,
  identity = HEALTH_IDENTITY,
): Buffer {
  const header = Buffer.from([8, 0, 0, 0, 0, identity >> 8, identity & 0xff, 0]);
  return new Packet()
    .ethernet({ source: from.mac, destination: uplink.mac })
    .ip({ source: from.ip, destination: uplink.ip })
    .udp({ sourcePort: 40000, destinationPort: 8472, checksum: 0 })
    .payload(Buffer.concat([header, frame]))
    .bytes();
}

test('a request of the agent leaves in the tunnel with the size that it names', OWN_TUNNEL, () => {
  const { action, bytes } = rig.send('to_overlay', 'uplink', probe(HealthKind.HEALTH_REQUEST, { size: 400 }));
  assert.deepEqual([action, bytes.length, bytes.readUIntBE(46, 3)], [REDIRECT, 464, HEALTH_IDENTITY]);
  assert.notEqual(rig.maps.health.get(0)?.probed, 0n);
});

test('a request that the host only forwards to the VXLAN device is dropped', FORWARDING, () => {
  const sent = rig.send('to_overlay', 'uplink', probe(HealthKind.HEALTH_REQUEST), { from: 'uplink' });
  assert.equal(sent.action, SHOT);
});

for (const [way, flags, offset, wrap] of [
  ['in the tunnel', 0, TUNNEL, inTunnel],
  ['without a tunnel', NodeFlag.NODE_NATIVE, NATIVE, (frame: Buffer): Buffer => frame],
] as const)
  test(
    `a request ${way} is answered on the same way, with the boot of this host and without an event`,
    offset === TUNNEL ? OWN_TUNNEL : {},
    () => {
      addHost(flags);
      const request = wrap(probe(HealthKind.HEALTH_REQUEST));
      const { action, bytes, events } = rig.send('from_uplink', 'uplink', request);
      const { kind, token, boot } = decodeHealthProbe(bytes, offset);
      assert.deepEqual([action, bytes.length, events, read()], [REDIRECT, request.length, [], []]);
      assert.deepEqual([kind, token, boot], [HealthKind.HEALTH_REPLY, 99n, BOOT]);
      assert.equal(bytes.toString('hex', 0, 6), HOST.mac.replaceAll(':', ''));
    },
  );

test('the agent reads alerts and replies, and only alerts are answered', () => {
  const kinds = [HealthKind.HEALTH_ALERT, HealthKind.HEALTH_REPLY];
  const actions = [...kinds, 77].map(
    (kind) => rig.send('from_uplink', 'uplink', inTunnel(probe(kind))).action,
  );
  assert.deepEqual(actions, [REDIRECT, SHOT, SHOT]);
  assert.deepEqual(
    read().map(({ kind, host }) => [kind, host]),
    kinds.map((kind) => [kind, HOST.ip]),
  );
});

test('a truncated probe is dropped and counted', () => {
  const count = (): bigint => rig.metric(DropReason.DROP_FOREIGN_PROBE, 1).packets;
  const before = count();
  const { action } = rig.send('from_uplink', 'uplink', probe(HealthKind.HEALTH_ALERT).subarray(0, 60));
  assert.deepEqual([action, count() - before, read()], [SHOT, 1n, []]);
});

const alert = probe(HealthKind.HEALTH_ALERT);
for (const [name, program, device, frame] of [
  ['from a stranger in the tunnel', 'from_uplink', 'uplink', inTunnel(alert, STRANGER)],
  ['from a stranger without a tunnel', 'from_uplink', 'uplink', probe(HealthKind.HEALTH_ALERT, STRANGER)],
  ['with the identity of a container', 'from_uplink', 'uplink', inTunnel(alert, HOST, 1010)],
  ['that a host has forwarded', 'from_uplink', 'uplink', probe(HealthKind.HEALTH_ALERT, { ttl: 254 })],
  ['from a container', 'from_container', web.name, probe(HealthKind.HEALTH_ALERT, web)],
] as const)
  test(`a probe ${name} is neither answered nor reported`, () => {
    assert.notEqual(rig.send(program, device, frame).action, REDIRECT);
    assert.deepEqual(read(), []);
  });

test('a request with another address than that of probes is not answered', () => {
  for (const lastByte of [29, 33]) {
    const request = probe(HealthKind.HEALTH_REQUEST).fill(9, lastByte, lastByte + 1);
    assert.notEqual(rig.send('from_uplink', 'uplink', request).action, REDIRECT);
  }
  const otherProtocol = probe(HealthKind.HEALTH_REQUEST).fill(254, 23, 24);
  assert.notEqual(rig.send('from_uplink', 'uplink', otherProtocol).action, REDIRECT);
});

test('a request that is larger than the way to its host is left to the VXLAN device', METADATA, () => {
  rig.maps.node.set(HOST.ip, { ...rig.maps.node.get(HOST.ip)!, mtu: 399 });
  const request = probe(HealthKind.HEALTH_REQUEST, { size: 400 });
  const { action, bytes, tunnel } = rig.send('to_overlay', 'uplink', request, { metadata: {} });
  assert.deepEqual(
    [action, bytes.length, tunnel],
    [REDIRECT, 414, { host: HOST.ip, identity: HEALTH_IDENTITY }],
  );
  rig.setFlags(ConfigFlag.CONFIG_ENCRYPTED);
  assert.equal(
    rig.send('to_overlay', 'uplink', request).action,
    SHOT,
    'but not in the clear if encryption is required',
  );
});

test('a request of the agent without a size keeps its length, and a truncated one is dropped', () => {
  addHost(NodeFlag.NODE_NATIVE);
  const request = probe(HealthKind.HEALTH_REQUEST);
  const { action, bytes } = rig.send('to_overlay', 'uplink', request);
  assert.deepEqual([action, bytes.length], [REDIRECT, request.length]);
  assert.equal(rig.send('to_overlay', 'uplink', request.subarray(0, 60)).action, SHOT);
});

test(
  'a probe from a further address of a host counts as one of that host, and one of its container does not',
  METADATA,
  () => {
    const hostsHeard = (identity: number): string[] => {
      setAddress(rig, STRANGER.ip, { identity, tunnel: HOST.ip });
      rig.send('from_overlay', 'uplink', alert, fromVxlan(STRANGER.ip, HEALTH_IDENTITY));
      return read().map(({ host }) => host);
    };
    assert.deepEqual([IDENTITY.node, IDENTITY.away].map(hostsHeard), [[HOST.ip], []]);
  },
);

test('the agent reads the round-trip time of a reply, and the answer to an alert keeps the sender’s time', () => {
  addHost(NodeFlag.NODE_NATIVE);
  const { bytes } = rig.send('from_uplink', 'uplink', alert);
  assert.equal(decodeHealthProbe(bytes, NATIVE).time, 0n);
  read();
  const sentAt = process.hrtime.bigint();
  const reply = probe(HealthKind.HEALTH_REPLY);
  reply.writeBigUInt64LE(sentAt, NATIVE + healthProbeOffset.time);
  rig.send('from_uplink', 'uplink', reply);
  assert.ok(read()[0]!.time <= process.hrtime.bigint() - sentAt);
});
