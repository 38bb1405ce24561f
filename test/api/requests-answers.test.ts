/** Servers that do not answer, stop in an answer, or answer before the end of a request. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, beforeEach, test } from 'node:test';
import type { HttpRule } from '../../policy/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { isLong } from '../support/long.ts';
import { CLIENT, haproxyVersion, httpSide, httpSlot, OTHER_CLIENT, pathOf } from './requests-rig.ts';
import { portOf, ProxyRig, SERVER, until } from './requests-rig.ts';
import { Clients, resolved, siteSlot, statusOf, weir, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [PLAIN, PLAIN_H2, H1, H2, UNTRUSTED, ENDING] = [1, 2, 513, 514, 515, 516];
const rig = await ProxyRig.start([PLAIN, PLAIN_H2, H1, H2, UNTRUSTED, ENDING]);
await rig.reopen({ roots: () => world.root });
after(() => rig[Symbol.asyncDispose]());
const clients = new Clients();
const IS_OLD = haproxyVersion().startsWith('2.');
const HIDES_CUTS = IS_OLD || haproxyVersion().startsWith('3.1.');
const NAME = 'api.test';
const seen: { url: string; from: string; headers: string }[] = [];

function answer(request: http2.Http2ServerRequest, response: http2.Http2ServerResponse): void {
  const { url, socket, stream } = request.on('error', () => undefined);
  seen.push({
    url,
    from: `${socket.remoteAddress} ${socket.remotePort}`,
    headers: request.rawHeaders.join(),
  });
  const close = (): void => void (stream?.session ?? socket).destroy();
  if (url === '/early') return void response.writeHead(413).end('too large');
  request.resume().on('end', () => {
    if (url === '/reset' && stream !== undefined) stream.close(2);
    else if (url.endsWith('/close') || url === '/reset') close();
    else if (url === '/cut') response.write('part', () => setTimeout(close, 50));
    else if (url === '/ok?parts') response.write('first', () => setTimeout(() => response.end('last'), 50));
    else if (url === '/ok?large') response.write(Buffer.alloc(1_000_000), () => response.end());
    else response.end('ok');
  });
}

const [pem, foreign] = [await world.sign(NAME), await weir.sign(NAME)];
await rig.serve(PLAIN, createServer(answer as never));
await rig.serve(PLAIN_H2, http2.createServer(answer));
await rig.serve(H1, https.createServer({ cert: pem, key: pem }, answer as never));
await rig.serve(H2, http2.createSecureServer({ cert: pem, key: pem, allowHTTP1: true }, answer));
await rig.serve(UNTRUSTED, http2.createSecureServer({ cert: foreign, key: foreign }, answer));
const RULE = { path: String.raw`/(ok|close|reset|cut|early)(\?.*)?` };
/** Requests under this rule take the detour through the checker, and the server treats them as the others. */
const CHECKED: HttpRule = {
  method: 'POST',
  path: '/checked/.*',
  body: { kind: 'graphql', operations: ['query'] },
};
const QUERY = ['-d', '{"query":"{ a }"}'];
const site = {
  names: [await resolved(NAME)],
  headers: [{ secret: 'key', name: 'x-api-key', value: 'sk-1' }],
  egress: httpSide([RULE, CHECKED]),
};
await rig.engine.apply([
  ...[PLAIN, PLAIN_H2].map((slot) => httpSlot(slot, RULE, CHECKED)),
  ...[H1, H2, UNTRUSTED, ENDING].map((slot) => siteSlot(slot, site)),
]);
const [ROOT, LARGE] = [join(rig.folder, 'root.crt'), join(rig.folder, 'large')];
writeFileSync(ROOT, weir.root);
writeFileSync(LARGE, Buffer.alloc(5_000_000));
const UPLOAD = ['-H', 'Expect:', '--data-binary', `@${LARGE}`];

beforeEach(() => clients.close());

function run(program: string, ...parameters: string[]): Promise<string> {
  const options = { env: { PATH: process.env['PATH'] } };
  return new Promise((resolve) => execFile(program, parameters, options, (_, out) => resolve(out.trim())));
}

/** Requests the paths on one connection. Returns the status and curl's exit code for the last one. */
async function curl(slot: number, paths: string[], ...options: string[]): Promise<string> {
  const origin = `${slot < H1 ? 'http' : 'https'}://${NAME}:${portOf(slot)}`;
  const output = await run(
    'curl',
    ...['-sm20', '--cacert', ROOT, '--resolve', `${NAME}:${portOf(slot)}:${SERVER}`, ...options],
    ...['-w', String.raw`\n%{http_code} %{exitcode}\n`, ...paths.map((path) => origin + path)],
  );
  return output.split('\n').at(-1) ?? '';
}

/** Waits for the records that the proxy has logged so far. */
async function awaitRecords(): Promise<void> {
  await rig.connect(PLAIN).status('GET /last');
  await rig.record((record) => pathOf(record) === '/last');
}

async function forgetRequests(): Promise<void> {
  await awaitRecords();
  seen.length = rig.records.length = 0;
}

/** Returns how often the server has got the last path, after it has checked that each time has a record. */
async function arrivals(slot: number, paths: string[], ...options: string[]): Promise<number> {
  await forgetRequests();
  await curl(slot, paths, ...options);
  const what = `${slot} ${paths.join()} ${options.join(' ')}`;
  const count = seen.filter(({ url }) => url === paths.at(-1)).length;
  const records = () => rig.records.filter((record) => pathOf(record) === paths.at(-1));
  // HAProxy sends a 502 before it logs it, so another thread can log a later request first. The second wait only
  // brings in surplus records.
  await until(`${count} records of ${what}`, () => records().length >= count);
  await awaitRecords();
  const expected = ['allowed', slot < H1 ? undefined : ['key']];
  assert.deepEqual(
    records().map(({ verdict, secrets }) => [verdict, secrets]),
    Array.from({ length: count }, () => expected),
    what,
  );
  return count;
}

test('a request that the server leaves without an answer arrives as often as without a proxy', async () => {
  for (const slot of [PLAIN, H1, H2])
    for (const options of [[], ['-d', 'pay']]) {
      assert.equal(await arrivals(slot, ['/close'], ...options), 1, `${slot}`);
      // curl repeats a request once if a used connection ends
      assert.equal(await arrivals(slot, ['/ok', '/close'], ...options), 2, `${slot}`);
    }
  assert.equal(await arrivals(H2, ['/close'], ...UPLOAD), 1);
});

test('a request whose body is checked has one record too if it gets no answer', async () => {
  for (const slot of [PLAIN, H1, H2]) {
    assert.equal(await arrivals(slot, ['/checked/close'], ...QUERY), 1, `${slot}`);
    assert.equal(await arrivals(slot, ['/checked/ok', '/checked/close'], ...QUERY), 2, `${slot}`);
  }
  assert.ok((await arrivals(PLAIN_H2, ['/checked/close'], '--http2-prior-knowledge', ...QUERY)) > 0);
});

test("a request whose body is checked has its client's address, a used connection, and no header of the proxy", async () => {
  for (const [slot, ...options] of [[PLAIN], [H1], [H2], [PLAIN_H2, '--http2-prior-knowledge']] as const) {
    seen.length = 0;
    const paths = Array.from({ length: options.length > 0 ? 1 : 3 }, () => '/checked/ok');
    assert.equal(await curl(slot, paths, ...QUERY, ...options, '--interface', OTHER_CLIENT), '200 0');
    assert.deepEqual(
      [...new Set(seen.map(({ from }) => from))].map((end) => /10[\d.]+/.exec(end)?.[0]),
      [OTHER_CLIENT],
    );
    for (const { headers } of seen) assert.doesNotMatch(headers, /weir/i);
  }
});

test('a denied POST has one record, and also has one if its client leaves before the end of the body', async () => {
  await forgetRequests();
  assert.equal(await curl(H1, ['/denied/graphql'], ...QUERY), '403 0');
  assert.match(await curl(H1, ['/left/graphql'], '-m1', '-dx', '-H', 'Content-Length: 9'), /^000 /);
  assert.equal((await rig.record((record) => pathOf(record) === '/left/graphql')).verdict, 'denied');
  const { request } = await rig.record((record) => pathOf(record) === '/denied/graphql');
  assert.deepEqual(request.kind === 'http' && request.body, { kind: 'graphql', operations: ['query'] });
  assert.ok(
    !rig.records.some((record) => pathOf(record) === '/denied/graphql' && record.request !== request),
  );
});

test("a client cannot write the checker's answer", async () => {
  const forged = ['-H', 'weir-check: | graphql query |', '-d', '{"query":"mutation { a }"}'];
  for (const slot of [PLAIN, H1]) assert.equal(await curl(slot, ['/checked/ok'], ...forged), '403 0');
});

test('records each request with HTTP/2 that gets no answer', async () => {
  assert.ok((await arrivals(PLAIN_H2, ['/close'], '--http2-prior-knowledge', '-dx')) > 0);
  for (const path of ['/close', '/reset']) {
    const session = await clients.session(H2, NAME);
    assert.equal(await statusOf(session, { ':path': '/ok' }), 200);
    assert.notEqual(await statusOf(session, { ':method': 'POST', ':path': path }), 200);
    const record = await rig.record((each) => pathOf(each) === path && each.server.port === portOf(H2));
    assert.deepEqual([record.verdict, record.secrets], ['allowed', ['key']]);
  }
});

test("a request has its client's address, a used connection, and no header of the proxy", async () => {
  seen.length = 0;
  for (const from of [CLIENT, OTHER_CLIENT])
    assert.equal(await curl(H1, ['/ok', '/ok'], '-dx', '--interface', from), '200 0');
  const ends = [...new Set(seen.map(({ from }) => from))];
  assert.deepEqual(
    ends.map((end) => /10[\d.]+/.exec(end)?.[0]),
    [CLIENT, OTHER_CLIENT],
  );
  for (const { headers } of seen) assert.doesNotMatch(headers, /weir|close/i);
});

test('no parallel POST fails when the server ends each connection after a few requests', async () => {
  const server = http2.createSecureServer({ cert: pem, key: pem, allowHTTP1: true });
  const counts = new Map<number | undefined, number>();
  server.on('request', (request, response) => {
    const count = (counts.get(request.socket.remotePort) ?? 0) + 1;
    counts.set(request.socket.remotePort, count);
    if (count % 5 === 0 && request.stream !== undefined) request.stream.session?.close();
    else if (count % 5 === 0) response.setHeader('connection', 'close');
    request.resume().on('end', () => response.end());
  });
  await rig.serve(ENDING, server);
  const total = isLong ? 200 : 60;
  const origin = `${NAME}:${portOf(ENDING)}`;
  const statuses = await run(
    'curl',
    ...['-sZ', '--parallel-max', '20', '--cacert', ROOT, '--resolve', `${origin}:${SERVER}`, '-dx'],
    ...['-w', String.raw`%{http_code}\n`, `https://${origin}/ok?[1-${total}]`],
  );
  assert.deepEqual(statuses.split('\n'), Array(total).fill('200'));
});

test('a POST with HTTP/2 to a server that is not trusted has the reason in its record', async () => {
  assert.equal(
    await statusOf(await clients.session(UNTRUSTED, NAME), { ':method': 'POST', ':path': '/ok' }),
    503,
  );
  const { verdict, reason, secrets } = await until('the record', () =>
    rig.records.find(({ status }) => status === 503),
  );
  assert.deepEqual([verdict, secrets], ['denied', undefined]);
  assert.match(reason ?? '', /not trusted/);
});

test('an answer that the server has cut is an error for the client', async () => {
  for (const slot of [PLAIN, H1, H2])
    for (const options of [[], ['-dx']]) assert.equal(await curl(slot, ['/cut'], ...options), '200 18');
});

test('an answer that the server has cut is an error for a client with only HTTP/2', async () => {
  assert.equal(await curl(PLAIN_H2, ['/cut'], '--http2-prior-knowledge'), HIDES_CUTS ? '504 0' : '200 92');
  for (const slot of [H1, H2]) {
    const stream = (await clients.session(slot, NAME)).request({ ':path': '/cut' });
    const [[head], body] = await Promise.all([once(stream, 'response'), text(stream).catch(() => undefined)]);
    if (HIDES_CUTS) assert.match(`${head[':status']} ${body}`, /^504 weir: .*use HTTP\/1\.1/);
    else assert.notEqual(stream.rstCode, http2.constants.NGHTTP2_NO_ERROR);
  }
});

test('a client with only HTTP/2 gets a whole answer without a length, or the reason why it cannot', async () => {
  await forgetRequests();
  assert.equal(await curl(PLAIN_H2, ['/ok?parts'], '--http2-prior-knowledge'), '200 0');
  assert.equal((await rig.record(({ status }) => status === 200)).reason, undefined);
  assert.equal(
    await curl(PLAIN_H2, ['/ok?large'], '--http2-prior-knowledge'),
    HIDES_CUTS ? '504 0' : '200 0',
  );
  if (HIDES_CUTS)
    assert.match((await rig.record(({ status }) => status === 504)).reason ?? '', /no Content-Length/);
  assert.equal(await curl(H1, ['/ok?large']), '200 0');
});

/** Python sends the whole body before it reads. */
function python(slot: number, path: string): Promise<string> {
  const wrap = `ssl.create_default_context(cafile='${ROOT}').wrap_socket(client.sock, server_hostname='${NAME}')`;
  return run(
    '/usr/bin/python3',
    '-c',
    `import http.client, ssl
client = http.client.HTTPConnection('${SERVER}', ${portOf(slot)}, timeout=20)
client.connect()
${slot < H1 ? '' : `client.sock = ${wrap}`}
try:
    client.request('POST', '${path}', bytes(20_000_000), {'Host': '${NAME}'})
    print(client.getresponse().status)
except Exception as error: print(repr(error))`,
  );
}

test('a client that is still sending a denied upload gets status 403, and the server nothing', async () => {
  await forgetRequests();
  assert.deepEqual([await python(PLAIN, '/denied'), await python(H1, '/denied')], ['403', '403']);
  for (const options of [[], ['-XPUT'], ['--http1.1', '-H', 'Transfer-Encoding: chunked']])
    assert.equal(await curl(H2, ['/denied'], ...options, ...UPLOAD), '403 0');
  if (IS_OLD) assert.equal(await curl(PLAIN_H2, ['/denied'], '--http2-prior-knowledge', ...UPLOAD), '403 0');
  await until('the records', () => rig.records.length >= 5);
  for (const { verdict, status, secrets, request } of rig.records)
    assert.deepEqual([verdict, status, secrets, request.kind], ['denied', 403, undefined, 'http']);
  assert.deepEqual([seen, pathOf(rig.records[0]!)], [[], '/denied']);
  assert.ok(rig.records.some(({ request }) => request.kind === 'http' && request.method === 'PUT'));
});

test('a client that is still uploading gets the early answer of a server that reads on', async () => {
  for (const slot of [PLAIN, H1]) assert.equal(await python(slot, '/early'), '413');
  assert.equal(await curl(H1, ['/early'], ...UPLOAD), '413 0');
});
