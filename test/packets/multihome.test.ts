import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { arriving, delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import { PEER_ANY, selecting } from './policy-entries.ts';
import { publicationOf, publish } from './published.ts';
import type { Rig } from './rig.ts';

for (const cast of CASTS) {
  const { family, stranger, uplink, web, webBack, world } = cast;
  const request = packetFrom(stranger, webBack.ip).udp({ destinationPort: 53 });
  /** A reply of a socket that is not bound to an address: its source is the address of the default route. */
  const reply = packetFrom(web, stranger.ip).udp({ sourcePort: 53, destinationPort: 40000 });
  const rightful = delivered(reply.ip({ source: webBack.ip }), stranger);
  const long = reply.payload(Buffer.alloc(64));

  const placeTwice = (rig: Rig): void => {
    for (const role of [web, webBack]) rig.place(role, { flags: EndpointFlag.ENDPOINT_MULTIHOMED });
  };

  /** The container has two addresses, and policy allows a client on a third network. */
  function open(rig: Rig): void {
    placeTwice(rig);
    const entries = selecting(web.identity, 'ingress', [{ peer: stranger.identity }]);
    const others = entries.filter((entry) => entry.subject !== stranger.identity);
    rig.policy([...others, { subject: stranger.identity, peer: PEER_ANY, direction: 'egress' }]);
  }
  const requested = (rig: Rig): void => {
    open(rig);
    pass(rig, leaving(stranger), request);
  };

  const query = publicationOf(cast).toUplink(world.ip).udp({ sourcePort: 5000, destinationPort: 5353 });
  const toWorld = { sourcePort: 53, destinationPort: 5000 };
  const published = (rig: Rig): void => {
    placeTwice(rig);
    publish(rig, webBack);
    pass(rig, arriving, query);
  };

  runCases(
    [
      ...[web, webBack].map((from) => ({
        name: `a reply from a published port has the published address, also through ${from.name}`,
        way: 'direct' as const,
        where: leaving(from),
        given: published,
        packet: packetFrom(from, world.ip).udp(toWorld),
        verdict: 'redirect' as const,
        becomes: packetFrom(from, world.ip)
          .ip({ source: uplink.ip, ttl: 63 })
          .udp({ ...toWorld, sourcePort: 5353 }),
        events: ['trace TO_NETWORK egress'],
      })),
      {
        name: 'a reply has the address that the client used as its source',
        where: leaving(web),
        given: requested,
        packet: reply,
        verdict: 'redirect',
        becomes: rightful,
        events: ['trace TO_ENDPOINT egress'],
      },
      {
        name: 'fragments of a reply have the address that the client used',
        where: leaving(web),
        given: (rig) => {
          requested(rig);
          rig.send('from_container', web.name, long.fragment(0, 32).bytes());
        },
        packet: long.fragment(32, 40),
        verdict: 'redirect',
        becomes: delivered(long.ip({ source: webBack.ip }).fragment(32, 40), stranger),
      },
      {
        name: 'does not change a reply from the address that the client used',
        where: leaving(webBack),
        given: requested,
        packet: packetFrom(webBack, stranger.ip).udp({ sourcePort: 53, destinationPort: 40000 }),
        verdict: 'redirect',
        becomes: rightful,
      },
      {
        name: 'does not change a datagram to another port of the client',
        where: leaving(web),
        given: requested,
        packet: reply.udp({ destinationPort: 40001 }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'does not change a reply if the client used both addresses',
        where: leaving(web),
        given: (rig) => {
          requested(rig);
          pass(rig, leaving(stranger), packetFrom(stranger, web.ip).udp({ destinationPort: 53 }));
        },
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(reply, stranger),
      },
    ],
    family,
  );
}
