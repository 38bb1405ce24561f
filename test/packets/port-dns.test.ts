/** DNS at the ports of Docker's bridges: queries go to the agent, which forwards them in the container's name. */
import assert from 'node:assert/strict';
import { ConfigFlag, EndpointFlag } from '../../bpf/index.ts';
import { PEER_DNS } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { packetFrom, packetTo } from './case.ts';
import { query, response } from './dns-message.ts';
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

for (const { family, web, db, client, world } of CASTS) {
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
}
