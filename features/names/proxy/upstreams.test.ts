import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import type { RemoteInfo, Socket } from 'node:dgram';
import { once } from 'node:events';
import { afterEach, beforeEach, test } from 'node:test';
import { Upstreams } from './upstreams.ts';

const SERVER = '127.0.0.1';
const RECORD = Buffer.from('c00c000100010000003c0004c6336401', 'hex');
const TYPE = { A: 1, ANY: 255 };
const ID = 0x1234;

let server: Socket;
let upstreams: Upstreams;
let learned: string[];
let now: number;
let open: number;

/** Opens a socket and counts it until it is closed. */
function counted(): Socket {
  open++;
  return createSocket('udp4').on('close', () => open--);
}

beforeEach(async () => {
  server = createSocket('udp4');
  await once(server.bind(0, SERVER), 'listening');
  [learned, now, open] = [[], 0, 0];
  upstreams = new Upstreams({
    port: server.address().port,
    open: counted,
    clock: { now: () => now },
  });
});
afterEach(() => {
  upstreams.close();
  server.close();
});

const rules = {
  isAllowed: () => true,
  onAnswer: (name: string, addresses: string[]) => void learned.push(`${name} ${addresses.join()}`),
};

function query(name: string, { id = ID, type = TYPE.A, rest = '' } = {}): Buffer {
  const question = `${String.fromCharCode(name.length)}${name}\0\0${String.fromCharCode(type)}\0\x01`;
  const message = Buffer.from(`\0\0\x01\0\0\x01\0\0\0\0\0\0${question}${rest}`, 'latin1');
  message.writeUInt16BE(id);
  return message;
}

/** Sends a query. Returns its response. */
function ask(message: Buffer): Promise<Buffer> {
  return new Promise((reply) => upstreams.send(message, { client: 'a', server: SERVER, rules, reply }));
}

/** Returns the next query that the server receives. */
async function received(): Promise<{ message: Buffer; from: RemoteInfo }> {
  const [message, from] = (await once(server, 'message')) as [Buffer, RemoteInfo];
  return { message, from };
}

/** Sends the response to a query, or to one with another ID. */
function respond(message: Buffer, { port }: RemoteInfo, id = message.readUInt16BE()): void {
  const response = Buffer.concat([message, RECORD]);
  response.writeUInt16BE(id);
  response.writeUInt16BE(0x8180, 2);
  response.writeUInt16BE(1, 6);
  server.send(response, port, SERVER);
}

test('equal queries are sent once, and each client gets the response with its own ID', async () => {
  const ids = [1, 2, 3];
  const responses = Promise.all(ids.map((id) => ask(query('api', { id }))));
  const { message, from } = await received();
  const next = received();
  void ask(query('other'));
  assert.ok((await next).message.includes('other'), 'the second query is for another name');
  respond(message, from);
  assert.deepEqual(
    (await responses).map((response) => response.readUInt16BE()),
    ids,
  );
  assert.deepEqual(learned, ['api 198.51.100.1']);
});

test('a query that differs only after its question is sent when the first one is answered', async () => {
  void ask(query('api'));
  const response = ask(query('api', { rest: 'EDNS' }));
  const first = await received();
  assert.ok(!first.message.includes('EDNS'));
  respond(first.message, first.from);
  const second = await received();
  respond(second.message, second.from);
  assert.ok((await response).includes('EDNS'));
});

test('answers to another question or with another ID are ignored', async () => {
  const response = ask(query('api'));
  const { message, from } = await received();
  const id = message.readUInt16BE();
  respond(query('bank', { id }), from);
  respond(query('api', { id, type: TYPE.ANY }), from);
  respond(message, from, id ^ 1);
  respond(message, from);
  assert.deepEqual(
    await response,
    Buffer.concat([query('api'), RECORD]).fill('\x81\x80\0\x01\0\x01', 2, 8, 'latin1'),
  );
  assert.deepEqual(learned, ['api 198.51.100.1']);
});

test('a query is not answered after some forged answers, and the next one has another port', async () => {
  void ask(query('api'));
  const { message, from } = await received();
  for (let wrong = 1; wrong <= 100; wrong++) respond(message, from, message.readUInt16BE() ^ wrong);
  respond(message, from);
  const next = received();
  const timer = setInterval(() => void ask(query('api')), 10);
  const { port } = (await next).from;
  clearInterval(timer);
  assert.notEqual(port, from.port);
  assert.deepEqual(learned, []);
});

test('a lost query is sent again for a client that asks 100 ms later, and both get the answer', async () => {
  const responses = [ask(query('api'))];
  await received();
  now += 100;
  responses.push(ask(query('api')));
  const { message, from } = await received();
  respond(message, from);
  await Promise.all(responses);
});

test('a slow answer is for clients that repeated their query, too', async () => {
  const responses = [ask(query('api'))];
  const { message, from } = await received();
  now += 2500;
  responses.push(ask(query('api')));
  await received();
  respond(message, from);
  await Promise.all(responses);
});

test('repeated queries do not raise the number of forged answers until the port is closed', async () => {
  for (const name of ['api', ...Array.from({ length: 40 }, (_, at) => `other${at}`)]) void ask(query(name));
  const { message, from } = await received();
  now += 100;
  for (let at = 0; at < 40; at++) void ask(query(`other${at}`));
  for (let wrong = 1; wrong <= 20; wrong++) respond(message, from, message.readUInt16BE() ^ wrong);
  respond(message, from);
  await new Promise((resolve) => {
    setTimeout(resolve, 50);
  });
  assert.deepEqual(learned, []);
});

test('a query without an answer for three seconds is sent from another port', async () => {
  const responses = [ask(query('api'))];
  const first = await received();
  now += 3000;
  responses.push(ask(query('api')));
  const { message, from } = await received();
  assert.notEqual(from.port, first.from.port);
  respond(message, from);
  await Promise.all(responses);
});

test('if no server runs at the address, clients get a failure at once', async () => {
  const { port } = server.address();
  server.close();
  const names = ['api', 'api', ...Array.from({ length: 20 }, (_, at) => `other${at}`)];
  for (const response of await Promise.all(names.map((name) => ask(query(name)))))
    assert.equal(response.toString('hex', 0, 12), '123481020001000000000000');
  server = createSocket('udp4');
  await once(server.bind(port, SERVER), 'listening');
  const response = ask(query('api'));
  const { message, from } = await received();
  respond(message, from);
  await response;
});

test('the port changes every 100 ms, and unused sockets are closed', async () => {
  const ports = new Set<number>();
  for (let count = 0; count < 10; count++) {
    const response = ask(query('api'));
    const { message, from } = await received();
    respond(message, from);
    await response;
    ports.add(from.port);
    now += 100;
  }
  assert.ok(ports.size > 5, `${ports.size} ports`);
  assert.ok(open <= 2, `${open} sockets`);
});

test('thousands of lost queries do not stop the following ones, and use a limited number of sockets', async () => {
  for (let count = 0; count < 2000; count++) {
    void ask(query(`lost${count}`));
    await received();
    now += 10;
  }
  assert.ok(open < 150, `${open} sockets`);
  const response = ask(query('api'));
  const { message, from } = await received();
  respond(message, from);
  await response;
});
