/** The ports of Docker's bridges with fragments, with frames to which policy cannot be applied, and beside weir's networks. */
import assert from 'node:assert/strict';
import { BridgePhase, ConfigFlag, EndpointFlag } from '../../bpf/index.ts';
import { PEER_HIDDEN, PEER_OPEN } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import type { Packet } from '../support/packet.ts';
import { describeEvent, packetFrom, packetTo } from './case.ts';
import { PEER_ANY, PEER_WORLD } from './policy-entries.ts';
import { assertVerdict, between, PortRig, SETTINGS } from './port-rig.ts';
import { publish } from './published.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const OUTSIDE = { from: 'uplink' };
const TO_ALL = { destination: 'ff:ff:ff:ff:ff:ff' };
const AUTHENTICATION_HEADER = 51;

function fragmentsOf(packet: Packet): [first: Packet, last: Packet] {
  const whole = packet.udp({ destinationPort: 99 }).payload(Buffer.alloc(120));
  return [whole.fragment(0, 64), whole.fragment(64, 64)];
}

/** Runs `work` while a quota counts more open connections than the table has entries. Quota 0 is the sum of all. */
function withFullQuota(index: number, work: () => void): void {
  const add = (count: number): void => {
    const share = rig.maps.share.get(index)!;
    rig.maps.share.set(index, { ...share, open: share.open + count });
  };
  add(1 << 20);
  try {
    work();
  } finally {
    add(-(1 << 20));
  }
}

for (const cast of CASTS) {
  const { family, web, webBack, db, stranger, host, uplink, world, partner, group, headerSize, unspecified } =
    cast;
  const test = (title: string, run: () => void): void => ports.test(`${title} (${family})`, run);
  const syn = between(web, db).tcp();
  const toHost = packetFrom(web, host.ip);
  const toPublished = toHost.tcp({ destinationPort: 8080 });
  const other = between(web, db).payload('of protocol 253');
  const denyWeb = (role = db): void =>
    ports.restrict(role, 'ingress', { peer: PEER_ANY }, { peer: web.identity, verdict: 'deny' });

  for (const [name, out, back] of [
    ['the world', packetFrom(web, world.ip), packetTo(web, world.ip)],
    [
      'a group',
      packetFrom(web, group).ethernet(TO_ALL),
      packetTo(web, world.ip).ip({ destination: group }).ethernet(TO_ALL),
    ],
  ] as const)
    test(`later fragments to and from ${name} pass the rules with the port of the first one`, () => {
      for (const direction of ['ingress', 'egress'] as const)
        ports.restrict(web, direction, { peer: PEER_ANY, protocol: 17, port: 99 });
      for (const fragment of fragmentsOf(out)) assertVerdict(ports.send(web, fragment), 'passes');
      for (const fragment of fragmentsOf(back))
        assertVerdict(ports.receive(web, fragment, OUTSIDE), 'passes');
    });

  test('a denied copy of a first fragment is reported, and those of later ones are not', () => {
    const [first, last] = fragmentsOf(packetTo(web, world.ip).ip({ destination: group }).ethernet(TO_ALL));
    ports.restrict(web, 'ingress');
    assertVerdict(ports.receive(web, first, OUTSIDE), 'DROP_POLICY');
    assertVerdict(ports.receive(web, last, OUTSIDE), 'silent');
  });

  test('without rules, the host gets no packet that may hide a published port, and others get them', () => {
    const truncated = (packet: Packet): Packet => packet.ip({ totalLength: headerSize + 4 });
    for (const packet of [toHost.tcp(), toHost.udp(), toHost.sctp()]) {
      assertVerdict(ports.send(web, truncated(packet)), 'DROP_CT_INVALID_HEADER');
      assertVerdict(ports.send(web, truncated(packet).ip({ destination: world.ip })), 'passes');
      assertVerdict(ports.receive(db, truncated(packet), OUTSIDE), 'passes');
    }
  });

  test('without rules, the host gets the packets that no published port would take', () => {
    const packets = [
      toHost.icmp().ip({ totalLength: headerSize + 4 }),
      toHost.ip({ protocol: AUTHENTICATION_HEADER }).payload(Buffer.alloc(24)),
      toHost.payload('of protocol 253'),
      fragmentsOf(toHost)[1],
    ];
    for (const packet of packets) assertVerdict(ports.send(web, packet), 'passes');
    assertVerdict(ports.send(web, toHost.tcp(), { vlan: 5 }), 'passes');
  });

  test("other protocols pass in a direction without rules, and in the host's audit mode", () => {
    ports.restrict(web, 'ingress');
    ports.restrict(db, 'egress');
    assertVerdict(ports.carry(web, db, other), 'passes');
    ports.restrict(web, 'egress');
    ports.restrict(db, 'ingress');
    rig.setFlags(ConfigFlag.CONFIG_AUDIT);
    assertVerdict(ports.carry(web, db, other), 'passes');
  });

  test('a frame that its sender could send only without rules has no identity at a container with rules', () => {
    const { tcIndex } = ports.send(web, other);
    const receive = () => ports.receive(db, syn.ip({ source: world.ip }), { from: web.name, tcIndex });
    assertVerdict(receive(), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(receive(), 'DROP_INVALID_SOURCE_IP');
  });

  test("a tc_index of another program does not take the host's identity from its packet", () => {
    ports.restrict(db, 'ingress', { peer: host.identity });
    for (const tcIndex of [1, 0xffff])
      assertVerdict(
        ports.receive(db, packetTo(db, host.ip).tcp({ sourcePort: tcIndex }), { tcIndex }),
        'passes',
      );
  });

  test('only the host resets a connection in the name of a container', () => {
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.carry(web, db, syn), 'passes');
    assertVerdict(ports.receive(db, syn.tcp({ flags: 'R' }), OUTSIDE), 'DROP_INVALID_SOURCE_IP');
  });

  test('a full quota refuses a connection to the world only if its client has rules', () => {
    const out = packetFrom(web, world.ip).tcp();
    withFullQuota(2 * web.id, () => {
      assertVerdict(ports.send(web, out), 'passes');
      ports.restrict(web, 'ingress');
      assertVerdict(ports.send(web, out), 'DROP_SHARE_FULL');
    });
  });

  test('a full quota refuses a connection to a neighbour with only egress rules', () => {
    ports.restrict(db, 'egress');
    withFullQuota(2 * web.id, () => assertVerdict(ports.send(web, syn), 'DROP_SHARE_FULL'));
  });

  test('a container with few connections opens another one although others fill the table', () => {
    ports.restrict(web, 'egress', { peer: PEER_ANY });
    withFullQuota(0, () => assertVerdict(ports.send(web, syn), 'passes'));
  });

  test('datagrams pass and get no entry while the agent adds the open connections', () => {
    ports.restrict(db, 'ingress');
    rig.maps.bridges.set(0, { ...SETTINGS, phase: BridgePhase.PHASE_ADOPTING });
    assertVerdict(ports.carry(web, db, syn.udp({ destinationPort: 99 })), 'passes');
    assert.deepEqual([...rig.maps.ct.entries()], []);
  });

  test("weir's default denials hold only beside other rules", () => {
    const entries = [{ peer: PEER_WORLD, rule: 3 }, { peer: partner.identity, verdict: 'deny' } as const];
    const verdictOn = ({ ip }: { ip: string }): string =>
      describeEvent(ports.send(web, packetFrom(web, ip).tcp()).events[0]!);
    ports.restrict(web, 'egress', ...entries, { peer: PEER_OPEN });
    assert.deepEqual([partner, world].map(verdictOn), [
      'verdict egress allow rule 0 all',
      'verdict egress allow rule 3 L3-Only',
    ]);
    ports.restrict(web, 'egress', ...entries);
    assert.match(verdictOn(partner), /deny/);
  });

  test("the host's rules are left to nftables", () => {
    rig.setFlags(ConfigFlag.CONFIG_HOST_POLICY);
    ports.restrict(web, 'egress', { peer: PEER_ANY });
    assertVerdict(ports.send(web, toHost.tcp()), 'passes');
  });

  test('a container with the label for deny responses takes the reset for its denied SYN', () => {
    ports.restrict(web, 'egress');
    ports.moveCast(EndpointFlag.ENDPOINT_REJECTS);
    const { verdict, data, isForReceiver } = ports.send(web, syn);
    assert.deepEqual(
      [verdict, readFrame(data)['tcp']?.['flags'], isForReceiver],
      ['DROP_POLICY', 'RA', true],
    );
  });

  test('a deny holds through a port that is published on one address, and not on others', () => {
    ports.publish({ address: host.ip, port: 8080 }, { address: db.ip, port: 80 });
    denyWeb();
    assertVerdict(ports.send(web, toPublished), 'DROP_POLICY_DENY');
    assertVerdict(ports.send(web, toPublished.ip({ destination: uplink.ip })), 'passes');
  });

  test('a deny behind a published port does not apply to that port of the world', () => {
    ports.publish({ address: unspecified, port: 8080 }, { address: db.ip, port: 80 });
    denyWeb();
    assertVerdict(ports.send(web, toPublished.ip({ destination: world.ip })), 'passes');
  });

  test('a deny holds through a published port of a network of weir', () => {
    ports.moveToWeir(stranger);
    publish(rig, stranger);
    denyWeb(stranger);
    assertVerdict(ports.send(web, toPublished), 'DROP_POLICY_DENY');
  });

  test('a container that reaches itself through a published port is no hidden client', () => {
    ports.restrict(web, 'ingress', { peer: web.identity }, { peer: PEER_HIDDEN, verdict: 'deny' });
    assertVerdict(
      ports.carry(webBack, web, packetFrom(webBack, host.ip).tcp(), packetTo(web, webBack.ip).tcp()),
      'passes',
    );
  });

  test('a server on a network of weir has its identity, and applies its own rules at its own device', () => {
    const out = packetFrom(web, stranger.ip).tcp();
    ports.moveToWeir(stranger);
    ports.restrict(stranger, 'ingress');
    ports.restrict(web, 'egress', { peer: PEER_WORLD });
    assertVerdict(ports.send(web, out), 'DROP_POLICY');
    ports.restrict(web, 'egress', { peer: stranger.identity });
    assertVerdict(ports.send(web, out), 'passes');
  });

  test('the address of a container on a network of weir gives a client no identity', () => {
    const asked = packetTo(db, stranger.ip).tcp();
    ports.moveToWeir(stranger);
    ports.restrict(db, 'ingress', { peer: stranger.identity });
    assertVerdict(ports.receive(db, asked, OUTSIDE), 'DROP_POLICY');
    ports.restrict(db, 'ingress', { peer: PEER_WORLD });
    assertVerdict(ports.receive(db, asked, OUTSIDE), 'passes');
  });

  test('the device of a container on a network of weir is no port', () => {
    ports.moveToWeir(stranger);
    assertVerdict(ports.send(stranger, packetFrom(stranger, world.ip).tcp()), 'DROP_NO_CONFIGURATION');
  });
}

const [, { web, db }] = CASTS;

ports.test(
  'a link-local address gets no packet with extension headers, because it may be that of the host',
  () => {
    const packet = packetFrom(web, 'fe80::1')
      .ip({ options: Buffer.from([6, 0, 1, 4, 0, 0, 0, 0]) })
      .tcp();
    assertVerdict(ports.send(web, packet), 'DROP_INVALID_EXTENSION_HEADER');
  },
);

ports.test('a full table refuses a connection only if one of its containers has rules', () => {
  const { map } = rig.maps.ct;
  const keys = Buffer.alloc(map.keySize * map.maxEntries);
  for (let at = 0; at < map.maxEntries; at++) keys.writeUInt32LE(at, at * map.keySize);
  map.updateBatch(keys, Buffer.alloc(map.valueSize * map.maxEntries), map.maxEntries);
  try {
    assertVerdict(ports.send(web, between(web, db).tcp()), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.send(web, between(web, db).tcp()), 'DROP_CT_INSERT_FAILED');
  } finally {
    map.deleteBatch(keys, map.maxEntries);
  }
});
