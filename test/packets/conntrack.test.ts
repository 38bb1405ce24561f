/** Connection tracking: what opens a connection, its timeouts, and what closes it. */
import assert from 'node:assert/strict';
import { CtFlag, TraceLevel } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import { ALLOWED_BY_PORT, TCP, alter, expire, flagsAre, lives, only, connectionOf } from './connection.ts';
import { isolation, PEER_NETWORK, selecting } from './policy-entries.ts';
import { tick } from './rig.ts';
import type { Rig } from './rig.ts';

for (const cast of CASTS) {
  const { family, db, web } = cast;
  const { syn, ack, reply, data, request, response, oneWay, connected, toDb, toWeb } = connectionOf(cast);

  /** web has sent a datagram to db, whose policy denies all egress. */
  function datagramSent(rig: Rig): void {
    rig.policy(selecting(db.identity, 'egress', []));
    pass(rig, leaving(web), request);
  }

  const after =
    (...more: [Role, Packet][]): ((rig: Rig) => void) =>
    (rig) => {
      connected(rig);
      for (const [role, packet] of more) pass(rig, leaving(role), packet);
    };

  runCases(
    [
      toDb('the entry contains initiator, responder and policy generation', {
        packet: syn,
        check: (rig) => {
          const [key, entry] = only(rig);
          assert.deepEqual(key, {
            low: web.ip,
            high: db.ip,
            lowPort: 40000,
            highPort: 80,
            protocol: TCP,
            initiatorHigh: 0,
            upstream: 0,
            message: 0,
          });
          const { expires, stamp, epoch, serial, ...rest } = entry;
          assert.ok(stamp > 0 && expires > 0 && epoch > 0 && serial > 0);
          assert.deepEqual(rest, {
            generation: rig.generation,
            sourceIdentity: web.identity,
            destinationIdentity: db.identity,
            sourceEndpoint: web.id,
            destinationEndpoint: db.id,
            ...{ natPort: 0, natDevice: 0 },
            ...{ frontend: '::', frontendPort: 0 },
            flags: 0,
            ...{ initiatorClosed: 0, responderClosed: 0 },
            path: 0,
            answered: 0,
            ...{ attempt: 1, bypass: 0, setPeer: 0 },
            ...{ natAddress: '::', node: '::', expected: 0, handshake: 0, repliedAt: 0 },
            ...{
              isVirtual: 0,
              isRelayed: 0,
              link: 0,
              way: rig.way === 'stack' ? 1 : 0,
              egressSet: 0,
              ingressSet: 0,
            },
            backend: 0,
            clientPort: 0,
            low: { ifindex: rig.ifindex(web.name), mac: web.mac, gatewayMac: web.gatewayMac },
            high: { ifindex: rig.ifindex(db.name), mac: db.mac, gatewayMac: db.gatewayMac },
          });
          lives(rig, 56);
        },
      }),
      toWeb('a connection in the opposite direction has the same key, with the second end as initiator', {
        given: (rig) => rig.place(web, { network: db.network }),
        packet: packetFrom(db, web.ip).tcp({ sourcePort: 40000, destinationPort: 80 }),
        becomes: delivered(packetFrom(db, web.ip).tcp({ sourcePort: 40000, destinationPort: 80 }), web, 64),
        check: (rig) => {
          const [key, entry] = only(rig);
          assert.deepEqual([key.low, key.lowPort, key.high, key.highPort], [web.ip, 80, db.ip, 40000]);
          assert.equal(entry.flags, CtFlag.CT_INITIATOR_HIGH);
          assert.deepEqual([entry.sourceEndpoint, entry.destinationEndpoint], [db.id, web.id]);
        },
      }),
      toWeb('forwards a reply although policy denies the responder new connections', {
        given: (rig) => {
          rig.policy(oneWay);
          pass(rig, leaving(web), syn);
        },
        packet: reply,
        events: ['trace TO_ENDPOINT egress'],
        check: (rig, { events }) => {
          assert.equal(events[0]?.ctState, 2);
          flagsAre(rig, CtFlag.CT_REPLIED);
          lives(rig, 56);
        },
      }),
      toDb('a connection lives long once its handshake is complete, and emits no further event', {
        given: connected,
        packet: ack,
        events: [],
        check: (rig) => lives(rig, 402331),
      }),
      toDb('emits an event for every packet at trace level maximum', {
        given: (rig) => {
          connected(rig);
          rig.configure({ traceLevel: TraceLevel.TRACE_MAX });
        },
        packet: ack,
        events: ['trace TO_ENDPOINT egress'],
        check: (_, { events }) => assert.equal(events[0]?.ctState, 1),
      }),
      toDb('emits only verdicts for a new connection if traces are disabled', {
        given: (rig) => rig.configure({ traceLevel: TraceLevel.TRACE_NONE }),
        packet: syn,
        events: ['verdict egress allow rule 0 L3-Only', 'verdict ingress allow rule 0 L3-Only'],
      }),
      toDb('a repeated SYN belongs to its connection', { given: connected, packet: syn, events: [] }),
      toWeb('a SYN from the server counts as a new connection, not as a reply', {
        given: connected,
        packet: reply.tcp({ flags: 'S' }),
        verdict: 'DROP_POLICY',
        events: ['verdict egress deny 133 rule 0 none', 'drop 133 egress'],
      }),
      toWeb('drops a server’s packet without a connection if policy denies it a new one', {
        given: (rig) => rig.policy(oneWay),
        packet: data,
        verdict: 'DROP_POLICY',
      }),
      toDb('a mid-stream packet without a connection opens one if policy allows it', {
        given: (rig) => rig.policy(oneWay),
        packet: ack,
        check: (rig) => lives(rig, 56),
      }),
      toWeb('a reset connection that continues gets the normal timeout', {
        given: (rig) => {
          connected(rig);
          pass(rig, leaving(web), ack.tcp({ flags: 'R' }));
          expire(rig);
        },
        packet: data,
        check: (rig) => {
          flagsAre(rig, CtFlag.CT_REPLIED);
          lives(rig, 402331);
        },
      }),
      toWeb('a SYN on an expired connection opens a new one', {
        given: (rig) => {
          connected(rig);
          rig.policy(isolation(), 8);
          rig.place(web, { network: db.network });
          expire(rig);
        },
        packet: reply.tcp({ flags: 'S' }),
        becomes: delivered(reply.tcp({ flags: 'S' }), web, 64),
        check: (rig) => assert.equal(only(rig)[1].sourceEndpoint, db.id),
      }),
      toWeb('a packet extends the timeout of a connection', {
        given: (rig) => {
          connected(rig);
          alter(rig, { expires: tick() + 30, stamp: 0 });
        },
        packet: data,
        events: [],
        check: (rig) => lives(rig, 402331),
      }),
      toDb('a FIN of one side does not close the connection', {
        given: connected,
        packet: ack.tcp({ flags: 'FA' }),
        check: (rig) => {
          assert.deepEqual([only(rig)[1].initiatorClosed, only(rig)[1].responderClosed], [1, 0]);
          lives(rig, 402331);
        },
      }),
      toWeb('a FIN of both sides closes the connection', {
        given: after([web, ack.tcp({ flags: 'FA' })]),
        packet: reply.tcp({ flags: 'FA' }),
        check: (rig) => {
          assert.deepEqual([only(rig)[1].initiatorClosed, only(rig)[1].responderClosed], [1, 1]);
          lives(rig, 10);
        },
      }),
      toWeb('a reset closes the connection', {
        given: connected,
        packet: reply.tcp({ flags: 'RA' }),
        check: (rig) => {
          flagsAre(rig, CtFlag.CT_REPLIED | CtFlag.CT_RESET);
          lives(rig, 10);
        },
      }),
      toDb('a SYN after a reset opens a connection that keeps the replied flag', {
        given: after([web, ack], [db, reply.tcp({ flags: 'RA' })]),
        packet: syn,
        events: ALLOWED_BY_PORT,
        check: (rig) => {
          flagsAre(rig, CtFlag.CT_REPLIED);
          lives(rig, 402331);
        },
      }),
      toDb('a datagram without a reply has a short timeout', {
        packet: request,
        check: (rig) => lives(rig, 30),
      }),
      toWeb('a reply to a datagram does not extend the timeout', {
        given: datagramSent,
        packet: response,
        check: (rig) => lives(rig, 30),
      }),
      toDb('a further datagram after a reply extends the timeout', {
        given: (rig) => {
          datagramSent(rig);
          pass(rig, leaving(db), response);
        },
        packet: request,
        check: (rig) => lives(rig, 168),
      }),
      toWeb('a datagram from another port is not a reply', {
        given: datagramSent,
        packet: response.udp({ sourcePort: 54 }),
        verdict: 'DROP_POLICY',
      }),
      toWeb('a packet of another protocol is not a reply', {
        given: datagramSent,
        packet: packetFrom(db, web.ip).sctp({ sourcePort: 53, destinationPort: 40000 }),
        verdict: 'DROP_POLICY',
      }),
      toDb('both ends can use the same port', {
        given: (rig) =>
          rig.policy(selecting(db.identity, 'ingress', [{ peer: PEER_NETWORK, protocol: 17, port: 40000 }])),
        packet: request.udp({ destinationPort: 40000 }),
        check: (rig) => assert.equal(only(rig)[1].sourceEndpoint, web.id),
      }),
    ],
    family,
  );
}
