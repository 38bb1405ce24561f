import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testRun } from '../../base/kernel/index.ts';
import { answerQuery } from '../../features/names/index.ts';
import { lookUpName } from '../../network/datapath/index.ts';
import { type Cast, CASTS } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import { isLong } from '../support/long.ts';
import { Packet } from '../support/packet.ts';
import { Random, SEED } from '../support/random.ts';
import { delivered, packetFrom } from './case.ts';
import { MAX_MESSAGE, options, query, responseTo, TYPE } from './dns-message.ts';
import { sharedRig } from './rig.ts';

const MESSAGES = isLong ? 30_000 : 2000;
const REDIRECT = 7;
const GROUP = 2;
const NAMES = new Map([
  ['web', ['10.210.0.80', 'fd00:210::80']],
  ['web.weir', ['10.210.0.80', 'fd00:210::80']],
  ['a.b.weir', ['10.210.0.81']],
  [`${'x'.repeat(63)}.weir`, ['fd00:210::82']],
]);
const ASKED = [
  ...NAMES.keys(),
  ...NAMES.keys(),
  'absent.weir',
  'weir',
  'example.org',
  'a.very.long.name'.repeat(5),
];
/** Bytes with a meaning in a message. */
const BYTES = [0, 1, 3, 4, 28, 41, 63, 64, 0x80, 0xc0, 0xff, 'w'.charCodeAt(0), 'W'.charCodeAt(0)];

const random = new Random(20_250_100 + SEED);
const rig = sharedRig();

function someQuery(): Buffer {
  const type = random.pick([TYPE.A, TYPE.AAAA, TYPE.MX]);
  const hasOptions = random.once(3);
  return query(random.pick(ASKED), {
    type,
    counts: [1, 0, 0, hasOptions ? 1 : 0],
    rest: hasOptions ? options(random.pick([0, 0, 12, 90])) : Buffer.alloc(0),
  });
}

/** Returns a query with up to four random changes. */
function someMessage(): Buffer {
  if (random.once(50)) return random.bytes(random.below(300));
  let message = someQuery();
  for (let changes = random.below(5); changes > 0; changes--) {
    const at = random.below(message.length + 1);
    const value = random.once(2) ? random.pick(BYTES) : random.below(256);
    const kind = random.below(8);
    if (kind === 0) message = message.subarray(0, at);
    else if (kind === 1) message = Buffer.concat([message, random.bytes(random.below(20))]);
    else if (kind === 2)
      message = Buffer.concat([message.subarray(0, at), Buffer.from([value]), message.subarray(at)]);
    else if (at < message.length) message.writeUInt8(value, at);
  }
  return message;
}

/** Returns a frame with a message, and the frame that the datapath must make of it. */
function shotOf(
  { web, db, family }: Cast,
  message: Buffer,
): { frame: Buffer; expected: Buffer; isAnswered: boolean } {
  const ports = { sourcePort: 40000, destinationPort: 53 };
  const packet = packetFrom(web, db.ip).udp(ports).payload(message);
  const frame = packet.bytes();
  const answer = responseTo(message, NAMES);
  const expected = delivered(packet, db).bytes();
  if (random.once(10)) {
    // a datagram that does not fill its packet is not answered
    const at = family === 'IPv4' ? 38 : 58;
    const length = random.pick([0, 7, 8, 20, message.length + 7, message.length + 9, 0xffff]);
    for (const bytes of [frame, expected]) bytes.writeUInt16BE(length, at);
    return { frame, expected, isAnswered: false };
  }
  if (answer === undefined) return { frame, expected, isAnswered: false };
  const back = new Packet()
    .ethernet({ source: web.gatewayMac, destination: web.mac })
    .ip({ source: db.ip, destination: web.ip })
    .udp({ sourcePort: 53, destinationPort: 40000 })
    .payload(answer);
  return { frame, expected: back.bytes(), isAnswered: true };
}

test(`the datapath and the proxy answer exactly the valid queries among ${MESSAGES} mutated messages`, () => {
  for (const [name, [ip4 = '', ip6 = '::']] of NAMES) {
    const wire = name.split('.').map((label) => String.fromCharCode(label.length) + label);
    const isSix = ip4.includes(':');
    rig.maps.name.set(
      { group: GROUP, name: wire.join('') },
      isSix ? { ip4: '0.0.0.0', ip6: ip4 } : { ip4, ip6 },
    );
  }
  const count = { answered: 0, forwarded: 0 };
  for (let i = 0; i < MESSAGES; i++) {
    const cast = CASTS[i % 2 === 0 ? 0 : 1];
    const message = someMessage();
    const { frame, expected, isAnswered } = shotOf(cast, message);
    const context = { ifindex: rig.ifindex(cast.web.name) };
    const { retval, data } = testRun(rig.programFd('from_container'), { data: frame, context });
    const what = `message ${i} of seed ${SEED}: ${message.toString('hex')}`;
    assert.equal(retval, REDIRECT, what);
    if (!data.equals(expected)) assert.deepEqual(readFrame(data), readFrame(expected), what);
    assert.ok(data.equals(expected), what);
    if (message.length <= MAX_MESSAGE) {
      const overTcp = answerQuery(message, (name) => lookUpName(rig.maps.name, name, { groups: [GROUP] }));
      assert.deepEqual(overTcp, responseTo(message, NAMES), `over TCP, ${what}`);
    }
    count[isAnswered ? 'answered' : 'forwarded'] += 1;
  }
  // a run with only one kind would prove little
  assert.ok(Math.min(count.answered, count.forwarded) > MESSAGES / 10, JSON.stringify(count));
});
