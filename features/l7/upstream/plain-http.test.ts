import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { listenAnywhere } from '../../../base/core/port.test-support.ts';
import { End, settled } from '../sockets.test-support.ts';
import { servePlainHttp } from './plain-http.ts';
import { connectionTo } from './target.test-support.ts';

const HOST = 'Host: a.example\r\n';
const GET = `GET /a HTTP/1.1\r\n${HOST}`;

/** Sends one request to a proxy that answers with `reply`. */
async function exchange(head: string, reply: string): Promise<Record<'sent' | 'answer' | 'failure', string>> {
  const result = { sent: '', answer: '', failure: '' };
  const upstream = createServer((socket) => {
    socket.on('error', () => {}).on('data', (bytes) => (result.sent += bytes.toString()));
    socket.once('data', () => socket.end(reply));
  });
  const proxy = { host: '127.0.0.1', port: await listenAnywhere(upstream), credentials: 'me:hush' };
  const connector = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) =>
    servePlainHttp(socket, {
      ...{ name: 'a.example', port: 80, proxy, onSuccess: () => {} },
      onFailure: ({ reason }) => (result.failure = reason),
    }),
  );
  result.answer = await text(connect(await listenAnywhere(connector), '127.0.0.1').end(`${head}\r\n`)).catch(
    () => 'reset',
  );
  await Promise.all([connector, upstream].map((server) => once(server.close(), 'close')));
  return result;
}

test("a request gets the site's URL and weir's credentials in place of those of the client", async () => {
  const head = `GET http://b.example/a HTTP/1.1\r\n${HOST}Proxy-Authorization: own\r\nTrailer: x\r\n`;
  const { sent, answer } = await exchange(
    head,
    'HTTP/1.1 404 No\r\nTrailer: x\r\nContent-Length: 2\r\n\r\nno',
  );
  assert.equal(
    sent,
    `GET http://a.example/a HTTP/1.1\r\n${HOST}Connection: close\r\nProxy-Authorization: Basic bWU6aHVzaA==\r\n\r\n`,
  );
  assert.match(answer, /^HTTP\/1.1 404 .*\r\nno$/s);
});

test('an error page of the proxy is replaced and reported, because it may quote the credentials', async () => {
  const { answer, failure } = await exchange(
    GET,
    'HTTP/1.1 403 hush\r\nX-Squid-Error: ERR_ACCESS_DENIED 0\r\n\r\nhush',
  );
  assert.match(failure, /answers 403 Forbidden for a\.example:80$/);
  assert.ok(answer.includes(`weir: ${failure}`) && !answer.includes('hush'));
});

test('TRACE and a request for another host do not reach the proxy', async () => {
  for (const head of [`TRACE / HTTP/1.1\r\n${HOST}`, 'GET / HTTP/1.1\r\nHost: b.example\r\n']) {
    const { sent, answer } = await exchange(head, '');
    assert.equal(sent, '');
    assert.match(answer, /^HTTP\/1.1 (501|421)/);
  }
});

test('a proxy that demands NTLM, sends no HTTP or closes is named with that reason', async () => {
  const replies = {
    'HTTP/1.1 407 No\r\nProxy-Authenticate: NTLM\r\n\r\n': /demands NTLM/,
    'SSH-2.0\r\n': /no valid HTTP answer/,
    '': /closed the connection without an answer/,
  };
  for (const [reply, reason] of Object.entries(replies)) {
    const { answer, failure } = await exchange(GET, reply);
    assert.match(failure, reason);
    assert.match(answer, /^HTTP\/1.1 502/);
  }
});

test('a WebSocket gets a tunnel, in which its request is unchanged', async () => {
  const head = `${GET}Connection: Upgrade\r\nUpgrade: websocket\r\n`;
  const { sent, answer } = await exchange(head, 'HTTP/1.1 200 OK\r\n\r\nof the site');
  assert.ok(sent.startsWith('CONNECT a.example:80 ') && sent.endsWith(`\r\n\r\n${head}\r\n`), sent);
  assert.equal(answer, 'of the site');
});

test('the host may have another case, a final dot or port 80, or be absent, and the target must be a path', async () => {
  const lines = {
    'GET http://a.example HTTP/1.0\r\n': 'GET http://a.example/ HTTP/1.1',
    'GET /?a HTTP/1.1\r\nHost: A.example.:80\r\n': 'GET http://a.example/?a HTTP/1.1',
    'GET / HTTP/1.1\r\nHost: a.example:81\r\n': '',
    [`OPTIONS * HTTP/1.1\r\n${HOST}`]: '',
    'GET / HTTP/1.1\r\nHost: b.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n': '',
  };
  for (const [head, line] of Object.entries(lines))
    assert.equal((await exchange(head, 'HTTP/1.1 204 No Content\r\n\r\n')).sent.split('\r\n')[0], line);
});

test("only the proxy's own errors and a switch of the protocol are replaced", async () => {
  const statuses = {
    '200 OK\r\nServer: squid': [200, false],
    '403 No\r\nServer: nginx': [403, false],
    '403 No\r\nServer: tinyproxy/1.11': [403, true],
    '503 No\r\nServer: squid': [502, true],
    '101 Other': [502, true],
    '101 Other\r\nConnection: Upgrade\r\nUpgrade: other': [502, true],
  };
  for (const [reply, expected] of Object.entries(statuses)) {
    const { answer, failure } = await exchange(GET, `HTTP/1.1 ${reply}\r\nContent-Length: 0\r\n\r\n`);
    assert.deepEqual([Number(answer.slice(9, 12)), failure !== ''], expected, reply);
  }
});

test('both bodies are passed on as they arrive, and an answer that breaks off does not look complete', async (context) => {
  const { client, socket, proxy, target, outcomes } = await connectionTo(context);
  servePlainHttp(socket, target);
  client.socket.write(`POST / HTTP/1.1\r\n${HOST}Content-Length: 4\r\n\r\nbody`);
  const server = new End(await proxy.next());
  assert.doesNotMatch(await server.matching(/body$/), /Proxy-Authorization/);
  server.socket.write('HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n');
  await client.matching(/^HTTP\/1.1 200/);
  server.socket.write('4\r\npart\r\n');
  await client.matching(/part\r\n$/);
  server.socket.resetAndDestroy();
  await client.outcome;
  assert.deepEqual([client.text.endsWith('part\r\n'), outcomes], [true, ['success']]);
});

test('a client that gives up ends its request to the proxy, which is no failure', async (context) => {
  const { client, socket, proxy, target, outcomes } = await connectionTo(context);
  servePlainHttp(socket, target);
  client.socket.write(`${GET}\r\n`);
  const server = new End(await proxy.next());
  client.socket.resetAndDestroy();
  await server.outcome;
  await settled();
  assert.deepEqual(outcomes, []);
});

test('a request for which Node.js throws ends only its connection', async (context) => {
  const { client, socket, target } = await connectionTo(context);
  servePlainHttp(socket, { ...target, name: 'not valid' });
  client.socket.write('GET / HTTP/1.0\r\n\r\n');
  await client.outcome;
  assert.equal(client.text, '');
});
