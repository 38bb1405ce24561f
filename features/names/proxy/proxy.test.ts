import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { MessageSplitter } from './stream.ts';
import type { NameRules } from './name-rules.ts';
import { DnsProxy } from './proxy.ts';

const HOST = '127.0.0.1';
const KNOWN = '\x03web\x04weir';
const MOST_OPEN = 64;
/** Answer to a query for web.weir: 10.210.0.9. */
const ANSWER = 'c00c000100010000000500040ad20009';

/** Returns an A query with its length in front. */
function query(id: number, name: string): Buffer {
  const message = Buffer.alloc(12 + name.length + 5);
  message.writeUInt16BE(id);
  message.writeUInt16BE(1, 4);
  message.write(name, 12, 'latin1');
  message.writeUInt32BE(0x00010001, message.length - 4);
  return framed(message);
}

function framed(message: Buffer): Buffer {
  const length = Buffer.alloc(2);
  length.writeUInt16BE(message.length);
  return Buffer.concat([length, message]);
}

const OTHER = query(2, '\x07example\x03org');

interface Started {
  port: number;
  /** Containers whose connections are not redirected. */
  direct: Set<string>;
}

/** Starts a proxy in front of a server. It resolves only the name "web.weir". */
async function start(serve: (socket: Socket) => void, rules?: NameRules): Promise<Started> {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on('error', () => {})));
  await once(server.listen(0, HOST), 'listening');
  const { port } = server.address() as AddressInfo;
  const direct = new Set<string>();
  const proxy = new DnsProxy({
    resolverOf: () => (name) => (name === KNOWN ? ['10.210.0.9'] : undefined),
    rulesOf: () => rules,
    connect: () => connect({ host: HOST, port, allowHalfOpen: true }),
    redirect: (client, isOn) => void (isOn ? direct.delete(client) : direct.add(client)),
  });
  after(() => {
    proxy.close();
    server.close();
  });
  return { port: (await proxy.listen({ host: HOST, port: 0 })).port, direct };
}

async function client(port: number): Promise<Socket> {
  const socket = connect({ host: HOST, port, allowHalfOpen: true });
  after(() => socket.destroy());
  await once(socket, 'connect');
  return socket;
}

/** Sends all data back unchanged. */
function echo(socket: Socket): void {
  socket.pipe(socket);
}

/** Returns the messages of a stream by their ids. */
function byId(stream: Buffer): Buffer[] {
  return new MessageSplitter().add(stream).toSorted((a, b) => a.readUInt16BE(2) - b.readUInt16BE(2));
}

test('answers known names and forwards other queries unchanged, on one connection', async () => {
  const { port } = await start(echo);
  const socket = await client(port);
  socket.end(Buffer.concat([query(1, KNOWN), OTHER, query(3, KNOWN.toUpperCase())]));
  const [first, second, third, ...more] = byId(await buffer(socket));
  assert.deepEqual(second, OTHER);
  for (const answer of [first, third]) assert.ok(answer?.toString('hex').endsWith(ANSWER));
  assert.equal(more.length, 0);
});

test('does not insert its answers into a response that arrives in parts', async () => {
  const large = framed(Buffer.alloc(65_535, 'x'));
  const asked = new EventEmitter();
  const { port } = await start((server) => void server.once('data', () => asked.emit('query', server)));
  const socket = await client(port);
  socket.write(OTHER);
  const [server] = (await once(asked, 'query')) as [Socket];
  server.write(large.subarray(0, 5000));
  socket.write(query(1, KNOWN));
  const [answer] = (await once(socket, 'data')) as [Buffer];
  assert.ok(answer.toString('hex').endsWith(ANSWER), 'does not wait for the server');
  server.end(large.subarray(5000));
  assert.deepEqual(await buffer(socket), large);
});

test('answers and forwards queries that arrive byte by byte', async () => {
  const { port } = await start(echo);
  const socket = await client(port);
  for (const byte of Buffer.concat([OTHER, query(1, KNOWN)])) {
    socket.write(Buffer.from([byte]));
    await new Promise(setImmediate);
  }
  socket.end();
  const [answer, other] = byId(await buffer(socket));
  assert.deepEqual(other, OTHER);
  assert.ok(answer?.toString('hex').endsWith(ANSWER));
});

test('forwards other protocols unchanged, also if the server sends first', async () => {
  const banner = await start((socket) => {
    socket.write('SSH-2.0-server\r\n');
    echo(socket);
  });
  const waiting = await client(banner.port);
  const [greeting] = (await once(waiting, 'data')) as [Buffer];
  assert.equal(greeting.toString(), 'SSH-2.0-server\r\n');
  waiting.end('SSH-2.0-client\r\n');
  assert.equal((await buffer(waiting)).toString(), 'SSH-2.0-client\r\n');

  const { port } = await start(echo);
  for (const text of ['GET / HTTP/1.1\r\n\r\n', 'HELO\r\n']) {
    const socket = await client(port);
    socket.write(text);
    const [response] = (await once(socket, 'data')) as [Buffer];
    assert.equal(response.toString(), text);
  }
});

test('a connection that the server resets is reset for the client', async () => {
  const { port } = await start((server) => server.resetAndDestroy());
  const socket = await client(port);
  socket.write(OTHER);
  const [error] = (await once(socket, 'error')) as [NodeJS.ErrnoException];
  assert.equal(error.code, 'ECONNRESET');
});

test('stops to redirect connections of a container with too many until it has closed them', async () => {
  const { port, direct } = await start(echo);
  const sockets = await Promise.all(Array.from({ length: MOST_OPEN + 1 }, () => client(port)));
  while (direct.size === 0) await new Promise(setImmediate);
  assert.deepEqual([...direct], [HOST]);
  for (const socket of sockets) socket.destroy();
  while (direct.size > 0) await new Promise(setImmediate);
});

test('answers hundreds of connections at once of a container with DNS rules', async () => {
  const { port } = await start(echo, { isAllowed: () => false, onAnswer: () => {} });
  const sockets = await Promise.all(Array.from({ length: 300 }, () => client(port)));
  for (const socket of sockets) socket.write(query(1, KNOWN));
  for (const socket of sockets) assert.ok((await once(socket, 'data')).toString().includes('web'));
});

test('limits the memory used for a client that does not read its answers', async () => {
  const { port } = await start(echo);
  const socket = await client(port);
  socket.pause();
  const queries = Buffer.concat(Array.from({ length: 10_000 }, () => query(1, KNOWN)));
  let sent = 0;
  while (socket.write(queries) || (await isDrained(socket))) sent += queries.length;
  assert.ok(sent < 64 << 20, `the proxy has accepted ${sent} bytes`);
});

/** Whether the other end continues to read within 300 ms. */
async function isDrained(socket: Socket): Promise<boolean> {
  try {
    await once(socket, 'drain', { signal: AbortSignal.timeout(300) });
    return true;
  } catch {
    return false;
  }
}
