/** Connections that were open before the rules began to apply on Docker's bridges. */
import assert from 'node:assert/strict';
import { TCP, UDP } from '../../base/core/index.ts';
import { Conntrack } from '../../network/datapath/index.ts';
import { CASTS } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import { packetFrom, packetTo } from './case.ts';
import { PEER_WORLD } from './policy-entries.ts';
import { assertVerdict, between, type Outcome, PortRig } from './port-rig.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const REQUEST = { sourcePort: 40000, destinationPort: 80 };
const REPLY = { sourcePort: 80, destinationPort: 40000 };
const OUTSIDE = { from: 'uplink' };
const DROPPED = 2;
/** The only TCP segment that a container may get for a denied connection. */
const RESET = {
  ...REPLY,
  sequence: 7000,
  acknowledgement: 0,
  flags: 'R',
  checksumIsRight: true,
  payload: '',
};

/** Returns the frame that the container gets in place of a denied one; undefined if it gets none. */
function answerOf(outcome: Outcome): ReturnType<typeof readFrame> | undefined {
  assertVerdict(outcome, 'DROP_POLICY');
  return outcome.retval === DROPPED ? undefined : readFrame(outcome.data);
}

for (const { family, web, db, world } of CASTS) {
  const test = (title: string, run: () => void): void => ports.test(`${title} (${family})`, run);
  const request = packetFrom(web, world.ip).tcp({ ...REQUEST, flags: 'A', acknowledgement: 7000 });
  const reply = packetTo(web, world.ip).tcp({ ...REPLY, flags: 'A', sequence: 7000 });
  /** Adds a connection of web as the agent does, and denies all that web sends. */
  const open = (protocol: number, server = world.ip): void => {
    const [source, destination] = [
      { address: web.ip, port: REQUEST.sourcePort },
      { address: server, port: REQUEST.destinationPort },
    ];
    new Conntrack(rig.maps).addBridged({ protocol, source, destination }, {});
    ports.restrict(web, 'egress');
  };

  test('a denied older connection to the outside is reset whenever its client sends', () => {
    open(TCP);
    for (const segment of [request.payload('data'), request])
      assert.deepEqual(answerOf(ports.send(web, segment))?.['tcp'], RESET);
  });

  test('the client of a denied older connection gets a reset in place of a segment of its server', () => {
    open(TCP);
    for (const segment of [reply.payload('data'), reply.tcp({ flags: 'R' })]) {
      const answer = answerOf(ports.receive(web, segment, OUTSIDE));
      assert.deepEqual(answer?.['tcp'], RESET);
      const ip = answer[family.toLowerCase()];
      assert.deepEqual([ip?.['source'], ip?.['destination']], [world.ip, web.ip]);
    }
  });

  test('the client of a denied older UDP flow gets an ICMP error, and nothing of its server', () => {
    open(UDP);
    const answer = answerOf(ports.send(web, packetFrom(web, world.ip).udp(REQUEST)));
    assert.ok(answer?.[family === 'IPv4' ? 'icmp' : 'icmp6']);
    assert.equal(answerOf(ports.receive(web, packetTo(web, world.ip).udp(REPLY), OUTSIDE)), undefined);
  });

  test('an older connection that the rules have once allowed gets no reset from a later deny', () => {
    open(TCP);
    ports.restrict(web, 'egress', { peer: PEER_WORLD });
    assertVerdict(ports.send(web, request), 'passes');
    ports.restrict(web, 'egress');
    assert.equal(answerOf(ports.send(web, request)), undefined);
    assert.equal(answerOf(ports.receive(web, reply, OUTSIDE)), undefined);
  });

  test('a denied older connection to a container gets no reset', () => {
    open(TCP, db.ip);
    assert.equal(answerOf(ports.send(web, between(web, db).tcp({ ...REQUEST, flags: 'A' }))), undefined);
  });
}
