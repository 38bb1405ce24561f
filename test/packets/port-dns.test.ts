/** DNS at the ports of Docker's bridges: queries go to the agent, which forwards them in the container's name. */
import assert from 'node:assert/strict';
import { UDP } from '../../base/core/index.ts';
import { RingBuffer } from '../../base/kernel/index.ts';
import { answerSize, ConfigFlag, EndpointFlag } from '../../bpf/index.ts';
import { PEER_DNS } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { packetFrom, packetTo } from './case.ts';
import { FLAG, query, response } from './dns-message.ts';
import { CURRENT, FORWARDING_PORT } from './dns-sockets.ts';
import { PEER_ANY } from './policy-entries.ts';
import { assertRedirected, assertVerdict, between, PortRig, SETTINGS } from './port-rig.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const AGENT_MAC = '02:99:00:00:00:02';
const ASKED = query('api.test');
const OUTSIDE = { from: 'uplink' };

const toAgent = (packet: Packet, source: string): Packet =>
  packet.ethernet({ source, destination: AGENT_MAC });
const startAgent = (ifindex = rig.ifindex('bridge')): void =>
  rig.maps.proxy.set(0, { ifindex, netns: CURRENT, mac: AGENT_MAC });

/** Returns the DNS messages that the programs copy to the agent during `work`. */
function copiedBy(work: () => unknown): Buffer[] {
  const ring = new RingBuffer(rig.maps.answers);
  const messages: Buffer[] = [];
  try {
    ring.consume(() => {});
    work();
    ring.consume((record) => messages.push(Buffer.from(record.subarray(answerSize))));
  } finally {
    ring.close();
  }
  return messages;
}

for (const { family, web, db, client, stranger, host, world, partner, unspecified } of CASTS) {
  const test = (title: string, run: () => void): void =>
    ports.test(`${title} (${family})`, () => {
      startAgent();
      run();
    });
  const withNames = (): void => ports.restrict(web, 'egress', { peer: PEER_DNS });
  const asking = packetFrom(web, world.ip).udp().payload(ASKED);
  const byRouter = asking.ethernet({ source: web.mac, destination: db.mac });

  test('the queries of a container with DNS rules go to the agent, and are dropped without one', () => {
    const queries = [asking, between(web, db).udp().payload(ASKED), asking.tcp({ destinationPort: 53 })];
    withNames();
    for (const packet of queries) assertRedirected(ports.send(web, packet), toAgent(packet, web.mac));
    startAgent(0);
    for (const packet of queries) assertVerdict(ports.send(web, packet), 'DROP_NO_DNS_PROXY');
  });

  test('block lists send queries to the agent, but no other protocol on the port of DNS', () => {
    assertVerdict(ports.send(web, asking), 'passes');
    rig.setFlags(ConfigFlag.CONFIG_DNS_FILTER);
    assertRedirected(ports.send(web, asking), toAgent(asking, web.mac));
    assertVerdict(ports.send(web, asking.payload('no query at all')), 'passes');
  });

  test("a query from the agent's own socket in a container goes to the server", () => {
    rig.setFlags(ConfigFlag.CONFIG_DNS_FILTER);
    rig.maps.direct.set({ address: web.ip, port: 40001, protocol: 17 }, 0);
    assertVerdict(ports.send(web, asking.udp({ sourcePort: 40001 })), 'passes');
  });

  test('in audit mode, a query through a router passes, unless block lists apply', () => {
    withNames();
    ports.moveCast(EndpointFlag.ENDPOINT_AUDIT);
    assertVerdict(ports.send(web, byRouter), 'passes');
    rig.setFlags(ConfigFlag.CONFIG_DNS_FILTER);
    assertVerdict(ports.send(web, byRouter), 'DROP_NOT_ROUTABLE');
  });

  const [out, back] = [
    { sourcePort: FORWARDING_PORT, destinationPort: 53 },
    { sourcePort: 53, destinationPort: FORWARDING_PORT },
  ];
  const WAYS = {
    UDP: {
      ask: (packet: Packet) => packet.udp(out).payload(ASKED),
      answer: (packet: Packet) => packet.udp(back).payload(response(ASKED)),
    },
    TCP: {
      ask: (packet: Packet) => packet.tcp(out),
      answer: (packet: Packet) => packet.tcp({ ...back, flags: 'SA' }),
    },
  };

  for (const [protocol, { ask, answer }] of Object.entries(WAYS)) {
    test(`the agent gets the answer to a query that it has forwarded over ${protocol}`, () => {
      const packet = answer(packetTo(web, world.ip));
      ports.restrict(web, 'ingress');
      assertRedirected(ports.receive(web, packet, OUTSIDE), toAgent(packet, web.gatewayMac));
      startAgent(0);
      assert.notEqual(ports.receive(web, packet, OUTSIDE).verdict, 'redirected');
    });

    test(`a neighbour gets a forwarded query over ${protocol}, and answers it, whatever its rules are`, () => {
      const [asked, answered] = [ask(between(web, db)), answer(between(db, web))];
      for (const direction of ['ingress', 'egress'] as const) ports.restrict(db, direction);
      const ofAgent = asked.ethernet({ source: SETTINGS.proxyMac, destination: db.mac });
      assertVerdict(ports.carry(web, db, ofAgent), 'passes');
      assertRedirected(ports.carry(db, web, answered), toAgent(answered, db.mac));
    });
  }

  test('a container cannot use the port of a forwarded query to pass the rules of a server', () => {
    ports.restrict(db, 'ingress');
    assertVerdict(ports.carry(web, db, WAYS.UDP.ask(between(web, db))), 'DROP_POLICY');
  });

  test('a datagram that answers no forwarded query is left to the rules', () => {
    ports.restrict(web, 'ingress');
    const others = [{ sourcePort: 54 }, { destinationPort: FORWARDING_PORT + 1 }, { destinationPort: 53 }];
    for (const change of others) {
      const packet = packetTo(web, world.ip).udp({ ...back, ...change });
      assertVerdict(ports.receive(web, packet, OUTSIDE), 'DROP_POLICY');
    }
  });

  test("a neighbour cannot forge a server's answer to the agent", () => {
    ports.restrict(web, 'ingress', { peer: PEER_ANY });
    const forged = WAYS.UDP.answer(between(client, web).ip({ source: world.ip }));
    assertVerdict(ports.carry(client, web, forged), 'DROP_INVALID_SOURCE_IP');
  });

  test('DNS rules leave the other ports to policy, and a query is counted as sent', () => {
    withNames();
    for (const packet of [asking.udp({ destinationPort: 54 }), asking.tcp()])
      assertVerdict(ports.send(web, packet), 'DROP_POLICY');
    const before = rig.metric(0, 2).packets;
    assert.ok(ports.send(web, asking).isForReceiver);
    assert.equal(rig.metric(0, 2).packets, before + 1n);
  });

  test('a query takes the way to its server: by the gateway to another bridge, but not to a neighbour', () => {
    const viaGateway = (server: string): Packet => asking.ip({ destination: server });
    withNames();
    assertRedirected(ports.send(web, viaGateway(stranger.ip)), toAgent(viaGateway(stranger.ip), web.mac));
    assertVerdict(ports.send(web, viaGateway(db.ip)), 'DROP_NOT_ROUTABLE');
  });

  test('a deny holds for a DNS server behind a published port, and only there', () => {
    const toHost = asking.ip({ destination: host.ip });
    ports.publish({ address: unspecified, port: 53 }, { address: db.ip, port: 53 }, UDP);
    withNames();
    assertRedirected(ports.send(web, toHost), toAgent(toHost, web.mac));
    ports.restrict(db, 'ingress', { peer: PEER_ANY }, { peer: web.identity, verdict: 'deny' });
    assertVerdict(ports.send(web, toHost), 'DROP_POLICY_DENY');
    assertRedirected(ports.send(web, asking), toAgent(asking, web.mac));
  });

  test('block lists take connections to port 53, and leave other messages than standard queries alone', () => {
    const NOTIFY = 4 << 11;
    const syn = packetFrom(web, world.ip).tcp({ destinationPort: 53 });
    rig.setFlags(ConfigFlag.CONFIG_DNS_FILTER);
    assertRedirected(ports.send(web, syn), toAgent(syn, web.mac));
    for (const change of [
      { flags: FLAG.response },
      { flags: NOTIFY },
      { counts: [2, 0, 0, 0] },
    ] satisfies Parameters<typeof query>[1][])
      assertVerdict(ports.send(web, asking.payload(query('api.test', change))), 'passes');
  });

  test("the agent's query enters the bridge at its client's port, with the proxy's MAC address", () => {
    for (const [server, destination] of [
      [db.ip, db.mac],
      [stranger.ip, web.gatewayMac],
      [world.ip, web.gatewayMac],
    ] as const) {
      const asked = WAYS.UDP.ask(between(client, stranger).ip({ source: web.ip, destination: server }));
      assertRedirected(ports.sendOfAgent(asked), asked.ethernet({ source: SETTINGS.proxyMac, destination }));
    }
  });

  test('the agent forwards only queries, and only in the name of a container on a bridge', () => {
    assertVerdict(ports.sendOfAgent(asking.udp({ destinationPort: 54 })), 'silent');
    assertVerdict(ports.sendOfAgent(asking.ip({ source: partner.ip })), 'DROP_STALE_OR_UNROUTABLE');
  });

  test("the agent's answer goes to its client's port", () => {
    const answer = packetTo(web, world.ip)
      .udp({ sourcePort: 53, destinationPort: 40000 })
      .payload(response(ASKED));
    assertRedirected(ports.sendOfAgent(toAgent(answer, AGENT_MAC)), answer);
  });

  test('the agent gets all fragments of an answer', () => {
    const answer = WAYS.UDP.answer(packetTo(web, world.ip)).payload(Buffer.alloc(120));
    ports.restrict(web, 'ingress');
    for (const fragment of [answer.fragment(0, 64), answer.fragment(64, 64)])
      assertRedirected(ports.receive(web, fragment, OUTSIDE), toAgent(fragment, web.gatewayMac));
  });

  test('SCTP with the ports of a forwarded query is left to the rules', () => {
    ports.restrict(web, 'ingress');
    assertVerdict(ports.receive(web, packetTo(web, world.ip).sctp(back), OUTSIDE), 'DROP_POLICY');
  });

  test("a datagram with the proxy's MAC address passes a server's rules only as a forwarded query", () => {
    const asked = WAYS.UDP.ask(between(web, db)).ethernet({ source: SETTINGS.proxyMac });
    ports.restrict(db, 'ingress');
    for (const change of [{ sourcePort: FORWARDING_PORT + 1 }, { destinationPort: 54 }])
      assertVerdict(ports.carry(web, db, asked.udp(change)), 'DROP_POLICY');
  });

  test('DNS rules keep only DNS from leaving with another address or as multicast', () => {
    const foreign = asking.ip({ source: partner.ip });
    const group = asking.ip({ destination: family === 'IPv4' ? '224.0.0.251' : 'ff02::fb' });
    ports.restrict(web, 'egress', { peer: PEER_ANY });
    for (const packet of [foreign, group]) assertVerdict(ports.send(web, packet), 'passes');
    ports.restrict(web, 'egress', { peer: PEER_ANY }, { peer: PEER_DNS });
    for (const packet of [foreign, group])
      assertVerdict(ports.send(web, packet.udp({ destinationPort: 5353 })), 'passes');
    assertVerdict(ports.send(web, foreign.tcp({ destinationPort: 53 })), 'DROP_NOT_ROUTABLE');
  });

  test('the agent gets a copy of the answers to a container, but not of those that it only routes', () => {
    const message = response(ASKED, '203.0.113.10');
    const answer = packetTo(web, world.ip).udp({ sourcePort: 53, destinationPort: 40000 }).payload(message);
    const copiesFor = (address: string): Buffer[] =>
      copiedBy(() => {
        assertVerdict(ports.send(web, asking.ip({ source: address })), 'passes');
        assertVerdict(ports.receive(web, answer.ip({ destination: address }), OUTSIDE), 'passes');
      });
    assert.deepEqual([copiesFor(web.ip), copiesFor(partner.ip)], [[message], []]);
  });
}
