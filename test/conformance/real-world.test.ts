/** Requests and answers that are unusual or not quite valid, and that real programs send. */
import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { after, beforeEach, test } from 'node:test';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { ENGINE, httpSlot, pathOf, ProxyRig, requestText } from '../api/requests-rig.ts';

enterOwnNamespace();
const WEB = 1;
const rig = await ProxyRig.start([WEB]);
after(() => rig[Symbol.asyncDispose]());
const onlyHaproxy = { skip: ENGINE === 'envoy' && 'docs/reference/envoy.md lists what Envoy refuses' };

/** What has reached the server, which accepts any bytes. */
let seen = '';
let headers: string[] = [];
await rig.serve(
  WEB,
  createServer((socket) =>
    socket.setEncoding('utf8').on('data', (data: string) => {
      seen += data;
      if (/ HTTP\/1\.\d\r\n/.test(data))
        socket.write(['HTTP/1.1 200 OK', ...headers, 'Content-Length: 0', '', ''].join('\r\n'));
    }),
  ),
);

beforeEach(async () => {
  [seen, headers] = ['', []];
  await rig.engine.apply([httpSlot(WEB, {})]);
});

test('passes a body with any method in HTTP/1.0, as nginx sends it', async () => {
  for (const method of ['DELETE', 'GET']) {
    const request = `${method} /a HTTP/1.0\r\nHost: api\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}`;
    assert.equal((await rig.connect(WEB).send(request).response()).status, 200);
    assert.ok(seen.endsWith('\r\n\r\n{}'), seen);
  }
});

test('passes a target with raw UTF-8, and applies rules to it', onlyHaproxy, async () => {
  assert.equal(await rig.connect(WEB).status('GET /suche?q=größe'), 200);
  assert.match(seen, /^GET \/suche\?q=größe /);
  await rig.engine.apply([httpSlot(WEB, { path: '/größe' })]);
  assert.equal(await rig.connect(WEB).status('GET /größe'), 200);
  assert.equal(await rig.connect(WEB).status('GET /grüße'), 403);
  assert.equal((await rig.record((record) => pathOf(record) === '/grüße')).verdict, 'denied');
});

test('passes requests and answers with 1,000 headers', async () => {
  headers = Array.from({ length: 1000 }, (_, at) => `X-${at}: ${at}`);
  await rig.engine.apply([httpSlot(WEB, { headers: ['X-999: 999'] })]);
  const { status, head } = await rig
    .connect(WEB)
    .send(requestText('GET /', ...headers))
    .response();
  assert.deepEqual([status, head.match(/^x-\d+: /gim)?.length], [200, 1000]);
});

test('passes an answer with a space in the name of a header', onlyHaproxy, async () => {
  headers = ['Last Modified: never'];
  assert.equal(await rig.connect(WEB).status('GET /'), 200);
});

test('passes no header or version that a server could read in another way', async () => {
  for (const request of [
    requestText('POST /', 'Transfer-Encoding : chunked'),
    requestText('POST /', 'Content-Length\t: 5'),
    requestText('POST /', 'X\rContent-Length: 5'),
    requestText('GET /', 'X-A: 1\0'),
    requestText('GET /', 'Host : admin', 'Host: api'),
    'GET / HTTP/1.01\r\nHost: api\r\n\r\n',
  ]) {
    const { status } = await rig.connect(WEB).send(request).response();
    // HAProxy 3.4 removes a header with such a name
    if (status === 200)
      assert.match(seen, /^\w+ \/ HTTP\/1.1\r\nHost: api\r\n(content-length: 0\r\n)?\r\n$/i, request);
    else assert.deepEqual([Math.floor(status / 100), seen], [4, ''], request);
    seen = '';
  }
});

test('passes a target with an authority only if that is its host', onlyHaproxy, async () => {
  for (const [line = '', host] of [
    ['GET http://admin/', 'api'],
    ['GET http://api:81/', 'api:80'],
    ['GET http://api.admin/', 'api'],
    ['GET http://api@admin/', 'api'],
    [String.raw`GET http://admin\@api/`, 'api'],
    ['CONNECT admin:80', 'api:80'],
  ])
    assert.equal(await rig.connect(WEB).status(line, `Host: ${host}`), 400, line);
  assert.equal(seen, '');
  for (const [line = '', host] of [
    ['GET http://API/', 'api'],
    ['GET http://api:81/?a', 'api:81'],
    ['GET http://[fd00::1]:81/', '[fd00::1]:81'],
    ['CONNECT api:443', 'api'],
    ['OPTIONS *', 'api'],
  ])
    assert.equal(await rig.connect(WEB).status(line, `Host: ${host}`), 200, line);
});

test('answers a script that closes its sending side after the request, as nc does', onlyHaproxy, async () => {
  for (let round = 0; round < 20; round++) {
    const talk = rig.connect(WEB);
    talk.socket.end('GET / HTTP/1.0\r\nHost: api\r\n\r\n');
    assert.equal((await talk.response()).status, 200);
  }
});
