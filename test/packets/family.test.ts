/** IPv6 clients of a published port of a container without IPv6. */
import assert from 'node:assert/strict';
import { CASTS, GATEWAY, host, web } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { NO_MAC, Packet } from '../support/packet.ts';
import { delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Where } from './case.ts';
import { selecting } from './policy-entries.ts';
import { inputOn, PORT, publish } from './published.ts';
import { sharedRig } from './rig.ts';
import type { Rig } from './rig.ts';
import { mapping, onePort, OUTSIDE_PORT } from './translation.ts';
import { WAYS } from './way.ts';

const { client, uplink, world, partner, beyond } = CASTS[1];
const LOCAL = '::1';
const looping: Where = { program: 'from_loopback', device: 'uplink' };

/** Publishes the port and sends the given packets. */
function published(...before: [Where, Packet][]): (rig: Rig) => void {
  return (rig) => {
    onePort(rig);
    publish(rig, web, '::');
    for (const [where, packet] of before) pass(rig, where, packet);
  };
}

/** A packet from an IPv6 address to an address of the host. */
function toHost(source: string, destination: string = uplink.ip): Packet {
  const macs = source === LOCAL ? {} : { source: '02:88:00:00:00:02', destination: uplink.mac };
  return new Packet().ethernet(macs).ip({ source, destination });
}

/** The packet as web receives it: from its gateway, with a masquerade port. */
const inside = (): Packet => delivered(packetTo(web, GATEWAY[4]).ip({ id: 0 }), web);
/** The reply of web. */
const outward = (): Packet => packetFrom(web, GATEWAY[4]);
/** The reply as the client receives it. */
const replied = (to: string, from: string = uplink.ip): Packet =>
  packetFrom(web, GATEWAY[4]).ip({ source: from, destination: to, version: 6 });

const ASKED = { sourcePort: 5000, destinationPort: PORT } as const;
const SEEN = { sourcePort: OUTSIDE_PORT, destinationPort: 80 } as const;
const REPLY = { sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'SA' } as const;
const HEARD = { sourcePort: PORT, destinationPort: 5000, flags: 'SA' } as const;
const call = toHost(world.ip).tcp(ASKED);
const query = toHost(world.ip).udp({ sourcePort: 5000, destinationPort: 5353 }).payload('who?');
const hairpin = (from: Role): Packet => packetFrom(from, uplink.ip).tcp(ASKED);
const local = toHost(LOCAL, LOCAL).tcp(ASKED);
const segment = outward().tcp({ ...REPLY, flags: 'A' });
const reply = replied(world.ip).tcp(HEARD);
/** Fits into 1500 bytes as IPv4, but not as IPv6. */
const long = segment.payload(Buffer.alloc(1460));

for (const way of WAYS) {
  const outside = inputOn(way, sharedRig());
  /** A reply goes to netfilter without MAC addresses, and gets its hop limit there. */
  const shown = way === 'stack' ? { destination: NO_MAC, source: NO_MAC } : {};
  const ttl = way === 'direct' ? 63 : 64;
  runCases(
    [
      {
        name: 'a connection from outside reaches the container with the gateway as source; policy and events use the client’s address',
        where: outside,
        given: published(),
        packet: call,
        verdict: 'redirect',
        becomes: inside().tcp(SEEN),
        events: ['verdict ingress allow rule 0 all', 'trace TO_ENDPOINT ingress'],
        check: (rig, { events }) => {
          for (const { source, sourcePort, destination, destinationPort } of events)
            assert.deepEqual(
              [source, sourcePort, destination, destinationPort],
              [world.ip, 5000, web.ip, 80],
            );
          const [key, { expires: _, ...entry }] = mapping(rig);
          assert.deepEqual([key.remote, key.remotePort, key.local], [web.ip, 80, GATEWAY[4]]);
          assert.deepEqual(entry, { address: world.ip, port: 5000, backend: 0 });
        },
      },
      {
        name: 'the reply leaves as IPv6 from the published port',
        where: leaving(web),
        given: published([outside, call]),
        packet: outward().tcp(REPLY),
        verdict: 'redirect',
        becomes: replied(world.ip).ethernet(shown).ip({ ttl }).tcp(HEARD),
        events: ['trace TO_NETWORK egress'],
      },
      {
        name: 'a datagram reaches the container',
        where: outside,
        given: published(),
        packet: query,
        verdict: 'redirect',
        becomes: inside().udp({ sourcePort: OUTSIDE_PORT, destinationPort: 53 }).payload('who?'),
      },
      {
        name: 'the reply to a datagram leaves as IPv6',
        where: leaving(web),
        given: published([outside, query]),
        packet: outward().udp({ sourcePort: 53, destinationPort: OUTSIDE_PORT }).payload('me'),
        verdict: 'redirect',
        becomes: replied(world.ip)
          .ethernet(shown)
          .ip({ ttl })
          .udp({ sourcePort: 5353, destinationPort: 5000 })
          .payload('me'),
        check: (rig) => {
          const [connection] = [...rig.maps.ct.entries()].map(([, { expires }]) => expires);
          assert.equal(mapping(rig)[1].expires, connection, 'mapping and connection expire together');
        },
      },
      {
        name: 'policy denies a client by its IPv6 address',
        where: outside,
        given: (rig) => {
          published()(rig);
          rig.prefix(partner.cidr, partner.identity);
          rig.policy(selecting(web.identity, 'ingress', [{ peer: partner.identity }]));
        },
        packet: call,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'policy admits a client by its IPv6 address',
        where: outside,
        given: (rig) => {
          published()(rig);
          rig.prefix(partner.cidr, partner.identity);
          rig.policy(selecting(web.identity, 'ingress', [{ peer: partner.identity }]));
        },
        packet: toHost(partner.ip).tcp(ASKED),
        verdict: 'redirect',
        becomes: inside().tcp(SEEN),
      },
      {
        name: 'a container with IPv6 reaches the port',
        where: leaving(client),
        given: published(),
        packet: hairpin(client),
        verdict: 'redirect',
        becomes: inside().tcp(SEEN),
      },
      {
        name: 'a container with IPv6 gets the reply from the port',
        where: leaving(web),
        given: published([leaving(client), hairpin(client)]),
        packet: outward().tcp(REPLY),
        verdict: 'redirect',
        becomes: delivered(replied(client.ip).tcp(HEARD), client),
      },
      {
        name: 'a socket of the host reaches the port at ::1',
        where: looping,
        given: published(),
        packet: local,
        verdict: 'redirect',
        becomes: inside().tcp(SEEN),
        check: (_rig, { events }) => assert.equal(events[0]?.sourceIdentity, host.identity),
      },
      {
        name: 'a socket of the host gets the reply on the loopback device',
        where: leaving(web),
        given: published([looping, local]),
        packet: outward().tcp(REPLY),
        verdict: 'redirect',
        becomes: replied(LOCAL, LOCAL).ethernet({ source: NO_MAC, destination: NO_MAC }).tcp(HEARD),
        events: ['trace TO_STACK egress'],
      },
      {
        name: 'leaves other ports on the loopback device to the host',
        where: looping,
        given: published(),
        packet: local.tcp({ destinationPort: 22 }),
        verdict: 'untouched',
      },
      {
        name: 'leaves ports of containers with IPv6 to the socket programs',
        where: looping,
        given: (rig) => publish(rig, client),
        packet: local,
        verdict: 'untouched',
      },
      {
        name: 'leaves IPv4 on the loopback device to the host',
        where: looping,
        given: (rig) => publish(rig, web),
        packet: new Packet().ip({ source: '127.0.0.1', destination: '127.0.0.1' }).tcp(ASKED),
        verdict: 'untouched',
      },
      {
        name: 'drops a reply whose connection entry is gone',
        where: leaving(web),
        given: (rig) => {
          published([outside, call])(rig);
          for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
        },
        packet: segment,
        verdict: 'DROP_NO_CONNECTION',
      },
      {
        name: 'drops a packet to the gateway without such a connection',
        where: leaving(web),
        given: published(),
        packet: segment,
        verdict: 'DROP_UNKNOWN_L3_TARGET',
      },
      {
        name: 'translates "packet too big" for a reply, with the MTU for IPv4',
        where: outside,
        given: published([outside, call], [leaving(web), outward().tcp(REPLY)]),
        packet: toHost(beyond).icmp({ type: 2, code: 0, id: 0, sequence: 1400 }).quoting(reply),
        verdict: 'redirect',
        isTrimmed: true,
        becomes: delivered(
          packetTo(web, GATEWAY[4])
            .ip({ id: 0 })
            .icmp({ type: 3, code: 4, id: 0, sequence: 1380 })
            .quoting(outward().ip({ id: 0, totalLength: 1380, checksum: 0 }).tcp(REPLY)),
          web,
        ),
      },
      {
        name: 'drops other ICMP errors for a reply',
        where: outside,
        given: published([outside, call], [leaving(web), outward().tcp(REPLY)]),
        packet: toHost(beyond).icmp({ type: 3, code: 0, id: 0, sequence: 0 }).quoting(reply),
        verdict: 'DROP_NOT_TRANSLATED',
      },
      {
        name: 'drops a reply that is too large as IPv6, and reports the MTU for IPv4 to the container',
        where: leaving(web),
        given: published([outside, call]),
        packet: long,
        verdict: 'DROP_FRAGMENTATION_NEEDED',
        hasReply: true,
        since: ['5.12', 'the size in the answer of bpf_fib_lookup'],
        becomes: new Packet()
          .ethernet({ source: web.gatewayMac, destination: web.mac })
          .ip({ source: GATEWAY[4], destination: web.ip, id: 0 })
          .icmp({ type: 3, code: 4, id: 0, sequence: 1480 })
          .quoting(long),
      },
      {
        name: 'drops a fragment of TCP',
        where: outside,
        given: published(),
        packet: call.payload(Buffer.alloc(2000)).fragment(0, 1400),
        verdict: 'DROP_NOT_TRANSLATED',
      },
    ],
    undefined,
    way,
  );
}
