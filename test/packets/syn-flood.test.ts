/** Clients from outside that never answer connect to a published port: a SYN flood. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TraceLevel } from '../../bpf/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { CASTS, partner, web } from '../support/cast.ts';
import { variants } from '../support/long.ts';
import { leaving, pass, runOn } from './case.ts';
import type { Where } from './case.ts';
import { alter, lives, only } from './connection.ts';
import { selecting } from './policy-entries.ts';
import { entranceOf, publicationOf } from './published.ts';
import { sharedRig } from './rig.ts';
import { needsOn, titleOn, WAYS } from './way.ts';

/** Of the table of connections in the shared rig. */
const SIZE = 8192;
const PORTS = 30_000;
const SOURCE_PORT = 34;
const DESTINATION_PORT = 36;
const SOURCE_ADDRESS = 26;
const DESTINATION_ADDRESS = 30;

const rig = sharedRig();

const verdictOn = (where: Where, frame: Buffer): number => runOn(rig, where, frame).retval;
const { published, reply } = publicationOf(CASTS[0]);

for (const way of WAYS) {
  const { outside, call, forwards } = entranceOf(CASTS[0], way);
  const it = (title: string, run: () => void): void => void test(titleOn(way, title), needsOn(way), run);

  /** On the direct way, the largest floods run only with `--long`. */
  const flooding: typeof it = variants(WAYS).includes(way) ? it : () => {};

  /** Clients from outside that never answer connect to a published port of web. */
  function floodPublished(count = 1.5 * SIZE, first = 0): void {
    const syn = call.ip({ source: partner.ip }).bytes();
    const synAck = reply.ip({ destination: partner.ip }).bytes();
    for (let number = first; number < first + count; number++) {
      const [port, lastByte] = [1 + (number % PORTS), 1 + Math.floor(number / PORTS)];
      syn.writeUInt16BE(port, SOURCE_PORT);
      syn.writeUInt8(lastByte, SOURCE_ADDRESS + 3);
      synAck.writeUInt16BE(port, DESTINATION_PORT);
      synAck.writeUInt8(lastByte, DESTINATION_ADDRESS + 3);
      assert.equal(verdictOn(outside, syn), forwards, 'a SYN is forwarded');
      verdictOn(leaving(web), synAck);
    }
  }

  flooding('clients connect to a published port during a SYN flood', () => {
    rig.reset(way);
    rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
    rig.policy(selecting(web.identity, 'egress', []));
    published()(rig);
    floodPublished();
    const clients = Array.from({ length: 100 }, (_, at) => 5000 + at);
    for (const port of clients) {
      pass(rig, outside, call.tcp({ sourcePort: port }));
      pass(rig, leaving(web), reply.tcp({ destinationPort: port }));
    }
    floodPublished(SIZE / 16 - 2 * clients.length, 2 * SIZE);
    for (const port of clients) pass(rig, outside, call.tcp({ sourcePort: port, flags: 'A' }));
    floodPublished();
    for (const port of clients) pass(rig, leaving(web), reply.tcp({ destinationPort: port, flags: 'PA' }));
    assert.ok([...rig.maps.ct.map.keys()].length < SIZE / 4);
  });

  flooding(
    'a SYN flood on a published port does not evict a connection whose server has not replied yet',
    () => {
      rig.reset(way);
      rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
      published([outside, call], [leaving(web), reply], [outside, call.tcp({ flags: 'A' })])(rig);
      pass(rig, outside, call.tcp({ flags: 'PA' }).payload('GET /report'));
      const [[key] = assert.fail('there is no connection')] = [...rig.maps.ct.entries()];

      floodPublished();
      assert.notEqual(rig.maps.ct.get(key), undefined);
    },
  );

  flooding('an idle connection to a published port continues after many short ones', () => {
    rig.reset(way);
    rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
    published()(rig);
    const [syn, ack, fin] = ['S', 'A', 'FA'].map((flags) => call.tcp({ flags }).bytes());
    const [synAck, finAck] = ['SA', 'FA'].map((flags) => reply.tcp({ flags }).bytes());
    const send = (frame: Buffer | undefined, port: number): number => {
      const isReply = frame === synAck || frame === finAck;
      frame!.writeUInt16BE(port, isReply ? DESTINATION_PORT : SOURCE_PORT);
      return isReply ? verdictOn(leaving(web), frame!) : verdictOn(outside, frame!);
    };
    const idle = Array.from({ length: 20 }, (_, at) => 1 + at);
    for (let port = 1; port < 10_000; port++)
      for (const frame of [syn, synAck, ack, ...(port > idle.length ? [finAck, fin] : [])]) send(frame, port);
    assert.deepEqual(
      idle.filter((port) => send(ack, port) !== forwards),
      [],
    );
  });

  it('a client that has not seen the SYN-ACK cannot complete the handshake', () => {
    for (const segments of [['P'], ['A'], ['R', 'S', 'A'], ['FA', 'S', 'A']]) {
      rig.reset(way);
      published([outside, call], [leaving(web), reply.tcp({ sequence: 5000 })])(rig);
      for (const flags of segments) pass(rig, outside, call.tcp({ flags, sequence: 2 }));
      alter(rig, { stamp: 0 });
      for (const flags of ['A', 'SA']) pass(rig, leaving(web), reply.tcp({ flags, sequence: 5000 }));
      assert.equal(only(rig)[1].answered, 0, segments.join());
      lives(rig, 56);
      pass(rig, outside, call.tcp({ flags: 'A', acknowledgement: 5001 }));
      lives(rig, 402_331);
    }
  });

  it('no number completes a handshake without a SYN-ACK', () => {
    rig.reset(way);
    published([outside, call], [leaving(web), reply.tcp({ flags: 'A' })])(rig);
    pass(rig, outside, call.tcp({ flags: 'A', acknowledgement: 0 }));
    lives(rig, 56);
  });

  it('the handshake of another host with a published port is recorded as that of the world', () => {
    rig.reset(way);
    rig.prefix(CASTS[0].world.ip, RESERVED['remote-node']);
    published([outside, call], [leaving(web), reply.tcp({ sequence: 5000 })])(rig);
    assert.equal(only(rig)[1].handshake, 5001);
  });

  it('a change of policy does not complete a handshake', () => {
    rig.reset(way);
    published([outside, call], [leaving(web), reply.tcp({ sequence: 5000 })])(rig);
    alter(rig, { generation: 0 });
    pass(rig, outside, call.tcp({ flags: 'P' }));
    lives(rig, 56);
    alter(rig, { generation: 0 });
    pass(rig, outside, call.tcp({ flags: 'A', acknowledgement: 5001 }));
    lives(rig, 402_331);
  });
}
