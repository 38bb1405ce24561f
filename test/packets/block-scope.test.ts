/** The programs of block lists on single packets: lists for some packets, relayed clients, and unusual headers. */
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, beforeEach, test } from 'node:test';
import { BpfMap, testRun } from '../../base/kernel/index.ts';
import {
  BlockFlag,
  BlockObject,
  DropReason,
  encodeBlockEntry,
  encodeBlockKey,
  encodeBlockRule,
} from '../../bpf/index.ts';
import type { BlockProgram, BlockRule } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { is6, Packet } from '../support/packet.ts';
import { clusterOf, IDENTITY, KEYS } from './cluster.ts';
import { type Metadata, runWithMetadata } from './metadata.ts';
import { inWireguard } from './real-arrivals.ts';
import { sharedRig } from './rig.ts';
import { METADATA } from './way.ts';
import { runXdp } from './xdp.ts';

const { BLOCK_OPENS, BLOCK_DIRECT, BLOCK_RELAYED } = BlockFlag;
const [TCP, UDP, SCTP] = [6, 17, 132];
const [HOP_BY_HOP, ROUTING, DESTINATION] = [0, 43, 60];
const [SHOT, NEXT] = [2, 0xffff_ffff];
const [XDP_DROP, XDP_PASS] = [1, 2];
const FOREVER = 0x7fff_ffff;
const GROUP = 1;
const FIRST = Buffer.alloc(4);

const rig = sharedRig();
const folder = join(rig.folder, 'block');
mkdirSync(folder);
const object = new BlockObject(folder, rig.maps.metrics.map);
const flows = BpfMap.openPinned(join(folder, 'weir_block_flows'))!;
after(() => {
  flows.close();
  object.close();
});
beforeEach(() => {
  for (const map of [...Object.values(object.maps), flows])
    for (const key of [...map.keys()]) map.delete(key);
});

function list(address: string, group = 0): void {
  const prefixLength = 160;
  const key = encodeBlockKey({ prefixLength, family: (group << 8) | (is6(address) ? 6 : 4), address });
  object.maps.prefix.update(key, encodeBlockEntry({ until: FOREVER, prefixLength }));
}

/** Lists an address in a group that drops the packets of these rules. */
function listFor(address: string, ...rules: Partial<BlockRule>[]): void {
  list(address, GROUP);
  const all = rules.map((rule) =>
    encodeBlockRule({ group: GROUP, first: 0, last: 0, protocol: 0, flags: 0, ...rule }),
  );
  object.maps.rules.update(FIRST, Buffer.concat(all, object.maps.rules.valueSize));
}

type Frames = Record<string, Packet | Buffer>;

function isDropped(program: BlockProgram, frame: Packet | Buffer, metadata?: Metadata): boolean {
  const [fd, run] = [object.program(program), { data: frame instanceof Packet ? frame.bytes() : frame }];
  const count = (): bigint => rig.metric(DropReason.DROP_BLOCKED, program === 'sent' ? 2 : 1).packets;
  const before = count();
  const runPlain = program === 'xdp' ? runXdp : testRun;
  const { retval } = metadata === undefined ? runPlain(fd, run) : runWithMetadata(fd, run, metadata);
  const [drop, pass] = program === 'xdp' ? [XDP_DROP, XDP_PASS] : [SHOT, NEXT];
  assert.deepEqual([retval, count() - before], retval === drop ? [drop, 1n] : [pass, 0n]);
  return retval === drop;
}

function check(
  { drops = {}, passes = {} }: { drops?: Frames; passes?: Frames },
  program: BlockProgram = 'tc',
): void {
  const dropped = Object.entries({ ...drops, ...passes }).filter(([, frame]) => isDropped(program, frame));
  assert.deepEqual(
    dropped.map(([name]) => name),
    Object.keys(drops),
  );
}

/** Returns an IPv6 packet with extension headers of these types, each of 16 bytes. */
function extended(packet: Packet, protocol: number, ...types: number[]): Packet {
  const headers = [...types.slice(1), protocol].map((next) => Buffer.concat([Buffer.from([next, 1])], 16));
  return packet.ip({ options: Buffer.concat(headers), extension: types[0]! });
}

for (const cast of CASTS) {
  const { family, world, partner, uplink, headerSize, icmp } = cast;
  const is4 = family === 'IPv4';
  const { other, inTunnel } = clusterOf(cast, cast);
  const inbound = new Packet().ip({ source: world.ip, destination: uplink.ip });
  const ports = { sourcePort: 5000, destinationPort: 80 };
  const [syn, datagram, echo] = [inbound.tcp(ports), inbound.udp(ports), inbound.icmp()];
  const outbound = inbound.ip({ source: uplink.ip, destination: world.ip });
  const sent = outbound.udp({ sourcePort: 80, destinationPort: 5000 });
  const unlisted = syn.ip({ source: partner.ip });
  const cut = (packet: Packet, length: number): Buffer =>
    packet.bytes().subarray(0, 14 + headerSize + length);
  /** Each word looks like port 80. */
  const long = Buffer.alloc(600, Buffer.from([0, 80]));
  const port80 = (protocol: number): Partial<BlockRule> => ({ protocol, first: 80, last: 80 });

  test(`${family}: a list for ports drops exactly these ports of its protocols and sources`, () => {
    listFor(world.ip, { protocol: TCP, first: 80, last: 82 }, port80(SCTP));
    const to = (destinationPort: number): Packet => syn.tcp({ destinationPort });
    check({
      drops: { first: to(80), last: to(82), segment: syn.tcp({ flags: 'A' }), sctp: inbound.sctp(ports) },
      passes: { below: to(79), above: to(83), datagram, echo, unlisted, otherSctp: inbound.sctp() },
    });
  });

  test(`${family}: a list for all packets applies beside one for ports`, () => {
    listFor(world.ip, port80(UDP));
    list(partner.ip);
    check({ drops: { unlisted, echo: echo.ip({ source: partner.ip }), datagram }, passes: { syn } });
  });

  test(`${family}: a list for new connections lets replies in`, () => {
    listFor(world.ip, { flags: BLOCK_OPENS });
    const error = echo.icmp({ type: icmp.unreachable });
    check({
      drops: { syn, echo, datagram, withoutFlags: cut(syn, 8), withoutType: cut(echo, 0) },
      passes: {
        synAck: syn.tcp({ flags: 'SA' }),
        ack: syn.tcp({ flags: 'A' }),
        echoReply: echo.icmp({ type: icmp.echoReply }),
        error,
        unlisted,
      },
    });
  });

  test(`${family}: a datagram is a reply for three minutes after the host has sent on its flow`, () => {
    listFor(world.ip, { flags: BLOCK_OPENS });
    check({ passes: { sent } }, 'sent');
    check({ drops: { otherPort: datagram.udp({ sourcePort: 5001 }) }, passes: { datagram } });
    const [{ key, value }] = [...flows.entries()] as [{ key: Buffer; value: Buffer }];
    value.writeBigInt64LE(value.readBigInt64LE() - 180_000_000_000n);
    flows.update(key, value);
    check({ drops: { datagram } });
  });

  test(`${family}: packets to a blocked address are dropped, except DHCP, multicast and broadcast`, () => {
    const [group, all] = is4 ? ['224.0.0.18', '255.255.255.255'] : ['ff05::2', 'ff02::1'];
    for (const address of [world.ip, group, all]) list(address);
    const dhcpPorts = { sourcePort: is4 ? 68 : 546, destinationPort: is4 ? 67 : 547 };
    const drops = {
      sent,
      tcp: outbound.tcp(dhcpPorts),
      withoutPorts: cut(sent, 2),
      later: sent.payload(long).fragment(8, 8),
    };
    const passes = {
      dhcp: sent.udp(dhcpPorts),
      group: sent.ip({ destination: group }),
      all: sent.ip({ destination: all }),
      unlisted: sent.ip({ destination: partner.ip }),
    };
    check({ drops, passes }, 'sent');
  });

  test(`${family}: the host stores only flows whose replies a list would drop and cannot recognize`, () => {
    listFor(world.ip, { flags: BLOCK_OPENS });
    const later = sent.payload(long).fragment(8, 8);
    const passes = {
      tcp: outbound.tcp(),
      echo: outbound.icmp(),
      later,
      withoutPorts: cut(sent, 2),
      unlisted: sent.ip({ destination: partner.ip }),
      arp: sent.arp({}),
    };
    check({ passes }, 'sent');
    assert.deepEqual([...flows.keys()], []);
  });

  test(`${family}: a list for ports drops first fragments and hidden ports, but no later fragments`, () => {
    listFor(world.ip, port80(UDP), { protocol: TCP, first: 22, last: 22, flags: BLOCK_OPENS });
    const whole = datagram.payload(long);
    check({
      drops: { first: whole.fragment(0, 32), withoutPorts: cut(syn, 2) },
      passes: {
        second: whole.fragment(8, 32),
        last: whole.fragment(256, 352),
        otherPort: whole.udp({ destinationPort: 81 }).fragment(0, 32),
      },
    });
  });

  test(`${family}: a list for new connections drops no later fragments`, () => {
    listFor(world.ip, { flags: BLOCK_OPENS });
    check({
      passes: {
        second: datagram.payload(long).fragment(8, 32),
        last: datagram.payload(long).fragment(256, 352),
      },
    });
  });

  test(`${family}: options and extension headers do not hide a port`, () => {
    listFor(world.ip, port80(TCP));
    const variants = (packet: Packet): Packet[] =>
      is4
        ? [packet.ip({ options: Buffer.alloc(8, 1) })]
        : [[HOP_BY_HOP], [ROUTING], [DESTINATION], [HOP_BY_HOP, ROUTING, DESTINATION]].map((types) =>
            extended(packet, TCP, ...types),
          );
    for (const packet of variants(syn)) check({ drops: { packet } });
    for (const packet of variants(syn.tcp({ destinationPort: 81 }))) check({ passes: { packet } });
    // These numbers are no extension headers in IPv4.
    if (is4) return check({ passes: { routing: inbound.ip({ protocol: ROUTING }) } });
    const tooMany = extended(syn.tcp({ destinationPort: 81 }), TCP, ROUTING, ROUTING, ROUTING, ROUTING);
    check({ drops: { tooMany, truncated: cut(tooMany, 2) } });
  });

  for (const program of ['tc', 'boot', 'xdp'] as const)
    test(`${family}: the program "${program}" drops all IP packets of a source except DHCP`, () => {
      list(world.ip);
      const dhcp = is4 ? { sourcePort: 67, destinationPort: 68 } : { sourcePort: 547, destinationPort: 546 };
      const drops = {
        ...{ syn, datagram, echo, tcp: inbound.tcp(dhcp), sctp: inbound.sctp(dhcp) },
        fromServer: inbound.udp({ sourcePort: dhcp.sourcePort }),
        toClient: inbound.udp({ destinationPort: dhcp.destinationPort }),
      };
      check(
        { drops, passes: { dhcp: inbound.udp(dhcp), unlisted, otherType: syn.ethernet({ type: 0x88b5 }) } },
        program,
      );
    });

  const relayed = (packet: Packet): Packet => inTunnel(packet, IDENTITY.relay);
  const dhcp = inbound.udp(
    is4 ? { sourcePort: 67, destinationPort: 68 } : { sourcePort: 547, destinationPort: 546 },
  );

  test(`${family}: drops a listed client in the tunnel of a relay, but no container with its address`, () => {
    list(world.ip);
    check({
      drops: { syn: relayed(syn), dhcp: relayed(dhcp) },
      passes: {
        unlisted: relayed(unlisted),
        container: inTunnel(syn, IDENTITY.away),
        otherPort: relayed(syn).udp({ destinationPort: 4789 }),
        otherProtocol: relayed(syn).ip({ protocol: SCTP }),
        withoutHeader: cut(relayed(syn), 12),
        withoutPacket: cut(relayed(syn), 40),
      },
    });
  });

  test(`${family}: a rule has the port of the host for direct clients, and that of the backend for relayed ones`, () => {
    listFor(
      world.ip,
      { protocol: TCP, first: 443, last: 443, flags: BLOCK_DIRECT },
      { ...port80(TCP), flags: BLOCK_RELAYED },
    );
    const published = syn.tcp({ destinationPort: 443 });
    check({ drops: { published, backend: relayed(syn) }, passes: { syn, relayed: relayed(published) } });
  });

  test(`${family}: drops a listed client that a relay sends through WireGuard`, () => {
    list(world.ip);
    const wrap = (packet: Packet, identity: number): Buffer =>
      inWireguard(packet.bytes(), { ...KEYS, identity });
    const passes = {
      unlisted: wrap(unlisted, IDENTITY.relay),
      container: wrap(syn, IDENTITY.away),
      withoutHeader: cut(syn, 4),
    };
    check({ drops: { client: wrap(syn, IDENTITY.relay) }, passes }, 'wireguard');
  });

  test(`${family}: drops a listed client that the VXLAN device receives from a relay`, METADATA, () => {
    list(world.ip);
    const from = (identity: number, packet: Packet): boolean =>
      isDropped('overlay', packet, { tunnel: { host: other, identity } });
    assert.deepEqual(
      [from(IDENTITY.relay, syn), from(IDENTITY.relay, unlisted), from(IDENTITY.away, syn)],
      [true, false, false],
    );
  });

  test(`${family}: a frame of a VLAN is left to its device, except during the boot`, METADATA, () => {
    list(world.ip);
    const priorityOnly = 0x2000;
    assert.deepEqual(
      [
        isDropped('tc', syn, { vlan: 5 }),
        isDropped('tc', syn, { vlan: priorityOnly }),
        isDropped('boot', syn, { vlan: 5 }),
      ],
      [false, true, true],
    );
  });

  test(`${family}: a frame of a VLAN to a blocked address is left to its device`, METADATA, () => {
    list(world.ip);
    assert.deepEqual(
      [5, 0x2000].map((vlan) => isDropped('sent', sent, { vlan })),
      [false, true],
    );
  });

  test(`${family}: XDP leaves lists for some packets, and frames without room for ports, to tc`, () => {
    listFor(world.ip, port80(TCP));
    list(partner.ip);
    check({ drops: { whole: cut(unlisted, 4) }, passes: { syn, short: cut(unlisted, 3) } }, 'xdp');
  });
}
