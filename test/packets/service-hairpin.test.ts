/** Published ports used by containers: ports of other containers, and their own (hairpin). */
import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, delivered, leaving, packetFrom, runCases } from './case.ts';
import { PORT, publicationOf, publish } from './published.ts';
import type { Rig } from './rig.ts';
import { mapping, onePort, OUTSIDE_PORT } from './translation.ts';

for (const cast of CASTS) {
  const { family, client, host, stranger, uplink, web, webBack } = cast;
  const { published, toUplink, hairpin } = publicationOf(cast);

  /** The delivered packet: from the receiver's gateway, with the TTL decremented. */
  const reached = (from: Role): Packet =>
    delivered(packetFrom(from, web.ip).tcp({ sourcePort: 5000, destinationPort: 80 }), web);

  /** A hairpin packet as the container receives it: with the host's address as source. */
  const hairpinDelivered = (from: Role): Packet => {
    const request = packetFrom(from, web.ip).ip({ source: uplink.ip });
    return delivered(request.tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 80 }), web);
  };

  /** The reply as the client receives it: from the published address. */
  const replied = (to: Role): Packet => {
    const reply = packetFrom(web, to.ip).ip({ source: uplink.ip });
    return delivered(reply.tcp({ sourcePort: PORT, destinationPort: 5000, flags: 'SA' }), to);
  };

  const replyToHost = { sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'SA' } as const;

  function publishedOnOnePort(rig: Rig): void {
    onePort(rig);
    publish(rig, web);
  }

  function hairpinSent(rig: Rig): void {
    onePort(rig);
    published([leaving(web), hairpin(web)])(rig);
  }

  runCases(
    [
      {
        name: 'a container on the same network reaches a published port',
        where: leaving(client),
        given: published(),
        packet: hairpin(client),
        verdict: 'redirect',
        becomes: reached(client),
        events: [
          'verdict egress allow rule 0 L3-Only',
          'verdict ingress allow rule 0 L3-Only',
          'trace TO_ENDPOINT egress',
        ],
      },
      {
        name: 'a container on another network reaches a published port',
        where: leaving(stranger),
        given: published(),
        packet: hairpin(stranger),
        verdict: 'redirect',
        becomes: reached(stranger),
        events: [
          'verdict egress allow rule 0 all',
          'verdict ingress allow rule 0 all',
          'trace TO_ENDPOINT egress',
        ],
      },
      {
        name: 'a container reaches a published port at any address of the host',
        where: leaving(stranger),
        given: published(),
        packet: hairpin(stranger).ip({ destination: host.ip }),
        verdict: 'redirect',
        becomes: reached(stranger),
      },
      {
        name: 'the reply has that address of the host as source',
        where: leaving(web),
        given: published([leaving(stranger), hairpin(stranger)]),
        packet: packetFrom(web, stranger.ip).tcp({ sourcePort: 80, destinationPort: 5000, flags: 'SA' }),
        verdict: 'redirect',
        becomes: replied(stranger),
      },
      {
        name: 'a container on another network does not reach the container’s own address',
        where: leaving(stranger),
        given: published(),
        packet: packetFrom(stranger, web.ip).tcp({ destinationPort: 80 }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'a container that uses a published port cannot continue the connection on the container’s own address',
        where: leaving(stranger),
        given: published([leaving(stranger), hairpin(stranger)]),
        packet: packetFrom(stranger, web.ip).tcp({ sourcePort: 5000, destinationPort: 80, flags: 'A' }),
        verdict: 'DROP_PORT_CLASH',
        events: ['drop 215 egress'],
      },
      {
        name: 'delivers packets to other ports of the host to its stack',
        where: leaving(client),
        given: published(),
        packet: hairpin(client).tcp({ destinationPort: 22 }),
        verdict: 'stack',
      },
      {
        name: 'a hairpin packet gets the host’s address as source',
        where: leaving(web),
        given: publishedOnOnePort,
        packet: hairpin(web),
        verdict: 'redirect',
        becomes: hairpinDelivered(web),
        check: (rig) => {
          const [key, { expires: _, ...entry }] = mapping(rig);
          assert.deepEqual([key.remote, key.remotePort, key.local], [web.ip, 80, uplink.ip]);
          assert.deepEqual(entry, { address: web.ip, port: 5000, backend: 0 });
        },
      },
      {
        name: 'a hairpin reply comes from the published address',
        where: leaving(web),
        given: hairpinSent,
        packet: packetFrom(web, uplink.ip).tcp(replyToHost),
        verdict: 'redirect',
        becomes: replied(web),
        events: ['trace TO_ENDPOINT egress'],
      },
      {
        name: 'a hairpin packet works from the container’s other interface',
        where: leaving(webBack),
        given: publishedOnOnePort,
        packet: hairpin(webBack),
        verdict: 'redirect',
        becomes: hairpinDelivered(webBack),
      },
      {
        name: 'drops a spoofed hairpin reply from outside',
        way: 'direct',
        where: arriving,
        given: hairpinSent,
        packet: toUplink(web.ip).tcp(replyToHost),
        verdict: 'DROP_INVALID_SOURCE_IP',
      },
    ],
    family,
  );
}
