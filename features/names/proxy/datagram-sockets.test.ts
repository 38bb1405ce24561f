/** The sockets from which containers get the answers of each server. */
import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import { EventEmitter, once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { monotonicClock } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { until } from '../../../base/core/wait.test-support.ts';
import { type DatagramOptions, DatagramProxy } from './datagrams.ts';
import { ALLOWED, describeResponse, HOST, queryFor, responseTo } from './dns.test-support.ts';
import type { Relay } from './relay.ts';

const CLIENT = { address: '10.210.0.2', port: 4000 };

/** A real socket with the address of a foreign server needs root. */
class ServerAddress extends EventEmitter {
  readonly sent: string[] = [];
  isClosed = false;

  send(response: Buffer, port: number, address: string): void {
    assert.equal(this.isClosed, false);
    this.sent.push(`${address}:${port} ${describeResponse(response)}`);
  }

  close(): void {
    assert.equal(this.isClosed, false);
    this.isClosed = true;
  }
}

/** Returns a proxy that allows names below `example`. It never answers these unless `options` has other rules. */
function open(context: TestContext, options: Partial<DatagramOptions> = {}) {
  const clock = { now: 0 };
  context.mock.method(monotonicClock, 'now', () => clock.now);
  const sockets: [server: string, socket: ServerAddress][] = [];
  const rules = {
    ...ALLOWED,
    isAllowed: (name: string) => name.endsWith('.example'),
    ownAddresses: () => new Promise<undefined>(() => {}),
  };
  const listen = (server: string): Socket[] => {
    const socket = new ServerAddress();
    sockets.push([server, socket]);
    return [socket as EventEmitter as Socket];
  };
  const proxy = new DatagramProxy({
    port: 0,
    listen,
    serverOf: () => undefined,
    rulesOf: () => rules,
    ...options,
  });
  context.after(() => proxy.close());
  const ask = (name: string, server: string, client = CLIENT): void =>
    proxy.handle(queryFor(name), client, server);
  const closed = (): string[] => sockets.flatMap(([server, { isClosed }]) => (isClosed ? server : []));
  return { proxy, sockets, clock, ask, closed };
}

test('an answer is reported with both ends, and comes from the address of its server', async (context) => {
  const server = createSocket('udp4', (query, { port }) => server.send(responseTo(query), port, HOST));
  context.after(() => void server.close());
  await once(server.bind(0, HOST), 'listening');
  const [{ port }, reported] = [server.address(), [] as unknown[]];
  const { ask, sockets } = open(context, {
    port,
    rulesOf: () => ALLOWED,
    onResponse: (_response, ends) => reported.push(ends),
  });
  ask('a.example', HOST);
  const [[, socket]] = sockets as [[string, ServerAddress]];
  await until('the answer', () => socket.sent.length === 1);
  assert.deepEqual(reported, [{ client: CLIENT, server: { address: HOST, port }, protocol: 17 }]);
  socket.emit('message', queryFor('b.example'), CLIENT);
  await until('the answer to a query that the socket has received', () => socket.sent.length === 2);
  assert.deepEqual(
    socket.sent,
    ['a', 'b'].map((name) => `10.210.0.2:4000 ${name}.example 198.51.100.1`),
  );
});

test('a query to the gateway is answered by its own server, whatever the rules are', (context) => {
  const replies: (() => void)[] = [];
  const gateway = {
    handleDatagram: (query: Buffer, _port: number, reply: (response: Buffer) => void) =>
      void replies.push(() => reply(responseTo(query))),
  };
  const { ask, sockets } = open(context, { gatewayOf: () => gateway });
  ask('denied.test', 'gateway');
  assert.equal(sockets.length, 1);
  replies[0]!();
  assert.deepEqual(
    sockets.map(([server, { sent }]) => [server, sent]),
    [['gateway', ['10.210.0.2:4000 denied.test 198.51.100.1']]],
  );
});

test('a datagram without a header, a source port or a known server is ignored', (context) => {
  const { proxy, ask, sockets } = open(context);
  const front = new ServerAddress();
  proxy.serve(front as EventEmitter as Socket);
  front.emit('message', queryFor('denied.test'), CLIENT);
  proxy.handle(Buffer.alloc(11), CLIENT, 'server');
  ask('denied.test', 'server', { ...CLIENT, port: 0 });
  proxy.close();
  assert.deepEqual([sockets, front.isClosed], [[], true]);
});

test('a container gets refusals from 20 new servers in a second, and any number from known ones', (context) => {
  const { ask, sockets, clock } = open(context);
  for (clock.now of [1_000, 1_999]) for (let at = 0; at < 15; at++) ask('denied.test', `${clock.now}-${at}`);
  ask('denied.test', '1000-0');
  assert.deepEqual([sockets.length, sockets[0]![1].sent.length], [20, 2]);
  ask('denied.test', 'of another', { ...CLIENT, address: '10.210.0.3' });
  clock.now = 2_000;
  ask('denied.test', 'later');
  assert.deepEqual(
    sockets.slice(20).map(([server]) => server),
    ['of another', 'later'],
  );
});

test('above 64 servers, those that have only refused are closed first, and then the oldest', (context) => {
  const { proxy, ask, sockets, closed } = open(context);
  for (let at = 0; at < 62; at++) ask('a.example', `used${at}`);
  for (const server of ['refusing', 'also refusing']) ask('denied.test', server);
  assert.deepEqual(closed(), []);
  ask('a.example', 'new0');
  assert.deepEqual(closed(), ['refusing']);
  for (const server of ['new1', 'new2', 'used0']) ask('a.example', server);
  assert.deepEqual(closed(), ['used0', 'used1', 'refusing', 'also refusing']);
  proxy.close();
  assert.deepEqual([sockets.length, closed().length], [68, 68]);
});

test('the query of a container without DNS rules is relayed, and its answer passes the block lists', (context) => {
  const relay = sketchOf<Relay>({
    send: (query, _ends, reply) => reply(responseTo(query)),
    close: () => {},
  });
  const blockedNames = { refuse: () => undefined, filter: () => responseTo(queryFor('a.test'), [], 3) };
  const { ask, sockets } = open(context, { rulesOf: () => undefined, relay, blockedNames });
  ask('a.test', HOST);
  assert.deepEqual(sockets[0]?.[1].sent, ['10.210.0.2:4000 a.test NXDOMAIN']);
});

test('a query for a blocked name is refused, whatever the rules allow, and closing the proxy closes its relay', (context) => {
  const close = context.mock.fn();
  const blockedNames = { refuse: (query: Buffer) => responseTo(query, [], 3), filter: () => Buffer.alloc(0) };
  const { proxy, ask, sockets } = open(context, { blockedNames, relay: sketchOf<Relay>({ close }) });
  ask('a.example', HOST);
  proxy.close();
  assert.deepEqual(
    [sockets[0]?.[1].sent, close.mock.callCount()],
    [['10.210.0.2:4000 a.example NXDOMAIN'], 1],
  );
});
