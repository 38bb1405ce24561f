import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type IncomingMessage, request as httpRequest } from 'node:http';
import { createServer } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { after, beforeEach, test } from 'node:test';
import * as grpc from '@grpc/grpc-js';
import { UNTRUSTED } from '../../features/l7/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { longTest } from '../support/long.ts';
import { httpSide, pathOf, portOf, ProxyRig, requestText, SERVER, Talk } from './requests-rig.ts';
import { Clients, resolved, serveTls, siteSlot, statusOf, weir, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [BOTH, H1, H2, GRPC] = [513, 514, 515, 516];
const rig = await ProxyRig.start([BOTH, H1, H2, GRPC]);
await rig.reopen({ roots: () => world.root });
after(() => rig[Symbol.asyncDispose]());
const clients = new Clients();
const NAME = 'api.test';
const HOST = `Host: ${NAME}`;
const pem = await world.sign(NAME);
const servers = {
  [BOTH]: await serveTls(rig, BOTH, { pem }),
  [H1]: await serveTls(rig, H1, { pem, protocols: ['http/1.1'] }),
  [H2]: await serveTls(rig, H2, { pem, protocols: ['h2'] }),
};
const site = {
  names: [await resolved(NAME)],
  headers: [{ secret: 'key', name: 'x-api-key', value: 'sk-1' }],
  egress: httpSide([{ path: '/(|stream|socket|shop.Cart/(Get|Watch))' }]),
};
await rig.engine.apply([BOTH, H1, H2, GRPC].map((slot) => siteSlot(slot, site)));
const ROOT = join(rig.folder, 'root.crt');
writeFileSync(ROOT, weir.root);

beforeEach(() => clients.close());

/** Resolves to what a program has printed, also if it fails. */
function run(program: string, ...parameters: string[]): Promise<string> {
  return new Promise((resolve) =>
    execFile(program, parameters, { env: { PATH: process.env['PATH'] } }, (_, out, errors) =>
      resolve(out + errors),
    ),
  );
}

test('uses HTTP/2 only for a client that offers nothing else', async () => {
  for (const slot of [BOTH, H1]) {
    const socket = await clients.socket(slot, NAME, { ALPNProtocols: ['h2', 'http/1.1'] });
    assert.equal(socket.alpnProtocol, 'http/1.1');
    assert.equal(await new Talk(socket).status('POST /', HOST), 200);
  }
  for (const slot of [BOTH, H1, H2]) {
    const session = await clients.session(slot, NAME);
    for (const headers of [{}, { ':method': 'POST' }]) assert.equal(await statusOf(session, headers), 200);
    assert.equal(await statusOf(session, { ':path': '/other' }), 403);
  }
  const seen = [BOTH, H1, H2].map((slot) => servers[slot]!.seen.splice(0));
  const versions = seen.map((requests) => requests.map(({ version }) => version).join());
  assert.deepEqual(versions, ['1.1,2.0,2.0', '1.1,1.1,1.1', '2.0,2.0']);
  assert.ok(seen.flat().every(({ headers }) => headers.includes('x-api-key: sk-1')));
});

test('tells a client with HTTP/1.1 that the server speaks only HTTP/2', async () => {
  const { status, body } = await (await clients.talk(H2, NAME)).send(requestText('GET /', HOST)).response();
  assert.equal(status, 503);
  assert.match(body, /speaks only HTTP\/2/);
  assert.match((await rig.record((record) => record.status === 503)).reason ?? '', /speaks only HTTP\/2/);
});

test('passes each part of a streamed request and answer before the next one exists', async () => {
  for (const slot of [H1, BOTH]) {
    const talk = (await clients.talk(slot, NAME)).send(
      requestText('POST /stream', HOST, 'Transfer-Encoding: chunked'),
    );
    assert.match(await talk.read(/first/), /^HTTP\/1.1 200/);
    assert.match(await talk.send('6\r\nsecond\r\n').read(/second/), /second/);
    const stream = (await clients.session(slot, NAME)).request({ ':method': 'POST', ':path': '/stream' });
    assert.deepEqual(await once(stream.setEncoding('utf8'), 'data'), ['first\n']);
    stream.write('second');
    assert.deepEqual(await once(stream, 'data'), ['second']);
    stream.on('error', () => undefined).close();
  }
});

test('passes a large body in both directions, and all of it before the connection closes', async () => {
  const body = 'x'.repeat(3_000_000);
  const head = requestText('POST /stream', HOST, `Content-Length: ${body.length}`, 'Connection: close');
  const answer = await (await clients.talk(H1, NAME)).send(head + body).read();
  const content = answer.slice(answer.indexOf('first\n') + 6).replaceAll(/\r\n[\da-f]+\r\n/gi, '');
  assert.equal(content.trim().length, body.length);
  for (const slot of [H1, H2]) {
    const session = await clients.session(slot, NAME);
    // with a window of 64 KiB, the client's updates of it can be stuck behind its body
    session.settings({ initialWindowSize: 2 * body.length });
    session.setLocalWindowSize(2 * body.length);
    const stream = session.request({ ':method': 'POST', ':path': '/stream' });
    assert.equal((await text(stream.end(body))).length, 'first\n'.length + body.length);
  }
});

longTest('passes megabytes in both directions at once for the https client of Node.js', async () => {
  const socket = await clients.socket(BOTH, NAME, { ALPNProtocols: ['h2', 'http/1.1'] });
  const request = httpRequest({
    method: 'POST',
    path: '/stream',
    host: NAME,
    createConnection: () => socket,
  });
  const [response] = (await once(request.end('x'.repeat(16_000_000)), 'response')) as [IncomingMessage];
  assert.equal((await text(response)).length, 'first\n'.length + 16_000_000);
});

test('passes calls of gRPC with streams and trailers, and denies others with status 7', async (context) => {
  const same = (bytes: Buffer): Buffer => bytes;
  const server = new grpc.Server();
  const get: grpc.handleUnaryCall<Buffer, Buffer> = (call, reply) =>
    reply(null, Buffer.from(call.metadata.get('x-api-key').join()));
  const watch: grpc.handleBidiStreamingCall<Buffer, Buffer> = (call) =>
    void call
      .on('data', (bytes: Buffer) => call.write(bytes))
      .on('end', () => call.emit('error', { code: 9, details: 'in a trailer' }));
  for (const name of ['Get', 'Delete']) server.register(`/shop.Cart/${name}`, get, same, same, 'unary');
  server.register('/shop.Cart/Watch', watch, same, same, 'bidi');
  const pair = { private_key: Buffer.from(pem), cert_chain: Buffer.from(pem) };
  const injector = server.createConnectionInjector(grpc.ServerCredentials.createSsl(null, [pair]));
  await rig.serve(
    GRPC,
    createServer((socket) => injector.injectConnection(socket)),
  );
  const client = new grpc.Client(
    `${SERVER}:${portOf(GRPC)}`,
    grpc.credentials.createSsl(Buffer.from(weir.root)),
    {
      ...{
        'grpc.enable_http_proxy': 0,
        'grpc.ssl_target_name_override': NAME,
        'grpc.default_authority': NAME,
      },
    },
  );
  context.after(() => [client.close(), server.forceShutdown()]);
  const call = (name: string): Promise<unknown> =>
    new Promise((resolve) =>
      client.makeUnaryRequest(`/shop.Cart/${name}`, same, String, Buffer.from('hi'), (error, value) =>
        resolve(error === null ? value : [error.code, error.details]),
      ),
    );
  assert.match(String(await call('Delete')), /^7,Access denied\. weir: .* POST \S+\/shop\.Cart\/Delete$/);
  assert.equal(await call('Get'), 'sk-1');
  const stream = client.makeBidiStreamRequest('/shop.Cart/Watch', same, String);
  for (const message of ['one', 'two']) {
    stream.write(Buffer.from(message));
    assert.deepEqual(await once(stream, 'data'), [message]);
  }
  const [{ code, details }] = (await once(stream.end(), 'error')) as [grpc.ServiceError];
  assert.deepEqual([code, details], [9, 'in a trailer']);
  assert.equal((await rig.record((record) => pathOf(record) === '/shop.Cart/Get')).protocol, 'gRPC');
});

/** Answers the first message of a WebSocket with the key that the server has got. */
function answerSocket({ headers }: IncomingMessage, socket: Duplex): void {
  const accept = createHash('sha1').update(
    `${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`,
  );
  const lines = [
    'Connection: Upgrade',
    'Upgrade: websocket',
    `Sec-WebSocket-Accept: ${accept.digest('base64')}`,
  ];
  socket.write(['HTTP/1.1 101 Switching Protocols', ...lines, '', ''].join('\r\n'));
  socket.once('data', () => socket.end(`\x81\x04${String(headers['x-api-key'])}`, 'latin1'));
}

test('passes the WebSocket of Node.js and of Python to a server that prefers HTTP/2', async () => {
  servers[BOTH]?.server.on('upgrade', answerSocket);
  const node = `require('dns').lookup = (_, { all }, done) => all ? done(null, [{ address: '${SERVER}', family: 4 }]) : done(null, '${SERVER}', 4);
    const socket = new WebSocket('wss://${NAME}:${portOf(BOTH)}/socket');
    socket.onopen = () => socket.send('hi');
    socket.onmessage = ({ data }) => (console.log(data), process.exit());`;
  const python = `import asyncio, ssl, websockets
async def main():
    socket = await websockets.connect('wss://${NAME}/socket', host='${SERVER}', port=${portOf(BOTH)},
        server_hostname='${NAME}', ssl=ssl.create_default_context(cafile='${ROOT}'))
    await socket.send('hi')
    print(await socket.recv())
asyncio.run(main())`;
  const flags = ['--experimental-websocket', '--no-warnings', '-e', node];
  assert.equal(await run('env', `NODE_EXTRA_CA_CERTS=${ROOT}`, process.execPath, ...flags), 'sk-1\n');
  assert.equal(await run('/usr/bin/python3', '-c', python), 'sk-1\n');
});

test('tells how to trust the authority if curl, Python or Node.js reject the certificate', async () => {
  const [port, curl] = [portOf(BOTH), ['-sS', '--resolve', `${NAME}:${portOf(BOTH)}:${SERVER}`]];
  const python = `import socket, ssl
ssl.create_default_context().wrap_socket(socket.create_connection(('${SERVER}', ${port})), server_hostname='${NAME}')`;
  const node = (options: object): Promise<string> =>
    clients.socket(BOTH, NAME, { ca: world.root, ...options }).then(() => 'connected', String);
  const attempts = [
    () => run('curl', ...curl, `https://${NAME}:${port}`),
    () => run('curl', ...curl, '--tls-max', '1.2', `https://${NAME}:${port}`),
    () => run('/usr/bin/python3', '-c', python),
    ...[{}, { ALPNProtocols: ['h2'] }].flatMap((protocols) =>
      ['TLSv1.2', 'TLSv1.3'].map((maxVersion) => () => node({ ...protocols, maxVersion })),
    ),
  ];
  for (const attempt of attempts) {
    assert.match(await attempt(), /certificate/);
    const { request, verdict, reason, server } = await rig.record((each) => each.request.kind === 'tls');
    assert.deepEqual(
      [request, verdict, reason, server.address],
      [{ kind: 'tls', serverName: NAME }, 'denied', UNTRUSTED, SERVER],
    );
  }
});

test('gives no such advice for a connection that had a request, or for another failure', async () => {
  const [talk, session] = [await clients.talk(BOTH, NAME), await clients.session(BOTH, NAME)];
  assert.deepEqual([await talk.status('GET /', HOST), await statusOf(session)], [200, 200]);
  const unused = await clients.session(BOTH, NAME);
  await once(unused, 'remoteSettings');
  clients.close();
  await assert.rejects(clients.socket(BOTH, NAME, { maxVersion: 'TLSv1.2', ciphers: 'AES128-SHA' }));
  const { reason } = await rig.record(({ request }) => request.kind === 'tls');
  assert.match(reason ?? '', /handshake with the client failed: no shared cipher/);
  await (await clients.talk(BOTH, NAME)).status('GET /last', HOST);
  await rig.record((record) => pathOf(record) === '/last');
  assert.deepEqual(
    rig.records.filter((record) => record.reason !== undefined),
    [],
  );
});
