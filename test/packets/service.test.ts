/** Published ports: connections from outside, and replies. */
import assert from 'node:assert/strict';
import { CtFlag } from '../../bpf/index.ts';
import type { CtEntry } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { PORT, publicationOf, publish, TCP } from './published.ts';
import { selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

const LONG = Buffer.alloc(3000, 'weir');

/** Returns the only connection. */
function connection(rig: Rig): CtEntry {
  const [entry, ...others] = [...rig.maps.ct.entries()].map(([, value]) => value);
  assert.ok(entry !== undefined && others.length === 0, 'there is one connection');
  return entry;
}

for (const cast of CASTS) {
  const { family, db, host, uplink, web, world, icmp, beyond } = cast;
  const { published, toUplink, call, callInside, reply } = publicationOf(cast);
  const UNREACHABLE = { type: icmp.unreachable, code: 3, id: 0, sequence: 0 } as const;
  const TIME_EXCEEDED = { type: icmp.timeExceeded, code: 0, id: 0, sequence: 0 } as const;
  const loopback = family === 'IPv4' ? '127.0.0.1' : '::1';

  const query = toUplink(world.ip).udp({ sourcePort: 5000, destinationPort: 5353 }).payload('who?');
  const queryInside = packetTo(web, world.ip).udp({ sourcePort: 5000, destinationPort: 53 }).payload('who?');
  const datagramReply = packetFrom(web, world.ip)
    .udp({ sourcePort: 53, destinationPort: 5000 })
    .payload('me');

  function publishTwice(rig: Rig): void {
    const address = family === 'IPv4' ? '0.0.0.0' : '::';
    const target = { address: web.ip, port: 80, flags: 0, id: 2, slots: 0, affinity: 0 };
    rig.maps.service.set({ address, port: 9090, protocol: TCP }, target);
  }

  runCases(
    [
      {
        name: 'a client outside reaches the container with its own source address',
        where: arriving,
        given: published(),
        packet: call,
        verdict: 'redirect',
        becomes: delivered(callInside, web),
        events: ['verdict ingress allow rule 0 all', 'trace TO_ENDPOINT ingress'],
        check: (rig, { events }) => {
          assert.deepEqual(
            events.map(({ source, destination, destinationPort }) => [source, destination, destinationPort]),
            [
              [world.ip, web.ip, 80],
              [world.ip, web.ip, 80],
            ],
          );
          const entry = connection(rig);
          assert.deepEqual([entry.frontend, entry.frontendPort], [uplink.ip, PORT]);
          assert.ok(entry.flags & CtFlag.CT_SERVICE);
          assert.deepEqual([entry.low.ifindex, entry.high.ifindex], [0, 0], 'the fast path is disabled');
        },
      },
      {
        name: 'a datagram reaches the container',
        where: arriving,
        given: published(),
        packet: query,
        verdict: 'redirect',
        becomes: delivered(queryInside, web),
      },
      {
        name: 'a datagram without a checksum reaches the container',
        where: arriving,
        given: published(),
        packet: query.udp({ checksum: 0 }),
        verdict: 'redirect',
        becomes: delivered(queryInside.udp({ checksum: 0 }), web),
      },
      {
        name: 'the reply comes from the published port and is not masqueraded',
        where: leaving(web),
        given: published([arriving, call]),
        packet: reply,
        verdict: 'redirect',
        becomes: reply.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: PORT }),
        events: ['trace TO_NETWORK egress'],
        check: (rig, { events }) => {
          assert.equal([...rig.maps.nat.entries()].length, 0);
          assert.deepEqual([events[0]?.source, events[0]?.sourcePort, events[0]?.ctState], [web.ip, 80, 2]);
        },
      },
      {
        name: 'the reply to a datagram comes from the published port',
        where: leaving(web),
        given: published([arriving, query]),
        packet: datagramReply,
        verdict: 'redirect',
        becomes: datagramReply.ip({ source: uplink.ip, ttl: 63 }).udp({ sourcePort: 5353 }),
      },
      {
        name: 'later packets of the connection reach the container',
        where: arriving,
        given: published([arriving, call], [leaving(web), reply]),
        packet: call.tcp({ flags: 'PA' }).payload('GET /'),
        verdict: 'redirect',
        becomes: delivered(callInside.tcp({ flags: 'PA' }).payload('GET /'), web),
        events: [],
      },
      {
        name: 'later fragments reach the container',
        where: arriving,
        given: published([arriving, query.ip({ id: 5 }).payload(LONG).fragment(0, 1400)]),
        packet: query.ip({ id: 5 }).payload(LONG).fragment(1400, 1400),
        verdict: 'redirect',
        becomes: delivered(queryInside.ip({ id: 5 }).payload(LONG).fragment(1400, 1400), web),
      },
      {
        name: 'later fragments of a reply have the published address',
        where: leaving(web),
        given: published(
          [arriving, query],
          [leaving(web), datagramReply.ip({ id: 6 }).payload(LONG).fragment(0, 1400)],
        ),
        packet: datagramReply.ip({ id: 6 }).payload(LONG).fragment(1400, 1400),
        verdict: 'redirect',
        becomes: datagramReply
          .ip({ id: 6 })
          .payload(LONG)
          .fragment(1400, 1400)
          .ip({ source: uplink.ip, ttl: 63 }),
      },
      {
        name: 'an ICMP error for a reply reaches the container',
        where: arriving,
        given: published([arriving, call], [leaving(web), reply]),
        packet: toUplink(beyond)
          .icmp(TIME_EXCEEDED)
          .quoting(reply.ip({ source: uplink.ip, ttl: 60 }).tcp({ sourcePort: PORT })),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, beyond)
            .icmp(TIME_EXCEEDED)
            .quoting(reply.ip({ ttl: 60 })),
          web,
        ),
      },
      {
        name: 'an ICMP error of the container has the host’s address, also in the quoted packet',
        where: leaving(web),
        given: published([arriving, call]),
        packet: packetFrom(web, world.ip).icmp(UNREACHABLE).quoting(callInside),
        verdict: 'redirect',
        becomes: packetFrom(web, world.ip)
          .icmp(UNREACHABLE)
          .quoting(callInside.ip({ destination: uplink.ip }).tcp({ destinationPort: PORT }))
          .ip({ source: uplink.ip, ttl: 63 }),
      },
      {
        name: 'leaves a SYN-ACK for a connection of the host from the same port to the host',
        where: arriving,
        given: published(),
        packet: call.tcp({ sourcePort: 443, flags: 'SA' }),
        verdict: 'untouched',
        events: [],
      },
      {
        name: 'leaves further packets of that connection to the host',
        where: arriving,
        given: published(),
        packet: call.tcp({ sourcePort: 443, flags: 'PA' }).payload('page'),
        verdict: 'untouched',
      },
      {
        name: 'leaves a router’s error about a packet of that connection to the host',
        where: arriving,
        given: published(),
        packet: toUplink(beyond)
          .icmp(TIME_EXCEEDED)
          .quoting(reply.ip({ source: uplink.ip, ttl: 60 }).tcp({ sourcePort: PORT, destinationPort: 443 })),
        verdict: 'untouched',
      },
      {
        name: 'drops a segment from a published port that belongs to no connection, if policy denies the world',
        where: leaving(web),
        given: (rig) => {
          published()(rig);
          rig.policy(selecting(web.identity, 'egress', []));
        },
        packet: reply.tcp({ flags: 'PA' }).payload('page'),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'leaves other ports to the host',
        where: arriving,
        given: published(),
        packet: call.tcp({ destinationPort: 8081 }),
        verdict: 'untouched',
        events: [],
      },
      {
        name: 'leaves the same port of another protocol to the host',
        where: arriving,
        given: published(),
        packet: query.udp({ destinationPort: PORT }),
        verdict: 'untouched',
      },
      {
        name: 'ignores the port on addresses of other machines',
        where: arriving,
        given: published(),
        packet: call.ip({ destination: world.ip }),
        verdict: 'untouched',
      },
      {
        name: 'a port on one address is not published on others',
        where: arriving,
        given: (rig) => publish(rig, web, host.ip),
        packet: call,
        verdict: 'untouched',
      },
      {
        name: 'a port on one address takes precedence over one on all addresses',
        where: arriving,
        given: (rig) => {
          publish(rig, db);
          publish(rig, web, uplink.ip);
        },
        packet: call,
        verdict: 'redirect',
        becomes: delivered(callInside, web),
      },
      {
        name: 'a port on a loopback address is not reachable from outside',
        where: arriving,
        given: (rig) => publish(rig, web, loopback),
        packet: call.ip({ destination: loopback }),
        verdict: 'untouched',
      },
      {
        name: 'drops packets to the port of a removed container, with a specific reason',
        where: arriving,
        given: (rig) => {
          publish(rig, web);
          rig.maps.endpoint.delete(web.ip);
        },
        packet: call,
        verdict: 'DROP_STALE_OR_UNROUTABLE',
      },
      {
        name: 'drops a packet from outside with the source address of a container',
        where: arriving,
        given: published(),
        packet: call.ip({ source: db.ip }),
        verdict: 'DROP_INVALID_SOURCE_IP',
      },
      {
        name: 'drops a packet from outside with the source address of the host',
        where: arriving,
        given: published(),
        packet: call.ip({ source: host.ip }),
        verdict: 'DROP_INVALID_SOURCE_IP',
      },
      {
        name: 'a connection does not continue through another published port',
        where: arriving,
        given: (rig) => {
          published([arriving, call])(rig);
          publishTwice(rig);
        },
        packet: call.tcp({ destinationPort: 9090, flags: 'A' }),
        verdict: 'DROP_PORT_CLASH',
      },
      {
        name: 'a client port can use another published port after the first connection has closed',
        where: arriving,
        given: (rig) => {
          published(
            [arriving, call],
            [leaving(web), reply],
            [arriving, call.tcp({ flags: 'FA' })],
            [leaving(web), reply.tcp({ flags: 'FA' })],
          )(rig);
          publish(rig, web);
          publishTwice(rig);
        },
        packet: call.tcp({ destinationPort: 9090 }),
        verdict: 'redirect',
        becomes: delivered(callInside, web),
        check: (rig) => assert.equal(connection(rig).frontendPort, 9090),
      },
      {
        name: 'a connection without an entry continues if the server sends first and policy allows both directions',
        where: arriving,
        given: (rig) => {
          published([arriving, call], [leaving(web), reply])(rig);
          for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
          pass(rig, leaving(web), reply.tcp({ flags: 'PA' }).payload('page'));
        },
        packet: call.tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: delivered(callInside.tcp({ flags: 'A' }), web),
        check: (rig) => assert.ok(connection(rig).flags & CtFlag.CT_SERVICE),
      },
    ],
    family,
    'direct',
  );
}
