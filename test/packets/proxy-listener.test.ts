/**
 * The programs in the namespaces of the proxy and of the connector. In a test run the kernel assigns no socket, so the mark
 * shows that a packet is for a listener.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server, Socket } from 'node:net';
import { after, before, beforeEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { addressBytes } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { attachClsact, detachClsact } from '../../base/kernel/index.ts';
import { DropReason } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { packetFrom } from './case.ts';
import { sentByProxy, withSlot } from './proxy-frame.ts';
import { sharedRig, tick } from './rig.ts';
import type { Sent } from './rig.ts';

const [OK, REDIRECT] = [0, 7];
const FIRST_PORT = 10_000;
/** A slot with a listener, one without, and one that has only its second listener. */
const [SLOT, EMPTY, ONLY_SECOND] = [5, 6, 7];
const SECOND = 1024;
const BUSY_RATE = 32;
const LOOPBACK = 1;

const rig = sharedRig();
let listeners: Server[] = [];

async function listen(port: number, address: string): Promise<Server> {
  const server = createServer().listen(port, address);
  await once(server, 'listening');
  return server;
}

before(async () => {
  const ports = [SLOT, SECOND + ONLY_SECOND].map((slot) => FIRST_PORT + slot);
  listeners = await Promise.all(ports.flatMap((port) => [listen(port, '127.0.0.1'), listen(port, '::1')]));
});
after(() => listeners.forEach((listener) => listener.close()));
beforeEach(() => rig.reset());

const returned = (packet: Packet): Buffer => sentByProxy(packet).bytes();
const send = (packet: Packet | Buffer): Sent =>
  rig.send('to_l7', 'bridge', Buffer.isBuffer(packet) ? packet : packet.bytes());

/** Returns where a packet goes. `stack` is that of the namespace, which finds the socket itself. */
function wayOf(packet: Packet | Buffer): string {
  const { action, mark, events } = send(packet);
  if (events[0]?.reason === DropReason.DROP_NO_REQUEST_PROXY) return 'no listener';
  if (action === REDIRECT) return 'returned';
  if (mark !== 0) return `listener ${mark}`;
  return action === OK ? 'stack' : 'discarded';
}

/** Repeats a task until the tick does not change during it. */
function withinTick<T>(task: (now: number) => T): T {
  for (;;) {
    const now = tick();
    const result = task(now);
    if (tick() === now) return result;
    rig.reset();
  }
}

/** Returns both sockets of a new connection. */
async function socketPair(context: TestContext, address: string): Promise<[Socket, Socket]> {
  const server = await listen(0, address);
  const client = connect((server.address() as AddressInfo).port, address);
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')]);
  server.close();
  context.after(() => [client, accepted as Socket].forEach((socket) => socket.destroy()));
  return [client, accepted as Socket];
}

for (const { family, web, db, beyond, icmp } of CASTS) {
  const is4 = family === 'IPv4';
  const syn = withSlot(packetFrom(web, db.ip).tcp({ sequence: 99 }), SLOT);
  const [next, ack] = [syn.tcp({ sourcePort: 40001 }), syn.tcp({ flags: 'A' })];
  const accept = withSlot(
    packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA', acknowledgement: 100 }),
    0,
  );
  const refusal = accept.tcp({ flags: 'RA' });
  const error = accept.ip({ source: beyond }).icmp({ type: icmp.unreachable }).quoting(syn);
  const listener = `listener ${SLOT}`;

  test(`${family}: a SYN goes to the server first, and to the listener with a full checksum when the server accepts it`, () => {
    const offloaded = syn.tcp({ headerLength: 24, checksum: 0x1234 }).payload(Buffer.from([2, 4, 5, 180]));
    const probe = send(offloaded);
    assert.deepEqual([probe.action, probe.bytes], [REDIRECT, returned(offloaded)]);
    const { bytes, mark } = send(accept);
    assert.deepEqual(
      [mark, bytes],
      [
        SLOT,
        syn
          .tcp({ headerLength: 24 })
          .payload(Buffer.from([2, 4, 5, 180]))
          .bytes(),
      ],
    );
    assert.equal(wayOf(accept), 'stack', 'a further SYN-ACK is for the proxy’s own connection');
  });

  for (const [what, packet] of Object.entries({ reset: refusal, 'ICMP error': error }))
    test(`${family}: the client gets the ${what} that answers its probe, and the proxy gets further ones`, () => {
      send(syn);
      const { action, bytes } = send(packet);
      assert.deepEqual([action, bytes], [REDIRECT, returned(packet)]);
      assert.deepEqual([packet, next].map(wayOf), ['stack', 'returned']);
    });

  test(`${family}: only a SYN-ACK or a reset that acknowledges the probe ends it`, () => {
    const others = [
      accept.tcp({ acknowledgement: 7 }),
      refusal.tcp({ acknowledgement: 7 }),
      accept.tcp({ flags: 'A' }),
    ];
    assert.deepEqual([syn, ...others, accept].map(wayOf), ['returned', 'stack', 'stack', 'stack', listener]);
  });

  test(`${family}: a server that has accepted a client needs no probe on that port, until it refuses one`, () => {
    send(accept);
    const otherPort = next.tcp({ destinationPort: 81 });
    assert.deepEqual([next, otherPort, refusal, next].map(wayOf), [
      listener,
      'returned',
      'stack',
      'returned',
    ]);
  });

  test(`${family}: a server needs a probe again some time after its last answer`, () => {
    send(accept);
    const reached = rig.map('weir_reached');
    for (const key of [...reached.keys()]) reached.update(key, Buffer.alloc(4));
    assert.equal(wayOf(next), 'returned');
  });

  test(`${family}: data of a SYN does not reach the server as a probe`, () => {
    assert.equal(wayOf(syn.payload('GET /secret')), listener);
    if (is4)
      assert.equal(wayOf(Buffer.concat([syn.bytes(), Buffer.alloc(6)])), 'returned', 'padding is no data');
    else assert.equal(wayOf(syn.fragment(0, 20)), listener, 'an extension header does not either');
  });

  test(`${family}: a segment without a socket goes to the listener of its slot`, () => {
    assert.deepEqual([ack, ack.tcp({ flags: 'R' })].map(wayOf), [listener, listener]);
  });

  test(`${family}: drops a connection to a slot without a listener, and reports both containers`, () => {
    rig.configure({ proxy: 77 });
    const { action, events } = send(withSlot(syn, EMPTY));
    assert.notEqual(action, OK);
    assert.deepEqual(
      events.map((event) => [event.reason, event.sourceIdentity, event.destinationIdentity, event.ifindex]),
      [[DropReason.DROP_NO_REQUEST_PROXY, web.identity, db.identity, 77]],
    );
  });

  test(`${family}: fragments of a client and malformed packets are discarded, and errors go to the stack`, () => {
    const first = (packet: Packet): Packet => packet.payload(Buffer.alloc(44)).fragment(0, 32);
    assert.deepEqual([first(ack), ack.tcp({ headerLength: 16 })].map(wayOf), ['discarded', 'discarded']);
    assert.deepEqual([first(withSlot(ack, 0)), withSlot(error, SLOT)].map(wayOf), ['stack', 'stack']);
  });

  test(`${family}: only the MAC addresses of the datapath have a slot`, () => {
    for (const source of ['02:76:6c:37:00:05', '02:77:6d:37:00:05', '02:77:6c:36:00:05'])
      assert.equal(wayOf(ack.ethernet({ source })), 'stack', source);
  });

  const second = withSlot(ack, SECOND + ONLY_SECOND);
  const calm = `listener ${ONLY_SECOND}`;

  test(`${family}: a client gets the first listener after ${BUSY_RATE} connections in a tick, and others do not`, () => {
    const ways = withinTick(() =>
      [...Array<Packet>(BUSY_RATE + 1).fill(second), second.ip({ source: beyond })].map(wayOf),
    );
    assert.deepEqual(ways, [...Array<string>(BUSY_RATE).fill(calm), 'no listener', calm]);
  });

  test(`${family}: a client stays busy during the next tick, and no longer`, () => {
    const waysAfter = (ticks: number, count: number): string[] =>
      withinTick((now) => {
        rig
          .map('weir_openings')
          .update(addressBytes(web.ip), Buffer.from(Uint32Array.of(now - ticks, count, 0).buffer));
        return [second, second].map(wayOf);
      });
    assert.deepEqual(waysAfter(1, BUSY_RATE + 1), ['no listener', 'no listener']);
    assert.deepEqual(waysAfter(1, BUSY_RATE), [calm, calm]);
    assert.deepEqual(waysAfter(2, BUSY_RATE + 1), [calm, calm]);
  });

  test(`${family}: connections to slots without a second listener do not make a client busy`, () => {
    assert.equal(
      withinTick(() => [...Array<Packet>(BUSY_RATE + 1).fill(ack), second].map(wayOf)).at(-1),
      calm,
    );
  });

  // These sockets have no mark, which is that of slot 0 with its second listener.
  const local = is4 ? '127.0.0.1' : '::1';
  const to = ({ localPort = 0, remotePort = 0 }: Socket, slot: number): Packet =>
    withSlot(
      ack
        .ip({ source: local, destination: local })
        .tcp({ sourcePort: remotePort, destinationPort: localPort }),
      slot,
    );

  test(`${family}: a socket of another slot gets only SYNs and resets`, async (context) => {
    const [, accepted] = await socketPair(context, local);
    const ways = ['PA', 'S', 'R'].map((flags) => wayOf(to(accepted, SLOT).tcp({ flags })));
    assert.deepEqual(ways, [listener, 'stack', 'stack']);
  });

  test(`${family}: a SYN is not used as a probe if the proxy's own connection to the server has its port`, async (context) => {
    const [upstream, server] = await socketPair(context, local);
    const clashing = to(server, SLOT).tcp({ flags: 'S' });
    // A real server's socket is in another namespace. Closing removes it, and leaves the proxy's in TIME_WAIT.
    upstream.end();
    await Promise.all([upstream, server].map((socket) => once(socket.resume(), 'close')));
    await eventually(() => assert.equal(wayOf(clashing), listener));
    assert.equal(wayOf(clashing.tcp({ sourcePort: 999 })), 'returned');
  });

  test(`${family}: on a second listener, a socket that has sent segments but no data gets no bare acknowledgement`, async (context) => {
    const [socket, silent] = await socketPair(context, local);
    const bare = to(socket, SECOND);
    const others = [bare.payload('data'), bare.tcp({ flags: 'FA' }), to(silent, SECOND)];
    assert.deepEqual([bare, ...others].map(wayOf), ['no listener', 'stack', 'stack', 'stack']);
    socket.write('data');
    await once(silent, 'data');
    assert.equal(wayOf(bare), 'stack');
  });
}

test('the listener of the connector gets the connections to all ports, and they are refused without it', async (context) => {
  attachClsact(rig.programFd('to_connector'), LOOPBACK, 'ingress');
  context.after(() => detachClsact(LOOPBACK, 'ingress'));
  await assert.rejects(once(connect(443, '127.0.0.2'), 'connect'), { code: 'ECONNREFUSED' });
  const server = await listen(1, '127.0.0.1');
  context.after(() => server.close());
  server.on('connection', (socket) =>
    socket.once('data', () => socket.end(`${socket.localAddress}:${socket.localPort}`)),
  );
  const client = connect(443, '127.0.0.2').setEncoding('utf8');
  context.after(() => client.destroy());
  client.write('which server?');
  assert.deepEqual(await once(client, 'data'), ['127.0.0.2:443']);
});

test('the namespace of the connector gets no malformed packet', () => {
  const packet = packetFrom(CASTS[0].web, '127.0.0.2').tcp({ headerLength: 16 });
  assert.notEqual(rig.send('to_connector', 'bridge', packet.bytes()).action, OK);
});
