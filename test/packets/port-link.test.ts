/** ARP, neighbour discovery, link-local addresses, broadcast and multicast at the ports of Docker's bridges. */
import assert from 'node:assert/strict';
import { StackTag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { ipBytes, Packet } from '../support/packet.ts';
import { packetFrom } from './case.ts';
import { PEER_WORLD } from './policy-entries.ts';
import { assertVerdict, between, type Outcome, PortRig } from './port-rig.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const [four, { web, db, client, stranger, host, world, unused }] = CASTS;
const TO_ALL = { destination: 'ff:ff:ff:ff:ff:ff' };
const TO_UNKNOWN = { destination: '02:00:00:00:00:99' };
const toGroup = (group: string): Packet => packetFrom(web, group).ethernet(TO_ALL);
const arp = (senderIp: string): Packet =>
  new Packet().ethernet({ source: web.mac, ...TO_ALL }).arp({ senderMac: web.mac, senderIp });
const discovery = (type: number, target = web.ip): Packet =>
  toGroup('ff02::1').ip({ ttl: 255 }).icmp({ type }).payload(ipBytes(target));
const igmp = toGroup('224.0.0.22').ip({ protocol: 2, ttl: 1 }).payload('a report');
const mld = toGroup('ff02::16')
  .ip({ ttl: 1, options: Buffer.from([58, 0, 5, 2, 0, 0, 1, 0]) })
  .icmp({ type: 143 });

ports.test('the messages of the link pass any rules without an event', () => {
  ports.restrict(web, 'egress');
  ports.restrict(db, 'ingress');
  for (const packet of [
    arp(web.ip4),
    arp(four.unused.ip),
    igmp,
    mld,
    ...[133, 135, 136].map((type) => discovery(type)),
  ]) {
    const { verdict, events } = ports.carry(web, db, packet);
    assert.deepEqual([verdict, events], ['passes', []]);
  }
  assertVerdict(ports.send(web, mld.icmp({ type: 128 })), 'silent');
});

ports.test('IGMP and MLD pass the rules only to a multicast group, and only within the link', () => {
  const toOthers = ['0.0.0.0', '255.255.255.255', '223.255.255.255', '240.0.0.1', db.ip4].map((destination) =>
    igmp.ip({ destination }),
  );
  const others = [
    ...toOthers,
    ...[db.ip, '::ffff:224.0.0.22'].map((destination) => mld.ip({ destination })),
    igmp.ip({ ttl: 2 }),
    mld.ip({ ttl: 2 }),
  ];
  const passing = (way: (packet: Packet) => Outcome): number[] =>
    others.flatMap((packet, at) => (way(packet).verdict === 'passes' ? [at] : []));
  const sent = (packet: Packet): Outcome => ports.send(web, packet);
  const received = (packet: Packet): Outcome => ports.receive(db, packet, { from: web.name });
  assert.equal(passing(sent).length, others.length);
  assert.equal(passing(received).length, others.length);
  ports.restrict(web, 'egress');
  ports.restrict(db, 'ingress');
  assert.deepEqual([passing(sent), passing(received)], [[], []]);
  assertVerdict(ports.carry(web, db, igmp.ip({ destination: '239.255.255.250' })), 'passes');
  assertVerdict(ports.carry(web, db, mld.ip({ destination: 'ff05::2' })), 'passes');
});

ports.test('no container announces the address of a neighbour or of the gateway', () => {
  const ofIpv6 = [db.ip, host.ip].flatMap((source) => [
    discovery(136, source),
    discovery(135).ip({ source }),
  ]);
  for (const packet of [arp(db.ip4), arp(four.host.ip), ...ofIpv6]) {
    assertVerdict(ports.send(web, packet), 'DROP_INVALID_SOURCE_IP');
    assertVerdict(ports.receive(client, packet), 'passes');
  }
  assertVerdict(ports.send(web, arp(stranger.ip4)), 'passes');
});

ports.test("a neighbour's router advertisement passes only without rules", () => {
  assertVerdict(ports.carry(web, db, discovery(134)), 'passes');
  ports.restrict(db, 'ingress');
  assertVerdict(ports.carry(web, db, discovery(134)), 'silent');
  assertVerdict(ports.receive(db, discovery(134)), 'passes');
});

ports.test('neighbour discovery carries no data beyond the link', () => {
  ports.restrict(web, 'egress');
  const to = ({ ip }: { ip: string }): Packet => discovery(135).ethernet(TO_UNKNOWN).ip({ destination: ip });
  for (const peer of [db, host, unused]) assertVerdict(ports.send(web, to(peer)), 'passes');
  const routed = [web.gatewayMac, db.mac].map((destination) => to(unused).ethernet({ destination }));
  for (const packet of [to(world), to(stranger), to(db).ip({ ttl: 64 }), ...routed])
    assertVerdict(ports.send(web, packet), 'DROP_FORBIDDEN_ICMP6');
});

ports.test('a link-local address belongs to the owner of the MAC address, and never to the world', () => {
  const packet = packetFrom(web, 'fe80::5').ip({ source: 'fe80::6' }).tcp();
  const toDb = packet.ethernet({ destination: db.mac });
  assertVerdict(ports.send(web, packet.ethernet(TO_UNKNOWN)), 'passes');
  ports.restrict(web, 'egress', { peer: PEER_WORLD });
  for (const each of [packet, toDb]) assertVerdict(ports.send(web, each), 'DROP_POLICY');
  for (const mac of [TO_ALL, TO_UNKNOWN])
    assertVerdict(ports.send(web, packet.ethernet(mac)), 'DROP_INVALID_DESTINATION_MAC');
  ports.restrict(web, 'egress', { peer: db.identity });
  assertVerdict(ports.carry(web, db, toDb), 'passes');
});

ports.test('the reserved ranges that Linux routes are the world', () => {
  for (const [peer, verdict] of [
    [host.identity, 'DROP_POLICY'],
    [PEER_WORLD, 'passes'],
  ] as const) {
    ports.restrict(web, 'egress', { peer });
    for (const address of ['240.0.0.1', '0.1.2.3'])
      assertVerdict(ports.send(web, packetFrom(web, address).tcp()), verdict);
  }
});

for (const group of ['224.0.0.251', '255.255.255.255', '0.0.0.0', '10.210.255.255', 'ff02::fb']) {
  ports.test(`the host gets a packet to ${group} at its own MAC address only if rules allow it`, () => {
    rig.maps.broadcast.set('10.210.255.255', 0);
    const tag = (): number => ports.send(web, packetFrom(web, group).udp()).priority;
    assert.equal(tag(), 0);
    ports.restrict(web, 'egress', { peer: PEER_WORLD });
    assert.equal(tag(), StackTag.STACK_FOR_NEIGHBOURS);
    ports.restrict(web, 'egress', { peer: host.identity });
    assert.equal(tag(), StackTag.STACK_FOR_HOST_TOO);
  });

  ports.test(`rules decide on each copy of a packet to ${group} by its real sender`, () => {
    const packet = toGroup(group)
      .ip({ source: group.includes(':') ? host.ip : four.host.ip })
      .udp();
    ports.restrict(web, 'egress', { peer: db.identity });
    assertVerdict(ports.carry(web, db, packet), 'passes');
    assertVerdict(ports.carry(web, client, packet), 'DROP_POLICY');
    ports.restrict(db, 'ingress', { peer: host.identity });
    assertVerdict(ports.carry(web, db, packet), 'DROP_POLICY');
    assertVerdict(ports.receive(db, packet, { from: 'uplink' }), 'DROP_POLICY');
    assertVerdict(ports.receive(db, packet), 'passes');
  });
}

ports.test('a packet to a container or the host is no broadcast, whatever its MAC address is', () => {
  ports.restrict(web, 'egress');
  for (const packet of [between(web, db), packetFrom(web, host.ip)])
    assertVerdict(ports.send(web, packet.ethernet(TO_ALL).udp()), 'DROP_POLICY');
});

for (const { family, web: from, db: to, client: router, world: outside } of CASTS)
  ports.test(
    `${family}: a flooded frame for a neighbour passes no rules with the receiver's IP address`,
    () => {
      const packet = between(from, router).ip({ source: outside.ip, destination: to.ip }).udp();
      assertVerdict(ports.carry(from, to, packet), 'passes');
      ports.restrict(to, 'ingress', { peer: PEER_WORLD });
      assertVerdict(ports.carry(from, to, packet), 'silent');
      assertVerdict(ports.receive(to, packet.ethernet(TO_UNKNOWN), { from: 'uplink' }), 'passes');
      ports.reset();
      ports.restrict(from, 'egress', { peer: router.identity }, { peer: PEER_WORLD });
      assertVerdict(ports.send(from, packet), 'passes');
      assertVerdict(ports.carry(from, to, packet), 'silent');
    },
  );

ports.test('only the messages of MLD pass the rules behind a hop-by-hop header', () => {
  ports.restrict(web, 'egress');
  for (const type of [130, 131, 132]) assertVerdict(ports.send(web, mld.icmp({ type })), 'passes');
  const behind = (...header: number[]): Packet =>
    toGroup('ff02::16')
      .ip({ ttl: 1, options: Buffer.from(header) })
      .icmp({ type: 143 });
  const others = [
    mld.icmp({ type: 137 }),
    behind(17, 0, 5, 2, 0, 0, 1, 0),
    behind(58, 1, 5, 2, 0, 0, 1, 8, 143, 0, 0, 0, 0, 0, 0, 0),
  ];
  for (const packet of others) assertVerdict(ports.send(web, packet), 'silent');
});

ports.test('a container may announce the address of a gateway that is not the host', () => {
  const ifindex = rig.ifindex(web.name);
  rig.maps.device.set(ifindex, { ...rig.maps.device.get(ifindex)!, gateway4: four.unused.ip });
  assertVerdict(ports.send(web, arp(four.unused.ip)), 'passes');
});

ports.test('a container with ingress rules gets neighbour discovery only for its own address', () => {
  ports.restrict(db, 'ingress');
  const to = ({ ip }: { ip: string }): Packet =>
    discovery(135).ethernet({ source: web.mac, destination: db.mac }).ip({ destination: ip });
  assertVerdict(ports.carry(web, db, to(db)), 'passes');
  assertVerdict(ports.carry(web, db, to(client)), 'DROP_FORBIDDEN_ICMP6');
});
