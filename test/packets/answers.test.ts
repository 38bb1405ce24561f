/** The copies of DNS answers, as the agent reads them. */
import assert from 'node:assert/strict';
import { after, beforeEach, test } from 'node:test';
import { answerSize, decodeAnswer } from '../../bpf/index.ts';
import { RingBuffer, testRun } from '../../base/kernel/index.ts';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, entering, leaving, packetFrom, packetTo, pass, unwanted } from './case.ts';
import { query, response } from './dns-message.ts';
import { sharedRig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';
import { FORWARDING } from './way.ts';

const ASKING = { sourcePort: 40000, destinationPort: 53 };
const ANSWERING = { sourcePort: 53, destinationPort: 40000 };
const ASKED = query('api.test');
const ANSWER = response(ASKED, '203.0.113.10');

const rig = sharedRig();
const ring = new RingBuffer(rig.maps.answers);
after(() => ring.close());
beforeEach(() => {
  rig.reset();
  copies();
});

function copies(): [string, Buffer][] {
  const found: [string, Buffer][] = [];
  ring.consume((record) => {
    const { client, clientPort, server, serverPort } = decodeAnswer(record);
    found.push([`${client} ${clientPort} ${server} ${serverPort}`, Buffer.from(record.subarray(answerSize))]);
  });
  return found;
}

for (const cast of CASTS) {
  const { family, web, db, world, host, uplink } = cast;
  const ends = (server: string): string => `${web.ip} 40000 ${server} 53`;
  const ask = (server: string): void =>
    pass(rig, leaving(web), packetFrom(web, server).udp(ASKING).payload(ASKED));
  const fromDb = (message: Buffer): Packet => packetFrom(db, web.ip).udp(ANSWERING).payload(message);

  test(`${family}: copies the answer of a backend only if its service has port 53`, () => {
    for (const port of [54, 53]) {
      rig.forgetFlows();
      balance(rig, cast, [{ address: db.ip, port: 1053 }], { port, protocol: 17 });
      pass(rig, leaving(web), packetFrom(web, serviceAddress(cast)).udp({ destinationPort: port }));
      pass(rig, leaving(db), fromDb(ANSWER).udp({ sourcePort: 1053 }));
      assert.deepEqual(
        copies().map(([, message]) => message),
        port === 53 ? [ANSWER] : [],
      );
    }
  });

  test(`${family}: copies neither a later fragment of an answer nor an answer over TCP`, () => {
    ask(db.ip);
    const long = fromDb(Buffer.alloc(120));
    for (const offset of [0, 64]) pass(rig, leaving(db), long.fragment(offset, 64));
    pass(rig, leaving(web), packetFrom(web, db.ip).tcp(ASKING));
    pass(rig, leaving(db), long.tcp({ ...ANSWERING, flags: 'SA' }));
    assert.deepEqual(copies(), [[ends(db.ip), Buffer.alloc(56)]]);
  });

  test(`${family}: copies the answer of a server outside, with the container's own address and port (direct way)`, () => {
    rig.setWay('direct');
    onePort(rig);
    ask(world.ip);
    const reply = new Packet()
      .ethernet({ source: '02:88:00:00:00:02', destination: uplink.mac })
      .ip({ source: world.ip, destination: uplink.ip })
      .udp({ sourcePort: 53, destinationPort: OUTSIDE_PORT });
    pass(rig, arriving, reply.payload(ANSWER));
    assert.deepEqual(copies(), [[ends(world.ip), ANSWER]]);
  });

  test(`${family}: copies the answer of a server outside that the host forwards`, FORWARDING, () => {
    ask(world.ip);
    pass(rig, unwanted(web), packetTo(web, world.ip).udp(ANSWERING).payload(ANSWER));
    assert.deepEqual(copies(), [[ends(world.ip), ANSWER]]);
  });

  test(`${family}: copies the answer of a server on the host`, () => {
    ask(host.ip);
    pass(rig, entering(web), packetTo(web, host.ip).udp(ANSWERING).payload(ANSWER));
    assert.deepEqual(copies(), [[ends(host.ip), ANSWER]]);
  });

  test(`${family}: copies every answer of a container to one socket`, () => {
    for (let i = 0; i < 3; i++) {
      ask(db.ip);
      pass(rig, leaving(db), fromDb(ANSWER));
      assert.deepEqual(copies(), [[ends(db.ip), ANSWER]]);
    }
  });

  test(`${family}: copies an answer of the datapath`, () => {
    const asked = query('none.weir');
    const { bytes } = rig.send(
      'from_container',
      web.name,
      packetFrom(web, world.ip).udp(ASKING).payload(asked).bytes(),
    );
    assert.deepEqual(copies(), [[ends(world.ip), bytes.subarray(-asked.length)]]);
  });

  test(`${family}: copies the start of a query that policy drops, but no answer that poses as one`, () => {
    rig.policy([]);
    const long = Buffer.concat([ASKED, Buffer.alloc(400)]);
    for (const message of [ASKED, long, ANSWER, ASKED.subarray(0, 11)])
      rig.send('from_container', web.name, packetFrom(web, world.ip).udp(ASKING).payload(message).bytes());
    assert.deepEqual(copies(), [
      [ends(world.ip), ASKED],
      [ends(world.ip), long.subarray(0, 271)],
    ]);
  });

  test(`${family}: cuts a long answer, and skips one without a complete header`, () => {
    const long = Buffer.concat([ANSWER, Buffer.alloc(1300, 7)]);
    ask(db.ip);
    for (const message of [long, ANSWER.subarray(0, 11)]) pass(rig, leaving(db), fromDb(message));
    assert.deepEqual(copies(), [[ends(db.ip), long.subarray(0, 1232)]]);
  });

  test(`${family}: does not copy a datagram from port 53 that is no reply, or a reply from another port`, () => {
    pass(rig, leaving(web), packetFrom(web, db.ip).udp(ANSWERING).payload(ANSWER));
    pass(rig, leaving(web), packetFrom(web, db.ip).udp({ sourcePort: 40001, destinationPort: 54 }));
    pass(rig, leaving(db), fromDb(ANSWER).udp({ sourcePort: 54, destinationPort: 40001 }).payload(ANSWER));
    assert.deepEqual(copies(), []);
  });
}

test('counts the copies for which the ring has no room', () => {
  const { web, world } = CASTS[0];
  const lost = (): bigint => rig.metric(255, 0).packets;
  const [repeat, before] = [2000, lost()];
  rig.policy([]);
  const data = packetFrom(web, world.ip).udp(ASKING).payload(Buffer.alloc(271)).bytes();
  testRun(rig.programFd('from_container'), { data, context: { ifindex: rig.ifindex(web.name) }, repeat });
  assert.ok(lost() > before);
  assert.equal(copies().length + Number(lost() - before), repeat);
});
