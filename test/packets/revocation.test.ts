/** Connections whose policy, identity or endpoint has changed since they were opened. */
import assert from 'node:assert/strict';
import { CtFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { leaving, pass, runCases } from './case.ts';
import { ALLOWED_BY_PORT, DENIED, alter, expire, flagsAre, lives, only, connectionOf } from './connection.ts';
import { isolation } from './policy-entries.ts';
import { tick } from './rig.ts';

for (const cast of CASTS) {
  const { family, client, db, web } = cast;
  const { syn, ack, reply, data, request, response, oneWay, denied, connected, toDb, toWeb } =
    connectionOf(cast);

  const SHOT = 2;

  runCases(
    [
      toWeb('policy decides again on an expired connection, in the direction in which it was opened', {
        given: (rig) => {
          connected(rig);
          expire(rig);
        },
        packet: data,
        check: (rig) => {
          assert.equal(only(rig)[1].sourceEndpoint, web.id);
          lives(rig, 402331);
        },
      }),
      toWeb('a connection that was reset and then denied is not opened again by either end', {
        given: (rig) => {
          connected(rig);
          pass(rig, leaving(web), ack.tcp({ flags: 'R' }));
          rig.policy(denied, 8);
          expire(rig);
        },
        packet: data,
        verdict: 'DROP_POLICY',
        events: DENIED,
        check: (rig) => {
          lives(rig, 1024);
          expire(rig);
          assert.equal(
            rig.send('from_container', web.name, ack.bytes()).action,
            SHOT,
            'packets of the client are dropped too',
          );
          lives(rig, 1024);
        },
      }),
      toWeb('a denied connection is not opened by a repeated SYN-ACK of the server', {
        given: (rig) => {
          pass(rig, leaving(web), syn);
          rig.policy(denied, 8);
          expire(rig);
        },
        packet: reply,
        verdict: 'DROP_POLICY',
      }),
      toDb('datagrams of the initiator of a denied flow keep it denied', {
        given: (rig) => {
          pass(rig, leaving(web), request);
          pass(rig, leaving(db), response);
          rig.policy(denied, 8);
          alter(rig, { expires: tick() + 15, stamp: 0 });
        },
        packet: request,
        verdict: 'DROP_POLICY',
        check: (rig) => lives(rig, 30),
      }),
      toWeb(
        'datagrams of the responder do not keep a denied flow denied, because they may be a flow of its own',
        {
          given: (rig) => {
            pass(rig, leaving(web), request);
            pass(rig, leaving(db), response);
            rig.policy(denied, 8);
            alter(rig, { expires: tick() + 15, stamp: 0 });
          },
          packet: response,
          verdict: 'DROP_POLICY',
          check: (rig) => lives(rig, 15),
        },
      ),
      toDb('an open connection stays answered when policy decides again', {
        given: (rig) => {
          connected(rig);
          pass(rig, leaving(web), ack);
          rig.policy(isolation(), 8);
        },
        packet: ack,
        check: (rig) => assert.equal(only(rig)[1].answered, 1),
      }),
      toDb('a change of policy is applied to an allowed connection once', {
        given: (rig) => {
          connected(rig);
          rig.policy(isolation(), 8);
        },
        packet: ack,
        events: [
          'verdict egress allow rule 0 L3-Only',
          'verdict ingress allow rule 0 L3-Only',
          'trace TO_ENDPOINT egress',
        ],
        check: (rig) => {
          assert.equal(only(rig)[1].generation, 8);
          flagsAre(rig, CtFlag.CT_REPLIED);
          assert.deepEqual(rig.send('from_container', web.name, ack.bytes()).events, []);
        },
      }),
      toWeb('a change of policy is applied in the direction of the client when the server sends first', {
        given: (rig) => {
          connected(rig);
          rig.policy(oneWay, 8);
        },
        packet: data,
        events: ALLOWED_BY_PORT,
        check: (rig) => assert.equal(only(rig)[1].sourceEndpoint, web.id),
      }),
      toDb('a change of policy that denies a connection drops packets of the client', {
        given: (rig) => {
          connected(rig);
          rig.policy(denied, 8);
        },
        packet: ack,
        verdict: 'DROP_POLICY',
        events: DENIED,
      }),
      toWeb('a change of policy that denies a connection drops packets of the server', {
        given: (rig) => {
          connected(rig);
          rig.policy(denied, 8);
        },
        packet: data,
        verdict: 'DROP_POLICY',
        check: (rig) => assert.equal(only(rig)[1].generation, 7, 'the entry keeps the old generation'),
      }),
      toDb('a denied connection continues when policy allows it again', {
        given: (rig) => {
          connected(rig);
          rig.policy(denied, 8);
          rig.send('from_container', web.name, ack.bytes());
          rig.policy(oneWay, 9);
        },
        packet: ack,
      }),
      toWeb('policy decides again when the identity of the client has changed', {
        given: (rig) => {
          connected(rig);
          rig.place(web, { identity: client.identity });
        },
        packet: data,
        verdict: 'DROP_POLICY',
        events: DENIED,
      }),
      toDb('a new endpoint with the address of the server does not get its connections', {
        given: (rig) => {
          connected(rig);
          rig.policy(denied);
          rig.place(db, { id: 99 });
        },
        packet: ack,
        verdict: 'DROP_POLICY',
      }),
    ],
    family,
  );
}
