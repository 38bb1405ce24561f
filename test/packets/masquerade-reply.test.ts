import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { isolation, PEER_WORLD, selecting } from './policy-entries.ts';
import { tick } from './rig.ts';
import type { Rig } from './rig.ts';
import { mapping, onePort, OUTSIDE_PORT } from './translation.ts';

for (const { family, uplink, web, world, partner, icmp, headerSize, beyond } of CASTS) {
  const toUplink = (source: string): Packet =>
    new Packet()
      .ethernet({ source: '02:88:00:00:00:02', destination: uplink.mac })
      .ip({ source, destination: uplink.ip });

  const request = packetFrom(web, world.ip).tcp();
  const datagram = packetFrom(web, world.ip).udp();
  const ping = packetFrom(web, world.ip).icmp({ id: 7 });
  const TIME_EXCEEDED = { type: icmp.timeExceeded, code: 0, id: 0, sequence: 0 } as const;
  const ROUTER = beyond;

  const reply = toUplink(world.ip).tcp({ sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'SA' });
  const replyInside = packetTo(web, world.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const response = toUplink(world.ip).udp({ sourcePort: 53, destinationPort: OUTSIDE_PORT }).payload('yes');
  const responseInside = packetTo(web, world.ip)
    .udp({ sourcePort: 53, destinationPort: 40000 })
    .payload('yes');
  const pong = toUplink(world.ip).icmp({ type: icmp.echoReply, id: OUTSIDE_PORT });
  const pongInside = packetTo(web, world.ip).icmp({ type: icmp.echoReply, id: 7 });

  /** The packet as it left the host, with the UDP checksum after masquerading. */
  function outside(packet: Packet): Packet {
    return packet.ip({ source: uplink.ip, ttl: 60 });
  }

  const requested =
    (...packets: Packet[]): ((rig: Rig) => void) =>
    (rig) => {
      onePort(rig);
      for (const packet of packets) pass(rig, leaving(web), packet);
    };

  /** An open connection after a change of policy. */
  const evaluatedAgain = (rig: Rig): void => {
    requested(request)(rig);
    pass(rig, arriving, reply);
    pass(rig, leaving(web), request.tcp({ flags: 'A' }));
    rig.policy(isolation(), rig.generation + 1);
  };
  const reset = { flags: 'R', sequence: 0x7000_0000 };
  const forged = reply.tcp(reset);
  const forgedInside = delivered(replyInside.tcp(reset), web);

  runCases(
    [
      {
        name: 'a forged reset does not end a connection that policy has evaluated again',
        where: arriving,
        given: (rig) => {
          evaluatedAgain(rig);
          pass(rig, arriving, reply.tcp({ flags: 'PA' }));
        },
        packet: forged,
        verdict: 'redirect',
        becomes: forgedInside,
        check: (rig) => assert.ok(mapping(rig)[1].expires - tick() > 1000, 'the port stays reserved'),
      },
      {
        name: 'a forged reset that is the first packet after a change of policy does not end the connection',
        where: arriving,
        given: evaluatedAgain,
        packet: forged,
        verdict: 'redirect',
        becomes: forgedInside,
        check: (rig) => assert.ok(mapping(rig)[1].expires - tick() > 1000, 'the port stays reserved'),
      },
      {
        name: 'restores the container’s address and port in a TCP reply',
        where: arriving,
        given: requested(request),
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(replyInside, web),
        events: ['trace TO_ENDPOINT ingress'],
        check: (rig, { events }) => {
          assert.deepEqual(
            [events[0]?.source, events[0]?.destination, events[0]?.ctState],
            [world.ip, web.ip, 2],
          );
          const [entry] = [...rig.maps.ct.entries()].map(([, value]) => value);
          assert.equal(mapping(rig)[1].expires, entry?.expires, 'mapping and connection expire together');
          assert.ok(mapping(rig)[1].expires - tick() < 60, 'the timeout is that of a handshake');
        },
      },
      {
        name: 'restores the container’s address and port in a UDP reply',
        where: arriving,
        given: requested(datagram),
        packet: response,
        verdict: 'redirect',
        becomes: delivered(responseInside, web),
      },
      {
        name: 'keeps a UDP checksum of zero',
        where: arriving,
        given: requested(datagram),
        packet: response.udp({ checksum: 0 }),
        verdict: 'redirect',
        becomes: delivered(responseInside.udp({ checksum: 0 }), web),
      },
      {
        name: 'restores the id in an echo reply',
        where: arriving,
        given: requested(ping),
        packet: pong,
        verdict: 'redirect',
        becomes: delivered(pongInside, web),
      },
      {
        name: 'restores the quoted packet in an ICMP error for a TCP segment',
        where: arriving,
        given: requested(request),
        packet: toUplink(ROUTER)
          .icmp(TIME_EXCEEDED)
          .quoting(outside(request).tcp({ sourcePort: OUTSIDE_PORT })),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, ROUTER)
            .icmp(TIME_EXCEEDED)
            .quoting(request.ip({ ttl: 60 })),
          web,
        ),
        events: [],
      },
      {
        name: 'restores the quoted packet in an ICMP error for a datagram, except its checksum',
        where: arriving,
        given: requested(datagram),
        packet: toUplink(ROUTER)
          .icmp(TIME_EXCEEDED)
          .quoting(outside(datagram).udp({ sourcePort: OUTSIDE_PORT, checksum: 0x1234 })),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, ROUTER)
            .icmp(TIME_EXCEEDED)
            .quoting(datagram.ip({ ttl: 60 }).udp({ checksum: 0x1234 })),
          web,
        ),
      },
      {
        name: 'restores the quoted packet in an ICMP error for an echo request, except its checksum',
        where: arriving,
        given: requested(ping),
        packet: toUplink(ROUTER)
          .icmp(TIME_EXCEEDED)
          .payload(quotedPing(outside(ping), OUTSIDE_PORT)),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, ROUTER)
            .icmp(TIME_EXCEEDED)
            .payload(quotedPing(ping.ip({ ttl: 60 }), 7)),
          web,
        ),
      },
      {
        name: 'leaves packets without a mapping to the host',
        where: arriving,
        packet: reply,
        verdict: 'untouched',
        events: [],
      },
      {
        name: 'leaves a reply from another port to the host',
        where: arriving,
        given: requested(request),
        packet: reply.tcp({ sourcePort: 81 }),
        verdict: 'untouched',
      },
      {
        name: 'leaves a reply from another address to the host',
        where: arriving,
        given: requested(request),
        packet: reply.ip({ source: partner.ip }),
        verdict: 'untouched',
      },
      {
        name: 'leaves an echo request from the world to the host',
        where: arriving,
        given: requested(ping),
        packet: pong.icmp({ type: icmp.echo }),
        verdict: 'untouched',
      },
      {
        name: 'leaves an ICMP error for a packet of the host to the host',
        where: arriving,
        given: requested(request),
        packet: toUplink(ROUTER)
          .icmp(TIME_EXCEEDED)
          .quoting(outside(request).tcp({ sourcePort: 33333 })),
        verdict: 'untouched',
      },
      {
        name: 'ignores an expired mapping',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          const [key, entry] = mapping(rig);
          rig.maps.nat.set(key, { ...entry, expires: tick() - 1 });
        },
        packet: reply,
        verdict: 'untouched',
      },
      {
        name: 'delivers a reply whose mapping was deleted after the next packet of the container',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          pass(rig, arriving, reply);
          pass(rig, leaving(web), request.tcp({ flags: 'A' }));
          rig.maps.nat.delete(mapping(rig)[0]);
          pass(rig, leaving(web), request.tcp({ flags: 'A' }));
        },
        packet: reply.tcp({ flags: 'PA' }),
        verdict: 'redirect',
        becomes: delivered(replyInside.tcp({ flags: 'PA' }), web),
      },
      {
        name: 'leaves a packet to a masquerade port to the host after the connection has ended',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          pass(rig, arriving, reply);
          pass(rig, leaving(web), request.tcp({ flags: 'A' }));
          pass(rig, leaving(web), request.tcp({ flags: 'R' }));
          rig.maps.nat.delete(mapping(rig)[0]);
        },
        packet: reply.tcp({ flags: 'PA' }),
        verdict: 'untouched',
      },
      {
        name: 'leaves frames of other protocols to the host',
        where: arriving,
        packet: reply.ethernet({ type: 0x86dd }),
        verdict: 'untouched',
      },
      {
        name: 'drops a SYN from the world to a masquerade port, also if policy allows the world',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          rig.policy(selecting(web.identity, 'ingress', [{ peer: PEER_WORLD }]));
        },
        packet: reply.tcp({ flags: 'S' }),
        verdict: 'DROP_NO_CONNECTION',
        events: ['drop 163 ingress'],
      },
      {
        name: 'drops a reply if policy no longer allows the connection',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          rig.policy(selecting(web.identity, 'egress', []), 8);
        },
        packet: reply,
        verdict: 'DROP_POLICY',
        events: ['verdict egress deny 133 rule 0 none', 'drop 133 egress'],
      },
      {
        name: 'drops a reply to a removed container',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          rig.maps.endpoint.delete(web.ip);
        },
        packet: reply,
        verdict: 'DROP_STALE_OR_UNROUTABLE',
      },
      {
        name: 'drops a reply if the address belongs to an endpoint without identity',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          rig.place(web, { identity: 0 });
        },
        packet: reply,
        verdict: 'DROP_INVALID_IDENTITY',
      },
      {
        name: 'drops an ICMP error for a connection without an entry',
        where: arriving,
        given: (rig) => {
          requested(request)(rig);
          for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
        },
        packet: toUplink(ROUTER)
          .icmp(TIME_EXCEEDED)
          .quoting(outside(request).tcp({ sourcePort: OUTSIDE_PORT })),
        verdict: 'DROP_NO_CONNECTION',
      },
      {
        name: 'drops a reply whose TTL expires',
        where: arriving,
        given: requested(request),
        packet: reply.ip({ ttl: 1 }),
        verdict: 'DROP_TTL_EXCEEDED',
        becomes: replyInside
          .ip({ ttl: 1 })
          .ethernet({ source: '02:88:00:00:00:02', destination: uplink.mac }),
      },
    ],
    family,
    'direct',
  );

  /** IP header and first eight bytes of an echo request with an id, and the checksum for id 7. */
  function quotedPing(packet: Packet, id: number): Buffer {
    const quoted = packet.datagram().subarray(0, headerSize + 8);
    ping.datagram().copy(quoted, headerSize + 2, headerSize + 2, headerSize + 4);
    quoted.writeUInt16BE(id, headerSize + 4);
    return quoted;
  }
}
