/** Requests and answers on the peer channel, and the connections that it closes. */
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { CHECK_MS, type Outage } from './dead-host.ts';
import { type Peer, PeerChannel } from './peer-channel.ts';

const HOST = '127.0.0.1';

/** Returns host a, and the server of host b. */
async function start(
  context: TestContext,
  onMessage: (node: string, message: unknown) => unknown,
  roundTripMs = 0,
) {
  const peers = new Map<string, Peer>();
  const probes: { outage?: Outage } = {};
  const open = async (node: string): Promise<PeerChannel> => {
    const channel = await PeerChannel.open({
      local: memoryStore(),
      node,
      peers: () => peers,
      roundTripTo: () => roundTripMs,
      outageOf: () => probes.outage,
    });
    peers.set(node, { address: HOST, publicKey: channel.publicKey });
    return channel;
  };
  const [a, b] = [await open('a'), await open('b')];
  const server = await b.listen(0, onMessage);
  context.after(() => void server.close());
  return { a, b, peers, probes, server, port: (server.address() as AddressInfo).port };
}

test('a host keeps its key after a restart, without writing it again', async () => {
  const options = { local: memoryStore(), node: 'a', peers: () => new Map<string, Peer>() };
  const [first, second] = [await PeerChannel.open(options), await PeerChannel.open(options)];
  assert.equal(second.publicKey, first.publicKey);
  assert.deepEqual(
    (await options.local.list('')).map(({ revision }) => revision),
    [1],
  );
});

test('a request resolves to the answer, to undefined without one, and rejects if the receiver fails', async (context) => {
  const { a, port, server } = await start(context, async (node, message) => {
    if (message === 'fail') throw new Error('an unexpected state');
    return message === 'nothing' ? undefined : { node, message };
  });
  server.emit('error', new Error('accept EMFILE')); // must not end the process
  const long = 'x'.repeat(100_000);
  assert.deepEqual(await a.request('b', port, long), { node: 'a', message: long });
  assert.equal(await a.request('b', port, 'nothing'), undefined);
  await assert.rejects(a.request('b', port, 'fail', 600_000), /no answer/);
});

test('a request fails at its time limit, and at once for a host without a record or a key', async (context) => {
  const { a, peers, port } = await start(context, () => new Promise(() => {}));
  await assert.rejects(a.request('b', port, 'hello', 20), /no answer/);
  peers.set('old', { address: HOST });
  for (const name of ['old', 'unknown'])
    await assert.rejects(a.request(name, port, 'hello'), /has published no key/);
});

test('a host is heard only from one of its addresses', async (context) => {
  const { a, b, peers, port } = await start(context, () => 'heard');
  // Connections to any address of the loopback device come from 127.0.0.1.
  peers.set('b', { address: '127.0.0.2', publicKey: b.publicKey });
  peers.set('a', { address: '127.0.0.3', publicKey: a.publicKey });
  await assert.rejects(a.request('b', port, 'hello'));
  peers.set('a', { address: '127.0.0.3', addresses: [HOST], publicKey: a.publicKey });
  assert.equal(await a.request('b', port, 'hello'), 'heard');
});

test('the 65th open connection of an address closes the oldest one; closed ones do not count', async (context) => {
  const { server } = await start(context, () => {});
  // The server gets the connections all at once, so that none reaches the time limit of its handshake.
  const front = createServer().listen(0, HOST);
  context.after(() => void front.close());
  await once(front, 'listening');
  const sockets: Socket[] = [];
  while (sockets.length < 66) {
    const client = connect((front.address() as AddressInfo).port, HOST).on('error', () => {});
    context.after(() => void client.destroy());
    sockets.push(...((await once(front, 'connection')) as [Socket]));
  }
  const closed = (): number[] => sockets.flatMap(({ destroyed }, at) => (destroyed ? at : []));
  for (const socket of sockets.slice(0, 2)) server.emit('connection', socket);
  await once(sockets[1]!.destroy(), 'close');
  for (const socket of sockets.slice(2, 65)) server.emit('connection', socket);
  assert.deepEqual(closed(), [1]);
  server.emit('connection', sockets[65]);
  assert.deepEqual(closed(), [0, 1]);
});

test('a message that arrives after the server was closed is not handled', async (context) => {
  const received: unknown[] = [];
  const { a, server, port } = await start(context, (_node, message) => received.push(message));
  server.once('connection', () => server.close());
  await assert.rejects(a.request('b', port, 'late'));
  assert.deepEqual(received, []);
});

test('listening fails if the port is in use', async (context) => {
  const { a, port } = await start(context, () => {});
  await assert.rejects(
    a.listen(port, () => {}),
    { code: 'EADDRINUSE' },
  );
});

test('the time limit of a request grows with the round trip to the host', async (context) => {
  const { a, port } = await start(context, () => sleep(50, 'late'), 1_500);
  assert.equal(await a.request('b', port, 'hello', 1), 'late');
});

/** The tests below would not end if a request waited for this timeout. */
const DAY_MS = 86_400_000;

/** Returns host a and its checks of dead hosts, which only `check` runs. `asked` resolves when b has a request. */
async function startSlow(context: TestContext) {
  context.mock.timers.enable({ apis: ['setInterval'] });
  const handler = new EventEmitter();
  const hosts = await start(context, async () => {
    handler.emit('asked');
    return (await once(handler, 'answer'))[0];
  });
  const check = (outage: Outage): void => {
    hosts.probes.outage = outage;
    context.mock.timers.tick(20 * CHECK_MS);
  };
  return { ...hosts, check, asked: once(handler, 'asked'), answer: () => handler.emit('answer', 'late') };
}

test('a request ends before its timeout if a host that is down does not accept the connection', async (context) => {
  const { a, port, check } = await startSlow(context);
  const request = a.request('b', port, 'hello', DAY_MS);
  check('down');
  await assert.rejects(request, /no answer/);
});

test('a request ends before its timeout if the host goes down during its work', async (context) => {
  const { a, port, check, asked } = await startSlow(context);
  const request = a.request('b', port, 'hello', DAY_MS);
  await asked;
  check('suspect');
  check('down');
  await assert.rejects(request, /no answer/);
});

test('a slow host is awaited that still counts as down, or then seems frozen', async (context) => {
  const { a, port, check, asked, answer } = await startSlow(context);
  const request = a.request('b', port, 'hello', DAY_MS);
  await asked;
  check('down');
  check('frozen');
  answer();
  assert.equal(await request, 'late');
});

test('a request with a full timeout ignores the probes', async (context) => {
  const { a, port, check, asked, answer } = await startSlow(context);
  const request = a.request('b', port, 'hello', { fullMs: DAY_MS });
  check('down');
  await Promise.race([asked, request]);
  answer();
  assert.equal(await request, 'late');
});

test('a limit for connecting ends a request with a full timeout only if the host is down', async (context) => {
  const { a, port, probes } = await start(context, () => 'heard');
  context.mock.timers.enable({ apis: ['setTimeout'] });
  // The check runs at once, so that the connection is still being opened.
  context.mock.method(globalThis, 'setImmediate', (check: () => void) => check());
  const request = (outage: Outage): Promise<unknown> => {
    probes.outage = outage;
    const answer = a.request('b', port, 'hello', { fullMs: DAY_MS, connectMs: 1_000 });
    context.mock.timers.tick(1_000);
    return answer;
  };
  await assert.rejects(request('down'), /no answer/);
  assert.equal(await request('suspect'), 'heard');
});
