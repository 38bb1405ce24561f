/** Rules that require authentication. verdict-equality.test.ts covers how rules overlap. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigFlag, DropReason, EndpointFlag, EventType } from '../../bpf/index.ts';
import { isAuthenticated, isEncryptedPath } from '../../network/datapath/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, describeEvent, entering, leaving, packetFrom, packetTo, type Where } from './case.ts';
import { OTHER_HOST, placeAway, setPath } from './other-host.ts';
import { PEER_ANY, selecting } from './policy-entries.ts';
import { sharedRig } from './rig.ts';

const [REQUIRED, ALWAYS_FAIL] = [2, 3];
const REASON = DropReason.DROP_AUTHENTICATION_REQUIRED;
const [DENIED, PASSED] = [`drop ${REASON}`, 'passed'];

const rig = sharedRig();

const send = (where: Where, packet: Packet) => rig.send(where.program, where.device, packet.bytes(), where);

/** Returns what policy does with a packet. Whether it can be sent afterwards does not count. */
function outcome(where: Where, packet: Packet): string {
  const drop = send(where, packet).events.find(({ type }) => type === EventType.EVENT_DROP);
  return drop !== undefined && drop.reason <= REASON ? `drop ${drop.reason}` : PASSED;
}

for (const { family, web, db, client, host, world, uplink } of CASTS) {
  const away = family === 'IPv4' ? '10.210.9.5' : 'fd00:210:9::5';
  const requireFor = (direction: 'ingress' | 'egress', authentication = REQUIRED): void =>
    rig.policy(selecting(web.identity, direction, [{ peer: PEER_ANY, authentication }]), rig.generation + 1);
  const start = (path: 'clear' | 'encrypted'): void => {
    rig.reset();
    placeAway(rig, away, { ...web, identity: 1010 });
    setPath(rig, path);
  };
  const syn = packetFrom(web, away).tcp();
  const data = syn.tcp({ flags: 'A' }).payload('data');
  const inward = packetTo(web, away).ethernet({ source: OTHER_HOST.mac, destination: uplink.mac });
  const answer = inward.tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  /** Opens a connection in the clear, so that its next packets take the fast path. */
  const connect = (): void => {
    start('clear');
    const outcomes = [outcome(leaving(web), syn), outcome(arriving, answer), outcome(leaving(web), data)];
    assert.deepEqual(outcomes, [PASSED, PASSED, PASSED]);
  };

  test(`${family}: containers of this host and the host are authenticated, and the world is not`, () => {
    start('clear');
    requireFor('egress');
    const outcomes = [db.ip, host.ip, world.ip].map((to) => outcome(leaving(web), packetFrom(web, to).tcp()));
    assert.deepEqual(outcomes, [PASSED, PASSED, DENIED]);
    requireFor('ingress');
    assert.equal(outcome(leaving(client), packetFrom(client, web.ip).udp()), PASSED);
    assert.equal(outcome(entering(web), packetTo(web, host.ip).udp()), PASSED);
  });

  test(`${family}: test-always-fail denies a container of this host and one on an encrypted path`, () => {
    start('encrypted');
    requireFor('egress', ALWAYS_FAIL);
    for (const to of [db.ip, away]) assert.equal(outcome(leaving(web), packetFrom(web, to).tcp()), DENIED);
  });

  test(`${family}: a container of another host is denied in the clear in both directions, with the rule`, () => {
    start('clear');
    requireFor('egress');
    const events = send(leaving(web), syn).events.map(describeEvent);
    assert.deepEqual(events, ['verdict egress deny 189 rule 1 all', 'drop 189 egress']);
    requireFor('ingress');
    assert.equal(outcome(arriving, inward.tcp()), DENIED);
  });

  test(`${family}: only events on an encrypted path are marked`, () => {
    const marks = (['clear', 'encrypted'] as const).flatMap((path) => {
      start(path);
      return [away, db.ip, world.ip].map(
        (to) => send(leaving(web), packetFrom(web, to).tcp()).events[0]?.encrypted,
      );
    });
    assert.deepEqual(marks, [0, 0, 0, 1, 0, 0]);
  });

  test(`${family}: the agent reads from the maps which addresses are authenticated`, () => {
    const known = (): boolean[] =>
      [db.ip, host.ip, world.ip, away].map((each) => isAuthenticated(rig.maps, each));
    start('clear');
    assert.deepEqual(known(), [true, true, false, false]);
    setPath(rig, 'encrypted');
    assert.deepEqual(known(), [true, true, false, true]);
    assert.deepEqual(
      [world.ip, away].map((each) => isEncryptedPath(rig.maps, each)),
      [false, true],
    );
  });

  test(`${family}: a new requirement stops an open connection in the clear`, () => {
    connect();
    requireFor('egress');
    assert.deepEqual(
      [outcome(leaving(web), data), outcome(arriving, answer.tcp({ flags: 'A' }))],
      [DENIED, DENIED],
    );
  });

  test(`${family}: an open connection stops in both directions while encryption is off`, () => {
    connect();
    setPath(rig, 'encrypted');
    requireFor('egress');
    // the second packet updates the entry
    for (const _ of [1, 2]) {
      setPath(rig, 'encrypted');
      assert.equal(outcome(leaving(web), data), PASSED);
    }
    setPath(rig, 'clear');
    assert.deepEqual(
      [outcome(arriving, answer.tcp({ flags: 'A' })), outcome(leaving(web), data)],
      [DENIED, DENIED],
    );
    setPath(rig, 'encrypted');
    assert.equal(outcome(leaving(web), data), PASSED);
  });

  test(`${family}: the server's requirement stops its replies when encryption is turned off`, () => {
    start('clear');
    const reply = packetFrom(web, away).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
    assert.equal(outcome(arriving, inward.tcp()), PASSED);
    setPath(rig, 'encrypted');
    requireFor('ingress');
    assert.equal(outcome(leaving(web), reply), PASSED);
    setPath(rig, 'clear');
    assert.equal(outcome(leaving(web), reply), DENIED);
  });

  test(`${family}: audit mode reports missing authentication and forwards until it is turned off`, () => {
    start('clear');
    requireFor('egress');
    rig.place(web, { flags: EndpointFlag.ENDPOINT_AUDIT });
    const events = send(leaving(web), syn).events.map(describeEvent);
    assert.deepEqual(events, ['verdict egress audit 189 rule 1 all', 'trace TO_NETWORK egress']);
    rig.place(web);
    assert.equal(outcome(leaving(web), syn), DENIED);
  });

  test(`${family}: a denial is answered if denials get ICMP errors`, () => {
    start('clear');
    requireFor('egress');
    const silent = send(leaving(web), syn).action;
    rig.setFlags(ConfigFlag.CONFIG_DENY_ICMP);
    assert.deepEqual([silent, send(leaving(web), syn).action], [2, 7]);
  });

  test(`${family}: the proxy for requests gets no packet of a connection that is not authenticated`, () => {
    start('encrypted');
    requireFor('egress');
    const key = { prefixLength: 128, generation: rig.generation, subject: web.identity, peer: PEER_ANY };
    rig.maps.request.set({ ...key, direction: 2, protocol: 6, port: 80 }, { far: 7, near: 7, group: 0 });
    rig.maps.slot.set({ egress: 7, ingress: 0, egressAudited: 0, ingressAudited: 0 }, 1);
    rig.configure({ proxy: rig.ifindex('uplink') });
    assert.equal(send(leaving(web), syn).bytes.toString('hex', 0, 6), '02776c37ffff');
    setPath(rig, 'clear');
    assert.deepEqual(
      [outcome(leaving(web), data), outcome(leaving(web), syn.tcp({ sourcePort: 1 }))],
      [DENIED, DENIED],
    );
  });
}
