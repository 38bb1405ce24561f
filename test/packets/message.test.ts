import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { delivered, entering, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { PEER_NETWORK, PEER_WORLD, selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

/** ICMP types other than echo and errors, and types that configure hosts on a link, which are never forwarded. */
const TYPES = {
  IPv4: { ask: 13, reply: 14, linkTypes: [5, 9, 10] },
  IPv6: { ask: 139, reply: 140, linkTypes: [133, 137] },
} as const;

for (const { family, client, db, host, native, web, world, icmp } of CASTS) {
  const { ask, reply, linkTypes } = TYPES[family];
  const UNKNOWN = family === 'IPv4' ? 'DROP_UNKNOWN_ICMP4_TYPE' : 'DROP_UNKNOWN_ICMP6_TYPE';
  const request = packetFrom(web, db.ip).icmp({ type: ask, id: 0 });
  const back = packetFrom(db, web.ip).icmp({ type: reply, id: 0 });
  const UNREACHABLE = { type: icmp.unreachable, code: 1, id: 0, sequence: 0 } as const;
  const unreachable = packetFrom(db, web.ip).icmp(UNREACHABLE).quoting(request);

  /** db's policy allows messages of one type and denies all egress. */
  const dbAdmits = (port: number): Parameters<typeof selecting> => [
    db.identity,
    'ingress',
    [{ peer: web.identity, protocol: icmp.protocol, port }],
  ];
  const silent = selecting(db.identity, 'egress', []).filter(
    ({ subject, direction }) => subject !== db.identity || direction === 'egress',
  );
  const oneType =
    (port: number): ((rig: Rig) => void) =>
    (rig) =>
      rig.policy([
        ...silent,
        ...selecting(...dbAdmits(port)).filter(
          ({ subject, direction }) => subject === db.identity && direction === 'ingress',
        ),
      ]);
  const passes = (name: string, packet: Packet, more: Partial<Case> = {}): Case => ({
    ...{ name, where: leaving(web), packet, verdict: 'redirect', becomes: delivered(packet, db) },
    ...more,
  });

  runCases(
    [
      passes('forwards a message of a type that policy allows', request, {
        given: oneType(ask),
        check: (rig) => {
          const [key] = [...rig.maps.ct.entries()][0] ?? [];
          const ends = { low: web.ip, high: db.ip, lowPort: 0, highPort: 0, protocol: icmp.protocol };
          assert.deepEqual(key, { ...ends, initiatorHigh: 0, message: ask, upstream: 0 });
        },
      }),
      passes('a second message belongs to the same connection', request, {
        given: (rig) => {
          oneType(ask)(rig);
          pass(rig, leaving(web), request);
        },
        events: [],
      }),
      passes('forwards a message if policy allows everything', request),
      {
        name: 'drops a message of another type',
        where: leaving(web),
        given: oneType(icmp.echo),
        packet: request,
        verdict: 'DROP_POLICY',
        events: [
          'verdict egress allow rule 0 L3-Only',
          'verdict ingress deny 133 rule 0 none',
          'drop 133 ingress',
        ],
      },
      {
        name: 'drops an echo request if policy allows only another type',
        where: leaving(web),
        given: (rig) => {
          oneType(ask)(rig);
          pass(rig, leaving(web), request);
        },
        packet: packetFrom(web, db.ip).icmp({ id: ask }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'a message in the opposite direction is a new connection',
        where: leaving(db),
        given: (rig) => {
          oneType(ask)(rig);
          pass(rig, leaving(web), request);
        },
        packet: packetFrom(db, web.ip).icmp({ type: ask, id: 0 }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'a reply message is a new connection',
        where: leaving(db),
        given: (rig) => {
          oneType(ask)(rig);
          pass(rig, leaving(web), request);
        },
        packet: back,
        verdict: 'DROP_POLICY',
        events: ['verdict egress deny 133 rule 0 none', 'drop 133 egress'],
      },
      passes('forwards a reply message if policy allows it', back, {
        where: leaving(db),
        given: (rig) => rig.place(web, { network: db.network }),
        becomes: delivered(back, web, 64),
      }),
      {
        name: 'forwards an ICMP error for a message to its sender',
        where: leaving(db),
        given: (rig) => {
          oneType(ask)(rig);
          pass(rig, leaving(web), request);
        },
        packet: unreachable,
        verdict: 'redirect',
        becomes: delivered(unreachable, web),
        events: [],
      },
      {
        name: 'drops an ICMP error for an unknown message',
        where: leaving(db),
        packet: unreachable,
        verdict: 'DROP_NO_CONNECTION',
      },
      {
        name: 'drops an ICMP error for a message that configures a link',
        where: leaving(db),
        packet: packetFrom(db, web.ip)
          .icmp(UNREACHABLE)
          .quoting(packetFrom(web, db.ip).icmp({ type: linkTypes[0], id: 0 })),
        verdict: UNKNOWN,
      },
      passes('forwards a later fragment of a message', request.payload(Buffer.alloc(64)).fragment(40, 32), {
        given: (rig) => {
          oneType(ask)(rig);
          pass(rig, leaving(web), request.payload(Buffer.alloc(64)).fragment(0, 40));
        },
        becomes: delivered(request.payload(Buffer.alloc(64)).fragment(40, 32), db),
        events: [],
      }),
      ...linkTypes.flatMap((type): Case[] => [
        {
          name: `drops type ${type} between containers, also if policy allows it`,
          where: leaving(web),
          given: oneType(type),
          packet: packetFrom(web, db.ip).icmp({ type }),
          verdict: family === 'IPv4' ? UNKNOWN : 'DROP_FORBIDDEN_ICMP6',
        },
        {
          name: `drops type ${type} from the host`,
          where: entering(web),
          packet: packetTo(web, host.ip).icmp({ type }),
          verdict: family === 'IPv4' ? UNKNOWN : 'DROP_FORBIDDEN_ICMP6',
        },
      ]),
      {
        name: 'forwards a message from the world if policy allows it',
        where: entering(client),
        given: (rig) =>
          rig.policy(
            selecting(client.identity, 'ingress', [{ peer: PEER_WORLD, protocol: icmp.protocol, port: ask }]),
          ),
        packet: packetTo(client, world.ip).icmp({ type: ask }),
        verdict: 'stack',
      },
      {
        name: 'drops a message to the world that would need masquerading',
        way: 'direct',
        where: leaving(web),
        packet: packetFrom(web, world.ip).icmp({ type: ask }),
        verdict: 'DROP_NAT_UNSUPPORTED',
        becomes: packetFrom(web, world.ip).icmp({ type: ask }).ip({ ttl: 63 }),
      },
      {
        name: 'forwards a message to a native CIDR',
        way: 'direct',
        where: leaving(web),
        packet: packetFrom(web, native.ip).icmp({ type: ask }),
        verdict: 'redirect',
        becomes: packetFrom(web, native.ip).icmp({ type: ask }).ip({ ttl: 63 }),
      },
      {
        name: 'forwards echo requests if policy denies another type',
        where: leaving(web),
        given: (rig) =>
          rig.policy(
            selecting(db.identity, 'ingress', [
              { peer: PEER_NETWORK },
              { peer: PEER_NETWORK, protocol: icmp.protocol, port: ask, verdict: 'deny' },
            ]),
          ),
        packet: request,
        verdict: 'DROP_POLICY_DENY',
        check: (rig) => pass(rig, leaving(web), packetFrom(web, db.ip).icmp()),
      },
    ],
    family,
  );
}
