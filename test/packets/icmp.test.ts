import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import { delivered, entering, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { isolation, selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

for (const { family, client, db, host, web, world, beyond, headerSize, icmp } of CASTS) {
  const ask = packetFrom(web, db.ip).icmp({ id: 7 });
  const reply = packetFrom(db, web.ip).icmp({ type: icmp.echoReply, id: 7 });
  const datagram = packetFrom(web, db.ip).udp({ destinationPort: 9 });
  const segment = packetFrom(web, db.ip).tcp({ flags: 'A' });
  const UNREACHABLE = { type: icmp.unreachable, code: 3, id: 0, sequence: 0 } as const;
  const unreachable = packetFrom(db, web.ip).icmp(UNREACHABLE).quoting(datagram);
  const problem = packetFrom(db, web.ip)
    .icmp({ ...UNREACHABLE, type: icmp.parameterProblem, code: 0 })
    .quoting(segment);

  /** db's policy denies all egress; web may connect to it. */
  const oneWay = selecting(db.identity, 'egress', []);
  const allowed = (rig: Rig): void => rig.policy(oneWay);
  const requested = (rig: Rig): void => {
    rig.policy(oneWay);
    pass(rig, leaving(web), ask);
  };
  const sent = (rig: Rig): void => {
    rig.policy(oneWay);
    pass(rig, leaving(web), datagram);
  };
  /** Then a new policy denies all ingress to db. */
  const cutAfter =
    (given: (rig: Rig) => void) =>
    (rig: Rig): void => {
      given(rig);
      rig.policy(selecting(db.identity, 'ingress', []), 8);
    };

  runCases(
    [
      {
        name: 'an echo request opens a connection',
        where: leaving(web),
        given: allowed,
        packet: ask,
        verdict: 'redirect',
        becomes: delivered(ask, db),
        check: (rig) => {
          const [key] = [...rig.maps.ct.entries()][0] ?? [];
          assert.deepEqual(key, {
            low: web.ip,
            high: db.ip,
            lowPort: 7,
            highPort: 0,
            protocol: icmp.protocol,
            initiatorHigh: 0,
            upstream: 0,
            message: 0,
          });
        },
      },
      {
        name: 'forwards the echo reply',
        where: leaving(db),
        given: requested,
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(reply, web),
        events: ['trace TO_ENDPOINT egress'],
        check: (_, { events }) => assert.equal(events[0]?.ctState, 2),
      },
      {
        name: 'drops an echo reply with another id',
        where: leaving(db),
        given: requested,
        packet: reply.icmp({ id: 8 }),
        verdict: 'DROP_NO_CONNECTION',
        events: ['drop 163 egress'],
      },
      {
        name: 'drops an echo reply without a request, also if policy allows everything',
        where: leaving(web),
        packet: packetFrom(web, db.ip).icmp({ type: icmp.echoReply }),
        verdict: 'DROP_NO_CONNECTION',
      },
      {
        name: 'an echo request of the responder with the same id is a new connection',
        where: leaving(db),
        given: requested,
        packet: reply.icmp({ type: icmp.echo }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'an echo request of the responder with id 0 is a new connection',
        where: leaving(db),
        given: (rig) => {
          allowed(rig);
          pass(rig, leaving(web), ask.icmp({ id: 0 }));
        },
        packet: reply.icmp({ type: icmp.echo, id: 0 }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'echo requests in both directions with the same id are two connections',
        where: leaving(db),
        given: (rig) => {
          rig.place(web, { network: db.network });
          pass(rig, leaving(web), ask);
        },
        packet: reply.icmp({ type: icmp.echo }),
        verdict: 'redirect',
        becomes: delivered(reply.icmp({ type: icmp.echo }), web, 64),
        check: (rig) => assert.equal([...rig.maps.ct.entries()].length, 2),
      },
      {
        name: 'after a policy change, an echo reply is checked in the direction of its request',
        where: leaving(db),
        given: cutAfter(requested),
        packet: reply,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'forwards an ICMP error for a datagram',
        where: leaving(db),
        given: sent,
        packet: unreachable,
        verdict: 'redirect',
        becomes: delivered(unreachable, web),
        events: [],
        check: (rig) => {
          const [, entry] = [...rig.maps.ct.entries()][0] ?? [];
          assert.equal(entry?.flags, 0, 'an ICMP error is not a reply');
        },
      },
      {
        name: 'forwards an ICMP error for a TCP segment',
        where: leaving(db),
        given: (rig) => {
          allowed(rig);
          pass(rig, leaving(web), segment);
        },
        packet: problem,
        verdict: 'redirect',
        becomes: delivered(problem, web),
      },
      {
        name: 'forwards an ICMP error for an SCTP packet',
        where: leaving(db),
        given: (rig) => pass(rig, leaving(web), packetFrom(web, db.ip).sctp()),
        packet: packetFrom(db, web.ip).icmp(UNREACHABLE).quoting(packetFrom(web, db.ip).sctp()),
        verdict: 'redirect',
        becomes: delivered(
          packetFrom(db, web.ip).icmp(UNREACHABLE).quoting(packetFrom(web, db.ip).sctp()),
          web,
        ),
      },
      {
        name: 'forwards an ICMP error for an echo request',
        where: leaving(db),
        given: requested,
        packet: packetFrom(db, web.ip).icmp(UNREACHABLE).quoting(ask),
        verdict: 'redirect',
        becomes: delivered(packetFrom(db, web.ip).icmp(UNREACHABLE).quoting(ask), web),
      },
      {
        name: 'forwards an ICMP error for a reply to the responder',
        where: leaving(web),
        given: requested,
        packet: packetFrom(web, db.ip).icmp(UNREACHABLE).quoting(reply),
        verdict: 'redirect',
        becomes: delivered(packetFrom(web, db.ip).icmp(UNREACHABLE).quoting(reply), db),
      },
      {
        name: 'drops an ICMP error for an unknown connection, also if policy allows everything',
        where: leaving(db),
        packet: unreachable,
        verdict: 'DROP_NO_CONNECTION',
        events: ['drop 163 egress'],
      },
      {
        name: 'drops an ICMP error for a connection that policy now denies',
        where: leaving(db),
        given: cutAfter(sent),
        packet: unreachable,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'forwards an ICMP error for a connection that a new policy allows, without changing its state',
        where: leaving(db),
        given: (rig) => {
          sent(rig);
          rig.policy(isolation(), 8);
        },
        packet: unreachable,
        verdict: 'redirect',
        becomes: delivered(unreachable, web),
        check: (rig) => {
          const [, entry] = [...rig.maps.ct.entries()][0] ?? [];
          assert.deepEqual([entry?.flags, entry?.generation, entry?.sourceEndpoint], [0, 8, web.id]);
        },
      },
      {
        name: 'drops an ICMP error for IGMP',
        where: leaving(db),
        packet: packetFrom(db, web.ip)
          .icmp(UNREACHABLE)
          .quoting(packetFrom(web, db.ip).ip({ protocol: 2 }).payload('12345678')),
        verdict: 'DROP_UNKNOWN_L4',
      },
      {
        name: 'drops an ICMP error for an ICMP error',
        where: leaving(web),
        packet: packetFrom(web, db.ip).icmp(UNREACHABLE).quoting(unreachable),
        verdict: family === 'IPv4' ? 'DROP_UNKNOWN_ICMP4_TYPE' : 'DROP_UNKNOWN_ICMP6_TYPE',
      },
      {
        name: 'drops an ICMP error that quotes less than a header and eight bytes',
        where: leaving(db),
        packet: packetFrom(db, web.ip)
          .icmp(UNREACHABLE)
          .payload(datagram.datagram().subarray(0, headerSize + 7)),
        verdict: 'DROP_CT_INVALID_HEADER',
      },
      {
        name: 'drops an ICMP error that quotes a header with options',
        where: leaving(db),
        packet: packetFrom(db, web.ip)
          .icmp(UNREACHABLE)
          .quoting(datagram.ip({ options: Buffer.alloc(8) })),
        verdict: family === 'IPv4' ? 'DROP_CT_INVALID_HEADER' : 'DROP_UNKNOWN_L4',
      },
      {
        name: 'drops an ICMP error that quotes a later fragment',
        where: leaving(db),
        packet: packetFrom(db, web.ip)
          .icmp(UNREACHABLE)
          .quoting(datagram.payload(Buffer.alloc(64)).fragment(16, 56)),
        verdict: 'DROP_CT_INVALID_HEADER',
      },
      {
        name: 'forwards "port unreachable" from the host to a container',
        where: entering(web),
        given: (rig) => pass(rig, leaving(web), packetFrom(web, host.ip).udp()),
        packet: packetTo(web, host.ip).icmp(UNREACHABLE).quoting(packetFrom(web, host.ip).udp()),
        verdict: 'stack',
        events: [],
      },
      {
        name: 'forwards "time exceeded" from a router through the host’s stack',
        where: entering(client),
        given: (rig) => pass(rig, leaving(client), packetFrom(client, world.ip).udp()),
        packet: packetTo(client, beyond)
          .icmp({ type: icmp.timeExceeded, code: 0, id: 0, sequence: 0 })
          .quoting(packetFrom(client, world.ip).udp()),
        verdict: 'stack',
      },
    ],
    family,
  );
}
