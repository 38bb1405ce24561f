import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import type { Socket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { after, before, test } from 'node:test';
import { ContainerDns } from './container.ts';
import { parseQuestion } from './message.ts';
import { type NameRules, orIgnore } from './name-rules.ts';

const LOCAL = '127.0.0.1';
const [DOCKER, HOST] = ['127.0.0.11', '127.0.0.53'];
/** Servers that are not running, and that refuse every query. */
const [SILENT, REFUSING] = ['127.0.0.54', '127.0.0.55'];
const REFUSED = 5;
const NAME_ERROR = 3;
const WEB = '\x03web';
const ADDRESSES: Record<string, string> = {
  [DOCKER]: '198.51.100.1',
  [HOST]: '198.51.100.2',
  web: '10.210.0.9',
};

const open: { close: () => void }[] = [];
const learned: string[] = [];
const rules: NameRules = {
  isAllowed: (name) => name === 'api.example' || name === 'nas',
  onAnswer: (name, addresses) => void learned.push(`${name} ${addresses.join()}`),
};
const reported: string[] = [];
let isRestricted = false;
let servers = [HOST];
let datagrams: Socket;
let server: Server;
let port = 0;
let hasEnded = false;
let isBroken = false;
let isWaiting = false;
let dns: ContainerDns;

/** Opens a socket in the container. */
function reach<T>(socket: () => T): T {
  if (hasEnded) throw new Error('the network namespace does not exist');
  return socket();
}

function query(name: string): Buffer {
  const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
  return Buffer.from(`\x12\x34\x01\0\0\x01\0\0\0\0\0\0${labels.join('')}\0\0\x01\0\x01`, 'latin1');
}

function framed(message: Buffer): Buffer {
  return Buffer.concat([Buffer.from([0, message.length]), message]);
}

/** Returns the response of a server: its own address. */
function respond(message: Buffer, from: string): Buffer {
  if (from === REFUSING)
    return Buffer.concat([message.subarray(0, 2), Buffer.from([0x81, REFUSED]), message.subarray(4)]);
  const bytes = ADDRESSES[from]!.split('.').map(Number);
  const response = Buffer.concat([
    message,
    Buffer.from('c00c000100010000003c0004', 'hex'),
    Buffer.from(bytes),
  ]);
  response.writeUInt16BE(0x8180, 2);
  response.writeUInt16BE(1, 6);
  return response;
}

async function serve(address: string): Promise<void> {
  const udp = createSocket('udp4', (message, from) =>
    udp.send(respond(message, address), from.port, from.address),
  );
  await once(udp.bind(port, address), 'listening');
  port = udp.address().port;
  const tcp = createServer((socket) =>
    socket.on('data', (bytes: Buffer) => socket.write(framed(respond(bytes.subarray(2), address)))),
  );
  await once(tcp.listen(port, address), 'listening');
  open.push(udp, tcp);
}

let isInSwarm = false;
before(async () => {
  await serve(DOCKER);
  await serve(HOST);
  await serve(REFUSING);
  datagrams = createSocket('udp4');
  await once(datagrams.bind(0, LOCAL), 'listening');
  server = createServer({ allowHalfOpen: true });
  dns = new ContainerDns({
    isOfDocker: (name) => name === 'db' || name === 'mock.example',
    hasUnknownNames: () => isInSwarm,
    resolve: (name) => (name === WEB ? [ADDRESSES['web']!] : undefined),
    isWaiting: () => isWaiting,
    onResponse: (response, { protocol }) => reported.push(`${protocol} ${parseQuestion(response)?.name}`),
    ...{ docker: DOCKER, port },
    routesOf: () => {
      if (isBroken) throw new Error('an unexpected state');
      return isRestricted ? servers.map((server) => ({ server, rules })) : [];
    },
    openDatagrams: (to) => (to === DOCKER ? reach(() => createSocket('udp4')) : undefined),
    connect: (host) => reach(() => connect({ host, port })),
  });
  server.on('connection', (socket) => dns.accept(socket));
  datagrams.on('message', (message, from) =>
    orIgnore(() =>
      dns.handleDatagram(message, from.port, (response) => datagrams.send(response, from.port, LOCAL)),
    ),
  );
  await once(server.listen(0, LOCAL), 'listening');
  open.push(dns, datagrams, server);
});
after(() => {
  for (const item of open) item.close();
});

/** Returns the source of the answer to a query: the server's name, "web" for the service, or "denied". */
function sourceOf(response: Buffer): string | undefined {
  assert.equal(response.readUInt16BE(), 0x1234);
  if ([NAME_ERROR, REFUSED].includes(response[3]! & 0xf)) return 'denied';
  const address = [...response.subarray(-4)].join('.');
  return Object.keys(ADDRESSES).find((key) => ADDRESSES[key] === address);
}

async function ask(name: string): Promise<string | undefined> {
  const udp = createSocket('udp4');
  udp.send(query(name), datagrams.address().port, LOCAL);
  const [response] = (await once(udp, 'message')) as [Buffer];
  udp.close();
  const tcp = connect((server.address() as AddressInfo).port, LOCAL);
  tcp.write(framed(query(name)));
  const [bytes] = (await once(tcp, 'data')) as [Buffer];
  tcp.destroy();
  assert.equal(sourceOf(bytes.subarray(2)), sourceOf(response), `${name} over TCP`);
  return sourceOf(response);
}

test('without DNS rules, Docker gets all queries except those for services', async () => {
  isRestricted = false;
  assert.equal(await ask('web'), 'web');
  for (const name of ['db', 'api.example', 'other.example', 'link'])
    assert.equal(await ask(name), DOCKER, name);
  assert.equal(learned.length, 0);
});

test('with DNS rules, the host’s server gets allowed names, and Docker only those that it may know itself', async () => {
  isRestricted = true;
  for (const name of ['db', 'mock.example']) assert.equal(await ask(name), DOCKER, name);
  isInSwarm = true;
  assert.deepEqual([await ask('link'), await ask('other.example')], [DOCKER, 'denied']);
  isInSwarm = false;
  assert.equal(await ask('link'), 'denied');
  assert.equal(learned.length, 0, 'a container can forge answers of Docker');
  for (const name of ['api.example', 'nas']) assert.equal(await ask(name), HOST, name);
  assert.ok(learned.includes('api.example 198.51.100.2'));
  assert.equal(await ask('web'), 'web');
  assert.equal(await ask('other.example'), 'denied');
});

test('reports each answered query once, and no refused one', async () => {
  isRestricted = true;
  reported.length = 0;
  const answered = ['db', 'web', 'api.example'];
  for (const name of [...answered, 'other.example']) await ask(name);
  assert.deepEqual(
    reported,
    answered.flatMap((name) => [`17 ${name}`, `6 ${name}`]),
  );
});

test('without labels, only queries that a rule allows are sent; the others wait for the labels', async () => {
  [isRestricted, isWaiting] = [true, true];
  const answered: string[] = [];
  const udp = createSocket('udp4', (response) => answered.push(`udp ${sourceOf(response)}`));
  const tcp = connect((server.address() as AddressInfo).port, LOCAL);
  tcp.on('data', (bytes: Buffer) => answered.push(`tcp ${sourceOf(bytes.subarray(2))}`));
  for (const name of ['db', 'api.example']) {
    udp.send(query(name), datagrams.address().port, LOCAL);
    tcp.write(framed(query(name)));
  }
  await Promise.all([once(udp, 'message'), once(tcp, 'data')]);
  dns.resume();
  assert.equal(await ask('api.example'), HOST);
  assert.deepEqual(answered.splice(0).sort(), [`tcp ${HOST}`, `udp ${HOST}`]);
  isWaiting = false;
  dns.resume();
  await Promise.all([once(udp, 'message'), once(tcp, 'data')]);
  udp.close();
  tcp.destroy();
  assert.deepEqual(answered.sort(), [`tcp ${DOCKER}`, `udp ${DOCKER}`]);
});

test('asks the next server if one refuses a query or does not answer', async () => {
  isRestricted = true;
  for (const unusable of [REFUSING, SILENT]) {
    servers = [unusable, HOST];
    assert.equal(await ask('api.example'), HOST, unusable);
    assert.equal(await ask('other.example'), 'denied');
  }
  servers = [HOST];
});

test('asks the next server if one closes the connection without an answer', async () => {
  isRestricted = true;
  const closing = createServer((socket) => socket.on('error', () => {}).end());
  open.push(closing);
  await once(closing.listen(port, SILENT), 'listening');
  servers = [SILENT, HOST];
  const client = connect((server.address() as AddressInfo).port, LOCAL);
  client.write(framed(query('api.example')));
  const [bytes] = (await once(client, 'data')) as [Buffer];
  assert.equal(sourceOf(bytes.subarray(2)), HOST);
  client.destroy();
  servers = [HOST];
});

test('a late failure of one server does not replace the answer of the next one', async () => {
  isRestricted = true;
  const late = createSocket('udp4', (message, { port: from, address }) =>
    setTimeout(() => late.send(respond(message, REFUSING), from, address), 2100),
  );
  const slow = createSocket('udp4', (message, { port: from, address }) =>
    setTimeout(() => slow.send(respond(message, HOST), from, address), 400),
  );
  const client = createSocket('udp4');
  open.push(late, slow, client);
  await once(late.bind(port, '127.0.0.56'), 'listening');
  await once(slow.bind(port, '127.0.0.57'), 'listening');
  servers = ['127.0.0.56', '127.0.0.57'];
  client.send(query('api.example'), datagrams.address().port, LOCAL);
  const [response] = (await once(client, 'message')) as [Buffer];
  assert.equal(sourceOf(response), HOST);
  servers = [HOST];
});

test('a client that sends no more after its queries gets all answers', async () => {
  isRestricted = true;
  const client = connect({ port: (server.address() as AddressInfo).port, host: LOCAL, allowHalfOpen: true });
  client.end(Buffer.concat([framed(query('api.example')), framed(query('nas'))]));
  const answers = await client.toArray();
  assert.equal(Buffer.concat(answers).length, 2 * 2 + query('api.example').length + query('nas').length + 32);
  client.end();
});

test('hundreds of queries at once are answered, on one connection or on many', async () => {
  isRestricted = true;
  const message = framed(query('api.example'));
  for (const [clients, queries] of [
    [1, 300],
    [300, 1],
  ] as const) {
    const answers = await Promise.all(
      Array.from({ length: clients }, async () => {
        const { port } = server.address() as AddressInfo;
        const client = connect({ port, host: LOCAL, allowHalfOpen: true });
        client.end(Buffer.concat(Array.from({ length: queries }, () => message)));
        return Buffer.concat(await client.toArray()).length;
      }),
    );
    assert.deepEqual([...new Set(answers)], [queries * (message.length + 16)], `${clients} connections`);
  }
});

test('malformed queries and a container that has ended cause no error, and other queries are answered', async () => {
  isRestricted = false;
  const udp = createSocket('udp4');
  for (const message of ['', '00', '123401000001000000000000', 'ff'.repeat(40)])
    udp.send(Buffer.from(message, 'hex'), datagrams.address().port, LOCAL);
  const tcp = connect((server.address() as AddressInfo).port, LOCAL).on('error', () => {});
  tcp.end(Buffer.from('0001ff0000', 'hex'));
  hasEnded = true;
  assert.equal(await ask('web'), 'web');
  udp.send(query('db'), datagrams.address().port, LOCAL);
  const ended = connect((server.address() as AddressInfo).port, LOCAL).on('error', () => {});
  ended.write(framed(query('db')));
  await assert.rejects(once(ended, 'close'), { code: 'ECONNRESET' });
  hasEnded = false;
  assert.equal(await ask('db'), DOCKER);
  udp.close();
});

test('an exception during a query does not end the process, and later queries are answered', async () => {
  isBroken = true;
  const udp = createSocket('udp4');
  udp.send(query('api.example'), datagrams.address().port, LOCAL);
  assert.equal(await ask('web'), 'web');
  isBroken = false;
  assert.notEqual(await ask('api.example'), undefined);
  udp.close();
});
