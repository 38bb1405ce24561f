/** Connections at the ports of Docker's bridges: identities, hidden clients and routers. */
import assert from 'node:assert/strict';
import { BridgePhase, ConfigFlag, EndpointFlag } from '../../bpf/index.ts';
import { PEER_HIDDEN } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { packetFrom, packetTo } from './case.ts';
import { PEER_ANY, PEER_NETWORK, PEER_WORLD } from './policy-entries.ts';
import { assertVerdict, between, PortRig, SETTINGS } from './port-rig.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const REPLY = { sourcePort: 80, destinationPort: 40000, flags: 'SA' };
const ACK = { flags: 'A' };
const OUTSIDE = { from: 'uplink' };
const PEER_DNS = 0xffff_fffe;

for (const { family, web, webBack, db, client, stranger, host, world, partner, unspecified, icmp } of CASTS) {
  const test = (title: string, run: () => void): void => ports.test(`${title} (${family})`, run);
  const [syn, reply] = [between(web, db).tcp(), between(db, web).tcp(REPLY)];
  const connect = (): void => {
    assertVerdict(ports.carry(web, db, syn), 'passes');
    assertVerdict(ports.carry(db, web, reply), 'passes');
    assertVerdict(ports.carry(web, db, syn.tcp(ACK)), 'passes');
  };
  /** Publishes port 80 of db as 8080. */
  const publish = (address = unspecified): void =>
    ports.publish({ address, port: 8080 }, { address: db.ip, port: 80 });

  test('replies need no rule, and a new deny cuts both directions', () => {
    ports.restrict(db, 'egress');
    connect();
    ports.restrict(db, 'ingress');
    assertVerdict(ports.carry(web, db, syn.tcp(ACK)), 'DROP_POLICY');
    assertVerdict(ports.carry(db, web, reply.tcp(ACK)), 'DROP_POLICY');
  });

  test("a container's address on another bridge has its identity", () => {
    ports.restrict(db, 'ingress', { peer: web.identity });
    assertVerdict(ports.carry(web, db, syn.ip({ source: webBack.ip })), 'passes');
  });

  test("nobody else continues a container's connection", () => {
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    connect();
    const next = syn.tcp(ACK);
    assertVerdict(ports.carry(client, db, next), 'DROP_INVALID_SOURCE_MAC');
    assertVerdict(ports.carry(client, db, next.ethernet({ source: client.mac })), 'DROP_INVALID_SOURCE_IP');
    assertVerdict(ports.receive(db, next, OUTSIDE), 'DROP_INVALID_SOURCE_IP');
    assertVerdict(ports.receive(db, next), 'DROP_INVALID_SOURCE_IP');
    assertVerdict(ports.receive(db, next.tcp({ flags: 'R' })), 'passes');
  });

  test("an open connection does not let a container use a neighbour's MAC address", () => {
    connect();
    for (const source of [client.mac, web.gatewayMac])
      assertVerdict(ports.send(web, syn.tcp(ACK).ethernet({ source })), 'DROP_INVALID_SOURCE_MAC');
  });

  test('a forged source address gives no identity', () => {
    ports.restrict(db, 'ingress', ...[web, host, partner].map(({ identity }) => ({ peer: identity })));
    for (const { ip: source } of [web, host, partner])
      assertVerdict(ports.carry(client, db, between(client, db).ip({ source }).tcp()), 'DROP_POLICY');
  });

  test('an allowed neighbour does not continue a connection of the host', () => {
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    const next = packetTo(db, host.ip).tcp(ACK);
    ports.receive(db, next.tcp({ flags: 'S' }));
    ports.send(db, packetFrom(db, host.ip).tcp(REPLY));
    assertVerdict(ports.receive(db, next), 'passes');
    assertVerdict(ports.carry(client, db, next.ethernet({ source: client.mac })), 'DROP_INVALID_SOURCE_IP');
  });

  test('a denied neighbour cannot send errors about a connection with the world', () => {
    ports.restrict(db, 'ingress');
    const out = packetFrom(db, world.ip).tcp();
    assertVerdict(ports.send(db, out), 'passes');
    const error = between(client, db).icmp({ type: icmp.unreachable }).quoting(out);
    assertVerdict(ports.carry(client, db, error), 'DROP_INVALID_SOURCE_IP');
    assertVerdict(ports.receive(db, error.ip({ source: world.ip }), OUTSIDE), 'passes');
  });

  test('a client behind docker-proxy or NAT is the world, and never the host', () => {
    publish();
    const packet = packetTo(db, host.ip).tcp();
    ports.restrict(db, 'ingress', { peer: host.identity });
    assertVerdict(ports.receive(db, packet), 'DROP_POLICY');
    assertVerdict(ports.receive(db, packet.tcp({ destinationPort: 81 }), OUTSIDE), 'DROP_POLICY');
    assertVerdict(ports.receive(db, packet.tcp({ destinationPort: 81 })), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_WORLD });
    assertVerdict(ports.receive(db, packet), 'passes');
    assertVerdict(ports.send(db, packetFrom(db, host.ip).tcp(REPLY)), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_WORLD }, { peer: PEER_HIDDEN, verdict: 'deny' });
    assertVerdict(ports.receive(db, packet.tcp(ACK)), 'DROP_POLICY_DENY');
    assertVerdict(ports.receive(db, packet.ip({ source: world.ip }), OUTSIDE), 'passes');
  });

  test('an allow for hidden clients admits them, and no client with an address of its own', () => {
    publish();
    const packet = packetTo(db, host.ip).tcp();
    ports.restrict(db, 'ingress', { peer: PEER_HIDDEN });
    assertVerdict(ports.receive(db, packet), 'passes');
    assertVerdict(ports.receive(db, packet.ip({ source: world.ip }), OUTSIDE), 'DROP_POLICY');
  });

  test('the client of a port on loopback is the host', () => {
    publish(family === 'IPv4' ? '127.0.0.1' : '::1');
    ports.restrict(db, 'ingress', { peer: host.identity });
    assertVerdict(ports.receive(db, packetTo(db, host.ip).tcp()), 'passes');
  });

  const toPublished = packetFrom(web, host.ip).tcp({ destinationPort: 8080 });
  for (const [subject, direction, peer] of [
    [web, 'egress', db],
    [db, 'ingress', web],
  ] as const)
    test(`an ${direction} deny holds through a published port, also with the VLAN 0`, () => {
      publish();
      assertVerdict(ports.send(web, toPublished), 'passes');
      ports.restrict(subject, direction, { peer: PEER_ANY }, { peer: peer.identity, verdict: 'deny' });
      assertVerdict(ports.send(web, toPublished), 'DROP_POLICY_DENY');
      assertVerdict(ports.send(web, toPublished, { vlan: 0x2000 }), 'DROP_POLICY_DENY');
    });

  for (const [subject, direction, peer] of [
    [web, 'egress', db],
    [db, 'ingress', web],
  ] as const)
    test(`an ${direction} deny does not hold through a published port in audit mode`, () => {
      publish();
      ports.restrict(subject, direction, { peer: PEER_ANY }, { peer: peer.identity, verdict: 'deny' });
      rig.setFlags(ConfigFlag.CONFIG_AUDIT);
      assertVerdict(ports.send(web, toPublished), 'passes');
      rig.setFlags(0);
      ports.moveCast(EndpointFlag.ENDPOINT_AUDIT);
      assertVerdict(ports.send(web, toPublished.tcp({ sourcePort: 40001 })), 'passes');
    });

  test('a deny for the own network holds through a published port only for a container of that network', () => {
    publish();
    ports.restrict(db, 'ingress', { peer: PEER_ANY }, { peer: PEER_NETWORK, verdict: 'deny' });
    assertVerdict(ports.send(web, toPublished), 'DROP_POLICY_DENY');
    assertVerdict(
      ports.send(stranger, packetFrom(stranger, host.ip).tcp({ destinationPort: 8080 })),
      'passes',
    );
  });

  test('a new deny cuts the replies of an open connection through a published port', () => {
    publish();
    const answer = packetTo(web, host.ip).tcp({ ...REPLY, sourcePort: 8080 });
    assertVerdict(ports.send(web, toPublished), 'passes');
    assertVerdict(ports.receive(web, answer), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_ANY }, { peer: web.identity, verdict: 'deny' });
    assertVerdict(ports.receive(web, answer.tcp(ACK)), 'DROP_POLICY_DENY');
  });

  test('the later packets of a connection with the world are counted in both directions', () => {
    const [out, back] = [packetFrom(web, world.ip).tcp(), packetTo(web, world.ip).tcp(REPLY)];
    const counted = (): bigint[] => [1, 2].map((direction) => rig.metric(0, direction).packets);
    const exchange = (sent: Packet, received: Packet): void => {
      assertVerdict(ports.send(web, sent), 'passes');
      assertVerdict(ports.receive(web, received, OUTSIDE), 'passes');
    };
    exchange(out, back);
    const before = counted();
    for (const _ of [1, 2, 3]) exchange(out.tcp(ACK), back.tcp(ACK));
    assert.deepEqual(
      counted(),
      before.map((count) => count + 3n),
    );
  });

  test('a container may send with a MAC address that no neighbour has', () => {
    assertVerdict(
      ports.send(web, syn.ethernet({ source: '02:00:00:00:00:99', destination: db.mac })),
      'passes',
    );
  });

  test('a packet with options reaches a neighbour, but no published port, where it would pass a deny', () => {
    const options = Buffer.from([6, 0, 1, 4, 0, 0, 0, 0]);
    const reason = web.ip.includes(':') ? 'DROP_INVALID_EXTENSION_HEADER' : 'DROP_IP_OPTIONS';
    assertVerdict(ports.carry(web, db, syn.ip({ options })), 'passes');
    assertVerdict(ports.send(web, toPublished.ip({ options })), reason);
  });

  test('no source address counts after a published port has translated the packet', () => {
    ports.restrict(db, 'ingress', { peer: partner.identity }, { peer: web.identity });
    for (const { ip: source } of [partner, web])
      assertVerdict(
        ports.carry(web, db, toPublished.ip({ source }), packetTo(db, source).tcp()),
        'DROP_POLICY',
      );
  });

  test('a route via a neighbour needs rules for the neighbour and for the destination', () => {
    const out = syn.ip({ destination: partner.ip });
    ports.restrict(web, 'ingress');
    for (const { identity: peer } of [db, partner]) {
      ports.restrict(web, 'egress', { peer });
      assertVerdict(ports.carry(web, db, out), 'DROP_POLICY');
    }
    ports.restrict(web, 'egress', { peer: db.identity }, { peer: partner.identity });
    ports.restrict(db, 'egress');
    assertVerdict(ports.carry(web, db, out), 'passes');
    assertVerdict(ports.carry(db, web, reply.ip({ source: partner.ip })), 'passes');
    assertVerdict(
      ports.send(db, out.ethernet({ source: db.mac, destination: db.gatewayMac })),
      'DROP_POLICY',
    );
  });

  test('a container cannot make others reply to an address that it may not reach', () => {
    const allowed = [{ peer: db.identity }, { peer: host.identity }];
    ports.restrict(web, 'egress', ...allowed);
    for (const packet of [syn, toPublished])
      assertVerdict(ports.send(web, packet.ip({ source: partner.ip })), 'DROP_SOURCE_NOT_ALLOWED');
    ports.restrict(web, 'egress', ...allowed, { peer: partner.identity });
    assertVerdict(ports.carry(web, db, syn.ip({ source: partner.ip })), 'passes');
  });

  test('a query passes DNS rules neither from another address nor as multicast', () => {
    const query = packetFrom(web, world.ip).udp();
    ports.restrict(web, 'egress', { peer: PEER_ANY }, { peer: PEER_DNS });
    assertVerdict(ports.send(web, query.ip({ source: partner.ip })), 'DROP_NOT_ROUTABLE');
    assertVerdict(
      ports.send(web, query.ip({ destination: family === 'IPv4' ? '224.0.0.1' : 'ff02::1' })),
      'silent',
    );
  });

  test('a query for a neighbour that has stopped is not blamed on a router', () => {
    const query = packetFrom(web, world.ip).udp();
    ports.restrict(web, 'egress', { peer: PEER_ANY }, { peer: PEER_DNS });
    assertVerdict(ports.send(web, query.ethernet({ destination: db.mac })), 'DROP_NOT_ROUTABLE');
    assertVerdict(
      ports.send(web, query.ethernet({ destination: '02:42:00:00:00:99' })),
      'DROP_STALE_OR_UNROUTABLE',
    );
  });

  test('a third container does not get the packets for one with ingress rules', () => {
    const diverted = syn.ethernet({ destination: client.mac });
    for (const packet of [syn, diverted]) assertVerdict(ports.carry(web, client, packet), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.carry(web, client, diverted), 'DROP_NOT_ROUTABLE');
    assertVerdict(ports.carry(web, client, syn), 'silent');
  });

  for (const [subject, direction] of [
    [web, 'egress'],
    [client, 'ingress'],
  ] as const)
    test(`a flooded frame does not pass ${direction} rules`, () => {
      ports.restrict(subject, direction, { peer: db.identity });
      assertVerdict(ports.carry(web, client, syn), 'silent');
    });

  for (const subject of [web, db])
    test(`a full quota refuses a connection only once ${subject.name} has rules`, () => {
      const before = rig.maps.share.get(2 * web.id)!;
      rig.maps.share.set(2 * web.id, { ...before, open: 1 << 30 });
      try {
        connect();
        ports.restrict(subject, 'ingress', { peer: PEER_ANY });
        // The reply has left an entry in db's quota, and the clock decides whether a SYN on its ports is a new connection.
        assertVerdict(ports.carry(web, db, syn.tcp({ sourcePort: 40001 })), 'DROP_SHARE_FULL');
      } finally {
        rig.maps.share.set(2 * web.id, before);
      }
    });

  test('other protocols and VLANs pass only without rules, or in audit mode', () => {
    const other = between(web, db).payload('of protocol 253');
    assertVerdict(ports.carry(web, db, other), 'passes');
    assertVerdict(ports.send(web, syn, { vlan: 5 }), 'passes');
    ports.restrict(db, 'ingress', { peer: PEER_ANY });
    assertVerdict(ports.carry(web, db, other), 'DROP_UNKNOWN_L4');
    ports.restrict(web, 'egress', { peer: PEER_ANY });
    assertVerdict(ports.send(web, other), 'DROP_UNKNOWN_L4');
    assertVerdict(ports.send(web, syn, { vlan: 5 }), 'DROP_VLAN');
    ports.moveCast(EndpointFlag.ENDPOINT_AUDIT);
    assertVerdict(ports.carry(web, db, other), 'passes');
  });

  test('older connections pass while the rules are turned on', () => {
    ports.restrict(db, 'ingress');
    rig.maps.bridges.set(0, { ...SETTINGS, phase: BridgePhase.PHASE_PASSING });
    assertVerdict(ports.carry(web, db, syn), 'passes');
    rig.maps.bridges.set(0, { ...SETTINGS, phase: BridgePhase.PHASE_ADOPTING });
    assertVerdict(ports.carry(web, db, syn.tcp(ACK)), 'passes');
    assertVerdict(ports.carry(web, db, syn), 'DROP_POLICY');
  });

  test('a port without an endpoint passes nothing', () => {
    rig.maps.device.delete(rig.ifindex(web.name));
    assertVerdict(ports.send(web, syn), 'DROP_NO_CONFIGURATION');
    assertVerdict(ports.receive(web, reply), 'DROP_NO_CONFIGURATION');
  });
}
