import assert from 'node:assert/strict';
import { decodeNatEntry, encodeNatEntry, EndpointFlag } from '../../bpf/index.ts';
import type { NatEntry } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { arriving, caseOf, delivered, inOrder, leaving, packetFrom, pass, runCases } from './case.ts';
import { PEER_ANY, selecting } from './policy-entries.ts';
import { publicationOf, publish } from './published.ts';
import type { Rig } from './rig.ts';

const stored = (rig: Rig) => [...rig.map('weir_multihome').entries()];

/** Returns a function that changes the stored addresses of all clients. */
const altered = (change: Partial<NatEntry>) => (rig: Rig) => {
  for (const { key, value } of stored(rig))
    rig.map('weir_multihome').update(key, encodeNatEntry({ ...decodeNatEntry(value), ...change }));
};
const storesNothing = (rig: Rig): void => assert.deepEqual(stored(rig), []);

for (const cast of CASTS) {
  const { family, client, db, stranger, uplink, web, webBack, world } = cast;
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

  const fromClient = packetFrom(client, web.ip).udp({ sourcePort: 9, destinationPort: 40000 });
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
      caseOf(
        'does not change a reply after the client’s address has expired',
        [leaving(web), reply],
        'DROP_POLICY',
        { given: inOrder(requested, altered({ expires: 0 })) },
      ),
      caseOf(
        'does not give a reply an address that another container has now',
        [leaving(web), reply],
        'DROP_POLICY',
        { given: inOrder(requested, altered({ address: db.ip })), event: { source: web.ip } },
      ),
      caseOf(
        'does not change an error of the server',
        [
          leaving(web),
          reply.icmp({ type: cast.icmp.unreachable }).quoting(request.ip({ destination: web.ip })),
        ],
        'DROP_NO_CONNECTION',
        { given: requested },
      ),
      caseOf(
        'stores no address for a TCP client',
        [leaving(stranger), request.tcp()],
        delivered(request.tcp(), webBack),
        { given: open, check: storesNothing },
      ),
      caseOf(
        'stores no address for a reply to the container',
        [leaving(client), fromClient],
        delivered(fromClient, web, 64),
        {
          given: inOrder(placeTwice, [leaving(web), packetFrom(web, client.ip).udp({ destinationPort: 9 })]),
          check: storesNothing,
        },
      ),
      caseOf(
        'stores no address for a container on one network',
        [leaving(client), fromClient],
        delivered(fromClient, web, 64),
        { check: storesNothing },
      ),
    ],
    family,
  );
}
