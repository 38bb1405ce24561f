/** On the host that relays a published port to a backend of another host: the packets of clients, and the replies. */
import assert from 'node:assert/strict';
import { CtFlag, NodeFlag, StackTag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance } from './balanced.ts';
import { arriving, caseOf, delivered, inOrder, leaving, packetFrom, runCases } from './case.ts';
import type { Case, Step } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY, requireEncryption, toVxlan, withMss } from './cluster.ts';
import { entryHas, expire, only } from './connection.ts';
import { publicationOf, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';
import { icmpError } from './unreachable.ts';
import { CASTS_ON_WAYS } from './way.ts';

const UDP = 17;
const PORT = 8000;
const LONG = Buffer.alloc(1500);

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, web, client, host, world, uplink, bridge, blackhole, headerSize, icmp } = cast;
  const [is4, isDirect] = [family === 'IPv4', way === 'direct'];
  const { other, away, join, fromAway } = clusterOf(cast, cast);
  const tunnel = { host: other, identity: IDENTITY.relay };
  const publish = (rig: Rig): void => {
    onePort(rig);
    for (const protocol of [TCP, UDP])
      balance(rig, cast, [{ address: away, port: 80 }], {
        address: cast.unspecified,
        port: PORT,
        protocol,
        far: 1,
      });
  };
  const after = (...steps: Step[]) => ({ given: inOrder(join(), publish, ...steps) });

  // In the stack, netfilter has translated the packets of a client, and translates the replies later.
  const outside = isDirect ? arriving : { ...toVxlan, from: uplink.name, priority: StackTag.STACK_PUBLISHED };
  const toUplink = publicationOf(cast).toUplink(world.ip);
  const toPort = isDirect ? toUplink : toUplink.ip({ destination: away });
  const ports = { sourcePort: 5000, destinationPort: isDirect ? PORT : 80 };
  const [syn, query] = [toPort.tcp(ports), toPort.udp(ports).payload(Buffer.alloc(56))];
  const onward = { destination: away, ttl: isDirect ? 63 : 64 };
  const relayed = (segment: Packet): Packet => segment.ip(onward).tcp({ destinationPort: 80 });
  const relays = (name: string, segment: Packet, becomes = segment, more = after()): Case =>
    caseOf(name, [outside, segment], relayed(becomes), { tunnel, ...more });
  const mss = 1450 - headerSize - 20;
  const inFragments = (segment: Packet): Packet =>
    segment.payload(Buffer.concat([segment.bytes().subarray(-4)], 44)).fragment(0, 32);
  const largeSyn = withMss(syn, 1460);

  const requests = [
    relays('a client outside is sent to the host of the backend, with the identity of a relay', syn),
    relays('a relayed SYN announces segments that fit into the tunnel', largeSyn, withMss(syn, mss)),
    relays('a relayed SYN keeps a smaller segment size', withMss(syn, 1000)),
    relays('a relayed SYN keeps another first option', largeSyn.payload(Buffer.from([3, 3, 14, 1]))),
    relays('data of a relayed SYN is no option', largeSyn.tcp({ headerLength: 20 })),
    relays(
      'a relayed segment without SYN keeps its options',
      largeSyn.tcp({ flags: 'A' }),
      undefined,
      after([outside, syn]),
    ),
    relays('a large segment of a client outside is left to the VXLAN device', syn.payload(LONG)),
    relays(
      'with native routing, a relayed SYN leaves room for the headers of the tunnel',
      largeSyn,
      withMss(syn, mss - headerSize - 30),
      after(join({ flags: NodeFlag.NODE_NATIVE })),
    ),
    caseOf(
      'a relayed SYN in fragments keeps its segment size',
      [outside, inFragments(largeSyn)],
      inFragments(relayed(largeSyn)),
      after(),
    ),
    caseOf('drops a relayed client while there is no VXLAN device', [outside, syn], 'DROP_WRITE_ERROR', {
      ...after((rig) => rig.configure({ overlay: 0 })),
      way: 'stack',
    }),
    caseOf(
      'later fragments of a client are relayed',
      [outside, query.fragment(32, 32)],
      query.ip(onward).fragment(32, 32),
      {
        ...after([outside, query.fragment(0, 32)]),
        tunnel,
      },
    ),
    caseOf(
      'a client is not relayed to a host without a key',
      [outside, syn],
      'DROP_NO_KEY',
      after(requireEncryption),
    ),
    caseOf(
      'a client is not relayed to an unknown host',
      [outside, syn],
      'DROP_STALE_OR_UNROUTABLE',
      after((rig) => rig.maps.node.delete(other)),
    ),
    caseOf(
      'a client with the address of a container is not relayed',
      [outside, syn.ip({ source: web.ip })],
      'DROP_INVALID_SOURCE_IP',
      after(),
    ),
    caseOf(
      'a client with an address that cannot be forwarded is not relayed',
      [outside, syn.ip({ source: is4 ? '0.0.0.2' : '::2' })],
      isDirect ? 'DROP_STALE_OR_UNROUTABLE' : 'DROP_INVALID_SOURCE_IP',
      after(),
    ),
    caseOf('a client whose TTL expires is not relayed', [outside, syn.ip({ ttl: 1 })], 'DROP_TTL_EXCEEDED', {
      ...after(),
      way: 'direct',
    }),
    caseOf(
      'a client is not relayed to the address of the other host',
      [outside, syn.ip({ destination: other })],
      'DROP_STALE_OR_UNROUTABLE',
      { ...after(), way: 'stack' },
    ),
    caseOf(
      'only errors and resets are sent in place of a relayed client',
      [toVxlan, relayed(syn).tcp({ flags: 'A' })],
      'DROP_INVALID_SOURCE_IP',
      after([outside, syn]),
    ),
  ];

  const toClient = packetFrom(web, world.ip).ip({ source: away });
  const back = { sourcePort: 80, destinationPort: 5000 };
  const [answer, response] = [
    toClient.tcp({ ...back, flags: 'SA' }),
    toClient.udp(back).payload(Buffer.alloc(56)),
  ];
  const segment = answer.tcp({ flags: 'A' });
  const outward = { source: uplink.ip, ttl: 63 };
  const returns = (
    name: string,
    reply: Packet,
    more: Partial<Case>,
    becomes = reply.ip(outward).tcp({ sourcePort: PORT }),
  ): Case => caseOf(name, [fromAway, reply], isDirect ? becomes : 'stack', more);
  const error = toPort.icmp({ type: icmp.unreachable }).quoting(answer);

  const replies = [
    returns('the reply of the backend leaves for the client', answer, {
      ...after([outside, syn]),
      events: ['trace TO_NETWORK ingress'],
      check: (rig) =>
        assert.deepEqual(
          [...rig.maps.balance.entries()].map(([, { address }]) => address),
          isDirect ? [away] : [],
        ),
    }),
    returns(
      'later fragments of the backend leave for the client',
      response.fragment(32, 32),
      after([outside, query], [fromAway, response.fragment(0, 32)]),
      response.ip(outward).fragment(32, 32),
    ),
    returns(
      'a segment of the backend continues an expired connection',
      segment,
      after([outside, syn], expire),
    ),
    returns('a connection that a relay takes over is answered with the first reply', segment, {
      ...after([outside, syn.tcp({ flags: 'A' })]),
      way: 'stack',
      check: entryHas({ answered: 1 }),
    }),
    returns(
      'a reset of the backend closes the connection with any sequence number',
      answer.tcp({ flags: 'R', sequence: 2 ** 30 }),
      {
        ...after([outside, syn], [fromAway, answer]),
        check: (rig) => assert.ok(only(rig)[1].flags & CtFlag.CT_RESET),
      },
    ),
    caseOf(
      'a backend reaches no client without a connection',
      [fromAway, answer],
      'DROP_STALE_OR_UNROUTABLE',
      after(),
    ),
    caseOf(
      'a backend reaches no client of an expired flow',
      [fromAway, response],
      'DROP_STALE_OR_UNROUTABLE',
      after([outside, query], expire),
    ),
    caseOf(
      'a backend opens no connection to its client',
      [fromAway, answer.tcp({ flags: 'S' })],
      'DROP_NO_CONNECTION',
      after([outside, syn]),
    ),
    caseOf(
      'an error about a reply without a connection is not relayed',
      [outside, error],
      'DROP_NO_CONNECTION',
      { ...after(), way: 'stack' },
    ),
    caseOf(
      'drops a reply of the backend whose TTL expires',
      [fromAway, answer.ip({ ttl: 1 })],
      'DROP_TTL_EXCEEDED',
      { ...after([outside, syn]), way: 'direct' },
    ),
    caseOf(
      'drops a reply of the backend without a route',
      [fromAway, answer.ip({ destination: blackhole.ip })],
      'DROP_FIB_FAILED',
      {
        ...after([outside, syn.ip({ source: blackhole.ip })]),
        way: 'direct',
      },
    ),
    caseOf(
      'drops a reply of the backend whose route leads to no uplink',
      [fromAway, answer],
      'DROP_NO_UPLINK',
      {
        ...after([outside, syn], (rig) => rig.maps.uplink.delete(rig.ifindex(uplink.name))),
        way: 'direct',
      },
    ),
    caseOf(
      'another host opens no connection to this host through the tunnel',
      [fromVxlan(other, IDENTITY.node), syn.ip({ source: other, destination: host.ip })],
      'DROP_STALE_OR_UNROUTABLE',
      after(),
    ),
  ];

  const ofWeb = packetFrom(web, uplink.ip).ip({ dontFragment: true }).tcp({ destinationPort: PORT });
  const ofClient = packetFrom(client, uplink.ip).tcp({ destinationPort: PORT });
  const masqueraded = (source: string): Packet =>
    ofClient
      .ip({ source, destination: away, ttl: 63 })
      .tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 80 });
  const datagram = ofWeb.udp({ destinationPort: PORT }).payload(LONG);
  const toHost = answer.ip({ destination: uplink.ip }).tcp({ destinationPort: OUTSIDE_PORT });
  const otherFamily = CASTS[is4 ? 1 : 0].uplink.ip;
  const inward = { destination: away, ttl: 63 };

  const containers = [
    caseOf(
      'a container that other hosts know is relayed with its address',
      [leaving(web), ofWeb],
      ofWeb.ip(inward).tcp({ destinationPort: 80 }),
      { ...after(), tunnel },
    ),
    caseOf(
      'another container is relayed with this host’s end of the tunnel',
      [leaving(client), ofClient],
      masqueraded(bridge.ip),
      { ...after(join({ ownAddress: bridge.ip })), tunnel },
    ),
    caseOf(
      'another container is relayed with the uplink’s address if the tunnel has the other family',
      [leaving(client), ofClient],
      masqueraded(uplink.ip),
      after(join({ ownAddress: otherFamily })),
    ),
    caseOf(
      'the reply to a masqueraded container comes from the published port',
      [fromAway, toHost],
      delivered(
        toHost
          .ip({ source: uplink.ip, destination: client.ip })
          .tcp({ sourcePort: PORT, destinationPort: 40000 }),
        client,
      ),
      after([leaving(client), ofClient]),
    ),
    caseOf(
      'a container learns the MTU of the tunnel to a relayed backend',
      [leaving(web), ofWeb.payload(LONG)],
      'DROP_FRAGMENTATION_NEEDED',
      {
        ...after(),
        hasReply: true,
        becomes: icmpError(web, ofWeb.payload(LONG), {
          ...(is4 ? { type: 3, code: 4 } : { type: 2, code: 0 }),
          mtu: 1450,
        }),
      },
    ),
    caseOf(
      'a large datagram of a container is left to the VXLAN device',
      [leaving(web), datagram],
      datagram.ip(inward).udp({ destinationPort: 80 }),
      { ...after(), tunnel },
    ),
    caseOf(
      'a container whose TTL expires is not relayed',
      [leaving(client), ofClient.ip({ ttl: 1 })],
      'DROP_TTL_EXCEEDED',
      after(),
    ),
  ];
  runCases([...requests, ...replies, ...containers], family, way);
}
