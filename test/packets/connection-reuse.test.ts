/** Packets with the addresses and ports of an existing entry: which of them belong to its connection. */
import assert from 'node:assert/strict';
import { CtFlag, EndpointFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { balance, serviceAddress } from './balanced.ts';
import {
  arriving,
  caseOf,
  delivered,
  entering,
  forwarded,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
  translated,
} from './case.ts';
import type { Step } from './case.ts';
import { alter, connectionOf, entryHas, expire, flagsAre } from './connection.ts';
import { allowingAll, selecting } from './policy-entries.ts';
import { publicationOf, publish } from './published.ts';
import type { Rig } from './rig.ts';

const after = (...steps: Step[]) => ({ given: inOrder(...steps) });
const allowAll = (rig: Rig): void => rig.policy(allowingAll());
const DECIDED = [
  'verdict egress allow rule 0 L3-Only',
  'verdict ingress allow rule 0 L3-Only',
  'trace TO_ENDPOINT egress',
];

for (const cast of CASTS) {
  const { family, web, db, client, host, unused, world } = cast;
  const { syn, ack, reply } = connectionOf(cast);
  const { hairpin, callInside, toUplink, reply: toClient } = publicationOf(cast);
  const connect = inOrder([leaving(web), syn], [leaving(db), reply], [leaving(web), ack]);
  const service = { destination: serviceAddress(cast) };
  const serve = (address: string) => (rig: Rig) => balance(rig, cast, [{ address, port: 80 }]);
  const throughService = inOrder(
    serve(db.ip),
    [leaving(web), syn.ip(service)],
    [leaving(db), reply],
    [leaving(web), ack.ip(service)],
  );
  const reverse = reply.tcp({ flags: 'S' });
  const published = (rig: Rig): void => publish(rig, web);
  const [fromServer, fromClient] = [toClient.tcp({ flags: 'A' }), callInside.tcp({ flags: 'A' })];
  const ofHost = packetTo(web, host.ip).tcp();
  const query = toUplink(world.ip).udp({ sourcePort: 5000, destinationPort: 5353 });
  const queryInside = callInside.udp({ sourcePort: 5000, destinationPort: 53 });

  runCases(
    [
      caseOf(
        'a segment to a backend outside does not continue a connection through its service',
        [leaving(web), ack.ip({ destination: world.ip })],
        'DROP_PORT_CLASH',
        after(serve(world.ip), [leaving(web), syn.ip(service)]),
      ),
      caseOf(
        'a connection to a published port does not continue on another address of the host',
        [leaving(client), hairpin(client).ip({ destination: host.ip }).tcp({ flags: 'A' })],
        'DROP_PORT_CLASH',
        after(published, [leaving(client), hairpin(client)]),
      ),
      caseOf(
        'a stored backend does not lead a segment to another address into its connection',
        [leaving(web), ack.ip({ destination: unused.ip })],
        'DROP_STALE_OR_UNROUTABLE',
        after(throughService, (rig) => {
          for (const [key, entry] of [...rig.maps.balance.entries()])
            rig.maps.balance.set({ ...key, local: unused.ip }, entry);
        }),
      ),
      caseOf(
        'a SYN of a backend replaces the connection through its service',
        [leaving(db), reverse],
        delivered(reverse, web),
        { ...after(allowAll, throughService), check: entryHas({ sourceEndpoint: db.id, backend: 0 }) },
      ),
      caseOf(
        'a SYN of the server replaces a connection whose handshake is not complete',
        [leaving(db), reverse],
        delivered(reverse, web),
        { ...after(allowAll, [leaving(web), syn]), check: entryHas({ sourceEndpoint: db.id }) },
      ),
      caseOf(
        'a SYN of the host replaces a connection to it',
        [entering(web), ofHost.tcp({ sourcePort: 80, destinationPort: 40000 })],
        'stack',
        {
          ...after([leaving(web), syn.ip({ destination: host.ip })], (rig) => alter(rig, { answered: 1 })),
          check: entryHas({ sourceEndpoint: 0, destinationEndpoint: web.id }),
        },
      ),
      caseOf(
        'a server cannot accept its own SYN to reverse a connection',
        [leaving(db), reply],
        delivered(reply, web),
        {
          ...after(allowAll, connect, [leaving(db), reverse]),
          check: entryHas({ sourceEndpoint: web.id, answered: 1 }),
        },
      ),
      caseOf(
        'a SYN-ACK of the client reverses nothing without a SYN of the server',
        [leaving(web), syn.tcp({ flags: 'SA' })],
        delivered(syn.tcp({ flags: 'SA' }), db),
        { ...after(allowAll, connect), check: entryHas({ sourceEndpoint: web.id }) },
      ),
      ...(['initiatorClosed', 'responderClosed'] as const).flatMap((side) => [
        caseOf(
          `a SYN opens a connection again that has only ${side}, with the long timeout`,
          [leaving(web), syn],
          delivered(syn, db),
          {
            ...after(connect, (rig) => alter(rig, { [side]: 1 })),
            events: DECIDED,
            check: entryHas({ [side]: 0, answered: 1 }),
          },
        ),
        caseOf(
          `a SYN replaces an unanswered connection that has ${side}`,
          [leaving(web), syn],
          delivered(syn, db),
          {
            ...after([leaving(web), syn], (rig) => alter(rig, { [side]: 1 })),
            check: entryHas({ [side]: 0, answered: 0 }),
          },
        ),
      ]),
      caseOf(
        'a SYN after both FINs opens a connection that is not answered yet',
        [leaving(web), syn],
        delivered(syn, db),
        {
          ...after(connect, (rig) => alter(rig, { initiatorClosed: 1, responderClosed: 1 })),
          check: entryHas({ answered: 0 }),
        },
      ),
      caseOf(
        'a client of netfilter replaces the entry that its server has made in mid-stream',
        [translated(web), fromClient],
        'stack',
        {
          ...after([leaving(web), fromServer]),
          way: 'stack',
          check: entryHas({ destinationEndpoint: web.id }),
        },
      ),
      caseOf(
        'a client of netfilter does not replace an answered connection of the server',
        [translated(web), fromClient],
        'DROP_PORT_CLASH',
        { ...after([leaving(web), fromServer], (rig) => alter(rig, { answered: 1 })), way: 'stack' },
      ),
      caseOf(
        'a client of netfilter does not replace a connection that the server has opened with a SYN',
        [translated(web), fromClient],
        'DROP_PORT_CLASH',
        { ...after([leaving(web), fromServer.tcp({ flags: 'S' })]), way: 'stack' },
      ),
      caseOf(
        'policy decides again when another endpoint has the client’s address and identity',
        [leaving(web), ack],
        delivered(ack, db),
        {
          ...after(connect, (rig) => rig.place(web, { id: 77 })),
          events: DECIDED,
          check: entryHas({ sourceEndpoint: 77 }),
        },
      ),
      caseOf(
        'a connection that its client’s audit mode has admitted is not reported again',
        [leaving(web), ack],
        delivered(ack, db),
        {
          ...after(
            (rig) => rig.policy(selecting(web.identity, 'egress', [])),
            (rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_AUDIT }),
            connect,
          ),
          events: [],
          check: (rig) => flagsAre(rig, CtFlag.CT_REPLIED | CtFlag.CT_AUDIT_SOURCE),
        },
      ),
      caseOf(
        'a masqueraded segment does not continue an expired connection of the host',
        [forwarded(web), ofHost.tcp({ flags: 'A' })],
        'DROP_HOST_MASQUERADED',
        after([entering(web), ofHost], expire),
      ),
      caseOf(
        'a datagram that netfilter has translated stays there while its flow lasts',
        [arriving, query],
        'untouched',
        { ...after(published, [translated(web), queryInside]), way: 'direct' },
      ),
      caseOf(
        'a datagram takes the direct way when its flow of netfilter has expired',
        [arriving, query],
        delivered(queryInside, web),
        { ...after(published, [translated(web), queryInside], expire), way: 'direct' },
      ),
      caseOf(
        'an entry of another version gets a ticket with its next packet',
        [leaving(web), ack],
        delivered(ack, db),
        {
          ...after(connect, (rig) => alter(rig, { serial: 0, stamp: 0 })),
          check: (rig) => assert.notEqual([...rig.maps.ct.entries()][0]![1].serial, 0),
        },
      ),
      caseOf(
        'a packet between networks that differ only in their IPv6 gateway loses a hop',
        [leaving(client), packetFrom(client, web.ip).tcp()],
        delivered(packetFrom(client, web.ip).tcp(), web),
        after((rig) => rig.place(client, {}, { gateway6: 'fd00:210::fe' })),
      ),
    ],
    family,
  );
}
