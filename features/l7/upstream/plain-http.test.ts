import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { servePlainHttp } from './plain-http.ts';

const HOST = 'Host: a.example\r\n';
const GET = `GET /a HTTP/1.1\r\n${HOST}`;

async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

/** Sends one request to a proxy that answers with `reply`. */
async function exchange(head: string, reply: string): Promise<Record<'sent' | 'answer' | 'failure', string>> {
  const result = { sent: '', answer: '', failure: '' };
  const upstream = createServer((socket) => {
    socket.on('error', () => {}).on('data', (bytes) => (result.sent += bytes.toString()));
    socket.once('data', () => socket.end(reply));
  });
  const proxy = { host: '127.0.0.1', port: await portOf(upstream), credentials: 'me:hush' };
  const connector = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) =>
    servePlainHttp(socket, {
      ...{ name: 'a.example', port: 80, proxy, onSuccess: () => {} },
      onFailure: ({ reason }) => (result.failure = reason),
    }),
  );
  result.answer = await text(connect(await portOf(connector), '127.0.0.1').end(`${head}\r\n`)).catch(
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
