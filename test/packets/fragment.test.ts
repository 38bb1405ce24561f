import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DropReason } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import {
  arriving,
  delivered,
  entering,
  leaving,
  packetFrom,
  packetTo,
  pass,
  runCases,
  runOn,
} from './case.ts';
import { selecting } from './policy-entries.ts';
import { type Rig, sharedRig } from './rig.ts';
import { masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';

for (const { family, client, db, host, uplink, web, world, icmp } of CASTS) {
  const UDP = 17;
  const LONG = Buffer.alloc(3000, 'weir');
  /** The packet as three fragments. */
  const cut = (packet: Packet): [Packet, Packet, Packet] => [
    packet.fragment(0, 1400),
    packet.fragment(1400, 1400),
    packet.fragment(2800, 208),
  ];

  const datagram = packetFrom(web, db.ip).ip({ id: 77 }).udp({ destinationPort: 53 }).payload(LONG);
  const [first, middle, last] = cut(datagram);
  const ping = packetFrom(web, db.ip).ip({ id: 78 }).icmp().payload(LONG);
  const pong = packetFrom(db, web.ip).ip({ id: 79 }).icmp({ type: icmp.echoReply }).payload(LONG);
  const stream = packetFrom(web, db.ip).ip({ id: 80 }).tcp().payload(LONG);
  const [streamFirst, streamMiddle] = cut(stream);
  const [pingFirst, , pingLast] = cut(ping);
  const [pongFirst, pongMiddle] = cut(pong);

  const outward = packetFrom(web, world.ip).ip({ id: 81 }).udp({ destinationPort: 53 }).payload(LONG);
  const inward = packetTo(web, world.ip)
    .ip({ id: 82, destination: uplink.ip })
    .udp({ sourcePort: 53, destinationPort: OUTSIDE_PORT })
    .payload(LONG);
  const back = packetTo(web, world.ip)
    .ip({ id: 82 })
    .udp({ sourcePort: 53, destinationPort: 40000 })
    .payload(LONG);

  /** web has sent the first fragment. */
  const following =
    (first: Packet) =>
    (rig: Rig): void =>
      pass(rig, leaving(web), first);

  const outwardBegun = (rig: Rig): void => {
    onePort(rig);
    pass(rig, leaving(web), outward.fragment(0, 1400));
  };

  runCases(
    [
      {
        name: 'stores the ports of the first fragment',
        where: leaving(web),
        packet: first,
        verdict: 'redirect',
        becomes: delivered(first, db),
        check: (rig) => {
          const key = { source: web.ip, destination: db.ip, protocol: UDP };
          const [[found, entry] = []] = [...rig.maps.fragment.entries()];
          assert.deepEqual({ ...found, id: 0 }, { ...key, id: 0 });
          assert.deepEqual(entry, {
            sourcePort: 40000,
            destinationPort: 53,
            isReply: 0,
            message: 0,
            byStack: 0,
          });
        },
      },
      {
        name: 'forwards a middle fragment',
        where: leaving(web),
        given: following(first),
        packet: middle,
        verdict: 'redirect',
        becomes: delivered(middle, db),
        events: [],
      },
      {
        name: 'forwards the last fragment',
        where: leaving(web),
        given: following(first),
        packet: last,
        verdict: 'redirect',
        becomes: delivered(last, db),
        check: (_, sent) =>
          assert.equal(
            sent.bytes.length,
            packetFrom(web, db.ip).bytes().length + (family === 'IPv6' ? 8 : 0) + 208,
          ),
      },
      {
        name: 'forwards a last fragment of a few bytes',
        where: leaving(web),
        given: following(first),
        packet: datagram.payload(LONG.subarray(0, 1395)).fragment(1400, 8),
        verdict: 'redirect',
        becomes: delivered(datagram.payload(LONG.subarray(0, 1395)).fragment(1400, 8), db),
      },
      {
        name: 'drops a fragment that arrives before the first one',
        where: leaving(web),
        packet: middle,
        verdict: 'DROP_FRAGMENT_NOT_FOUND',
        events: ['drop 175 egress'],
      },
      {
        name: 'drops a fragment of another datagram',
        where: leaving(web),
        given: following(first),
        packet: middle.ip({ id: 99 }),
        verdict: 'DROP_FRAGMENT_NOT_FOUND',
      },
      {
        name: 'drops a fragment to another destination',
        where: leaving(web),
        given: following(first),
        packet: middle.ip({ destination: client.ip }),
        verdict: 'DROP_FRAGMENT_NOT_FOUND',
      },
      {
        name: 'drops a fragment of another protocol',
        where: leaving(web),
        given: following(first),
        packet: middle.ip({ protocol: 132 }),
        verdict: 'DROP_FRAGMENT_NOT_FOUND',
      },
      {
        name: 'applies policy to later fragments with the ports of the first one',
        where: leaving(web),
        given: (rig) => {
          pass(rig, leaving(web), first);
          rig.policy(selecting(db.identity, 'ingress', [{ peer: web.identity, protocol: UDP, port: 54 }]), 8);
        },
        packet: middle,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'does not store the ports of a first fragment with a spoofed source',
        where: leaving(client),
        packet: packetFrom(client, db.ip)
          .ip({ source: web.ip, id: 77 })
          .udp()
          .payload(LONG)
          .fragment(0, 1400),
        verdict: 'DROP_INVALID_SOURCE_IP',
        check: (rig) => assert.deepEqual([...rig.maps.fragment.entries()], []),
      },
      {
        name: 'drops a first fragment that is too short for the ports',
        where: leaving(web),
        packet: packetFrom(web, db.ip).tcp().payload(LONG).fragment(0, 16),
        verdict: 'DROP_CT_INVALID_HEADER',
      },
      {
        name: 'forwards fragments of a TCP segment',
        where: leaving(web),
        given: following(streamFirst),
        packet: streamMiddle,
        verdict: 'redirect',
        becomes: delivered(streamMiddle, db),
      },
      {
        name: 'drops a fragment that overlaps the TCP header',
        where: leaving(web),
        given: following(streamFirst),
        packet: stream.fragment(8, 1400),
        verdict: 'DROP_INVALID',
      },
      {
        name: 'forwards later fragments of an echo request',
        where: leaving(web),
        given: following(pingFirst),
        packet: pingLast,
        verdict: 'redirect',
        becomes: delivered(pingLast, db),
      },
      {
        name: 'treats fragments of an echo reply as a reply',
        where: leaving(db),
        given: (rig) => {
          rig.policy(selecting(db.identity, 'egress', []));
          for (const packet of cut(ping)) pass(rig, leaving(web), packet);
          pass(rig, leaving(db), pongFirst);
        },
        packet: pongMiddle,
        verdict: 'redirect',
        becomes: delivered(pongMiddle, web),
      },
      {
        name: 'drops a fragmented ICMP error',
        where: leaving(db),
        given: (rig) => pass(rig, leaving(web), packetFrom(web, db.ip).udp()),
        packet: packetFrom(db, web.ip)
          .icmp({ type: icmp.unreachable, code: 3, id: 0 })
          .payload(Buffer.concat([packetFrom(web, db.ip).udp().datagram(), LONG]))
          .fragment(0, 800),
        verdict: 'DROP_CT_INVALID_HEADER',
      },
      {
        name: 'forwards fragments from the host to a container',
        where: entering(web),
        given: (rig) =>
          pass(rig, entering(web), packetTo(web, host.ip).udp().payload(LONG).fragment(0, 1400)),
        packet: packetTo(web, host.ip).udp().payload(LONG).fragment(1400, 1400),
        verdict: 'stack',
      },
      {
        name: 'masquerades the port and checksum of a first fragment to the world',
        way: 'direct',
        where: leaving(web),
        given: onePort,
        packet: outward.fragment(0, 1400),
        verdict: 'redirect',
        becomes: masqueraded(outward).udp({ sourcePort: OUTSIDE_PORT }).fragment(0, 1400),
      },
      {
        name: 'masquerades only the address of a later fragment',
        way: 'direct',
        where: leaving(web),
        given: outwardBegun,
        packet: outward.fragment(1400, 1400),
        verdict: 'redirect',
        becomes: masqueraded(outward).udp({ sourcePort: OUTSIDE_PORT }).fragment(1400, 1400),
      },
      {
        name: 'restores the container’s port in a first fragment from the world',
        way: 'direct',
        where: arriving,
        given: outwardBegun,
        packet: inward.fragment(0, 1400),
        verdict: 'redirect',
        becomes: delivered(back.fragment(0, 1400), web),
      },
      {
        name: 'restores only the address in a later fragment from the world',
        way: 'direct',
        where: arriving,
        given: (rig) => {
          outwardBegun(rig);
          pass(rig, arriving, inward.fragment(0, 1400));
        },
        packet: inward.fragment(1400, 1400),
        verdict: 'redirect',
        becomes: delivered(back.fragment(1400, 1400), web),
      },
      {
        name: 'leaves fragments to the host to its stack',
        where: arriving,
        packet: inward.fragment(1400, 1400),
        verdict: 'untouched',
      },
    ],
    family,
  );
}

test('a flood of first fragments evicts the oldest datagrams, and new ones still pass', () => {
  const { web, db } = CASTS[0];
  const rig = sharedRig();
  rig.reset();
  const datagram = (id: number): Packet => packetFrom(web, db.ip).ip({ id }).udp().payload(Buffer.alloc(24));
  const dropOfRest = (id: number): number | undefined =>
    rig.send('from_container', web.name, datagram(id).fragment(16, 16).bytes()).events.at(-1)?.reason;
  const last = 3 * 4096;
  for (let id = 1; id <= last; id++) runOn(rig, leaving(web), datagram(id).fragment(0, 16).bytes());
  rig.events();
  assert.ok([...rig.maps.fragment.map.keys()].length <= 4096);
  assert.equal(dropOfRest(1), DropReason.DROP_FRAGMENT_NOT_FOUND);
  pass(rig, leaving(web), datagram(last).fragment(16, 16));
});
