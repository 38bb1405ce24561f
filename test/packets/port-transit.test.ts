/** Packets at the ports of Docker's bridges with other addresses than the container's own: routers and link-local ones. */
import assert from 'node:assert/strict';
import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS, NAT } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { packetFrom, packetTo } from './case.ts';
import { IDENTITY } from './cluster.ts';
import { PEER_ANY, PEER_WORLD } from './policy-entries.ts';
import { assertVerdict, between, type Outcome, PortRig } from './port-rig.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const OUTSIDE = { from: 'uplink' };
const TO_UNKNOWN = { destination: '02:00:00:00:00:99' };

/** Asserts that of these peers, only a rule for `allowed` lets a new connection pass. */
function assertPeer(
  [role, direction]: [Parameters<PortRig['restrict']>[0], 'ingress' | 'egress'],
  run: () => Outcome,
  allowed: number,
  ...others: number[]
): void {
  for (const peer of [allowed, ...others]) {
    rig.forgetFlows();
    ports.restrict(role, direction, { peer });
    assertVerdict(run(), peer === allowed ? 'passes' : 'DROP_POLICY');
  }
}

for (const {
  family,
  web,
  webBack,
  db,
  client,
  stranger,
  host,
  world,
  partner,
  beyond,
  router,
  icmp,
} of CASTS) {
  const test = (title: string, run: () => void): void => ports.test(`${title} (${family})`, run);
  const syn = between(web, db).tcp();
  /** A packet that db gets as a router. */
  const routedFrom = (source: string): Packet => packetTo(db, source).ip({ destination: beyond }).tcp();

  test('what a container routes to the gateway or to an unknown machine needs a rule for its destination', () => {
    const out = packetFrom(web, partner.ip).ip({ source: world.ip }).tcp();
    for (const packet of [out, out.ethernet(TO_UNKNOWN)])
      assertPeer([web, 'egress'], () => ports.send(web, packet), partner.identity, host.identity);
  });

  test("a router's peer is the neighbour that has sent the frame, whatever its source address is", () => {
    const packet = syn.ip({ source: client.ip, destination: beyond });
    const { tcIndex } = ports.send(web, packet);
    const arrive = (): Outcome => ports.receive(db, packet, { from: web.name, tcIndex });
    assertPeer([db, 'ingress'], arrive, web.identity, client.identity, PEER_WORLD);
  });

  test("a router's peer is a container on another bridge only if that has sent the packet", () => {
    const out = packetFrom(stranger, beyond).tcp();
    const routed = routedFrom(stranger.ip);
    assertPeer([db, 'ingress'], () => ports.carry(stranger, db, out, routed), stranger.identity, PEER_WORLD);
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.receive(db, routed, OUTSIDE), 'DROP_INVALID_SOURCE_IP');
  });

  test("a router's peer is the host only for the host's own packets", () => {
    const receive =
      (source: string, how = {}) =>
      (): Outcome =>
        ports.receive(db, routedFrom(source), how);
    assertPeer([db, 'ingress'], receive(host.ip), host.identity, PEER_WORLD);
    assertPeer([db, 'ingress'], receive(host.ip, OUTSIDE), PEER_WORLD, host.identity);
    assertPeer([db, 'ingress'], receive(world.ip), PEER_WORLD, host.identity);
  });

  test('a router gets the packets for a container on another bridge, also if that has rules', () => {
    ports.restrict(stranger, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.carry(web, db, syn.ip({ destination: stranger.ip })), 'passes');
  });

  test('a container without rules gets the frames of the world for a machine inside it', () => {
    const packet = routedFrom(world.ip).ethernet(TO_UNKNOWN);
    assertVerdict(ports.receive(db, packet, OUTSIDE), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.receive(db, packet, OUTSIDE), 'silent');
  });

  test('a client behind a neighbour keeps the identity of its CIDR, but does not get that of another host', () => {
    const from = (source: string): Outcome => ports.carry(web, db, syn.ip({ source }));
    rig.prefix(router.ip, IDENTITY.node);
    ports.restrict(
      db,
      'ingress',
      ...[web.identity, partner.identity, IDENTITY.node].map((peer) => ({ peer })),
    );
    assertVerdict(from(partner.ip), 'passes');
    assertVerdict(from(router.ip), 'DROP_POLICY');
    ports.restrict(db, 'ingress', { peer: web.identity }, { peer: PEER_WORLD });
    assertVerdict(from(router.ip), 'passes');
  });

  test('a source address does not count for another container than the one for which it was admitted', () => {
    const viaDb = syn.ip({ source: partner.ip, destination: world.ip });
    const arrive = (): Outcome => ports.carry(web, client, viaDb, packetTo(client, partner.ip).tcp());
    assertPeer([client, 'ingress'], arrive, PEER_WORLD, partner.identity);
  });

  test('a container that another host masquerades does not get the identity of that host', () => {
    const from = (sourcePort: number) => (): Outcome =>
      ports.receive(db, packetTo(db, router.ip).tcp({ sourcePort }), OUTSIDE);
    rig.prefix(router.ip, IDENTITY.node);
    assertPeer([db, 'ingress'], from(40000), IDENTITY.node, PEER_WORLD);
    assertPeer([db, 'ingress'], from(NAT.low), PEER_WORLD, IDENTITY.node);
  });

  test('a rule for the world lets a container invite replies to a CIDR, but not to the host', () => {
    ports.restrict(web, 'egress', { peer: db.identity }, { peer: PEER_WORLD });
    assertVerdict(ports.send(web, syn.ip({ source: partner.ip })), 'passes');
    assertVerdict(ports.send(web, syn.ip({ source: host.ip })), 'DROP_SOURCE_NOT_ALLOWED');
  });

  test('a container may route the packets of a neighbour, and any packets in audit mode', () => {
    ports.restrict(web, 'egress', { peer: db.identity });
    assertVerdict(ports.send(web, syn.ip({ source: client.ip })), 'passes');
    ports.moveCast(EndpointFlag.ENDPOINT_AUDIT);
    assertVerdict(ports.send(web, syn.ip({ source: partner.ip })), 'passes');
  });

  test("an error belongs to a container's connection only if it has an address of that container", () => {
    const asked = packetTo(web, world.ip).udp({ destinationPort: 99 });
    const error = packetFrom(web, world.ip).icmp({ type: icmp.unreachable }).quoting(asked);
    ports.restrict(web, 'egress');
    assertVerdict(ports.receive(web, asked, OUTSIDE), 'passes');
    assertVerdict(ports.send(web, error), 'passes');
    assertVerdict(ports.send(web, error.ip({ source: partner.ip })), 'DROP_NO_CONNECTION');
  });

  test("events name the endpoint that has the packet's address, at any port of its container", () => {
    const sent = ports.send(web, packetFrom(web, world.ip).ip({ source: webBack.ip }).tcp());
    const got = ports.receive(web, packetTo(web, host.ip).ip({ destination: webBack.ip }).tcp());
    assert.deepEqual(
      [sent.events[0]?.sourceEndpoint, got.events[0]?.destinationEndpoint],
      [webBack.id, webBack.id],
    );
  });
}

const [, { web, db, host }] = CASTS;

ports.test(
  'a packet between a link-local and a global address belongs to the owners of the MAC addresses',
  () => {
    const syn = between(web, db).tcp();
    for (const packet of [syn.ip({ destination: 'fe80::5' }), syn.ip({ source: 'fe80::6' })]) {
      ports.reset();
      assertPeer([web, 'egress'], () => ports.send(web, packet), db.identity, PEER_WORLD);
      ports.reset();
      assertPeer(
        [db, 'ingress'],
        () => ports.receive(db, packet, { from: web.name }),
        web.identity,
        PEER_WORLD,
      );
    }
  },
);

ports.test('a link-local address is the host at the gateway, and the world on another machine', () => {
  const [out, back] = [packetFrom(web, 'fe80::1').tcp(), packetTo(web, 'fe80::1').tcp()];
  assertPeer([web, 'egress'], () => ports.send(web, out), host.identity, PEER_WORLD);
  assertPeer([web, 'ingress'], () => ports.receive(web, back), host.identity, PEER_WORLD);
  assertPeer([web, 'ingress'], () => ports.receive(web, back, OUTSIDE), PEER_WORLD, host.identity);
});

ports.test('rules decide on each copy of VRRP over IPv6', () => {
  const advertisement = packetFrom(web, 'ff02::12')
    .ethernet({ destination: '33:33:00:00:00:12' })
    .ip({ protocol: 112, ttl: 255 })
    .payload(Buffer.alloc(24, 0x31));
  assertPeer([db, 'ingress'], () => ports.carry(web, db, advertisement), web.identity, host.identity);
});
