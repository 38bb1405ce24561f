import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { End, settled, socketPair } from '../sockets.test-support.ts';
import { connectTo, errorProblem } from './proxy-request.ts';
import { type Accepted, connectionTo } from './target.test-support.ts';
import { reset, tunnel } from './tunnel.ts';

const OK = 'HTTP/1.1 200 OK\r\n\r\n';

/** Resolves when the proxy has the request for the tunnel. */
async function requested(context: TestContext, credentials?: string): Promise<Accepted & { server: End }> {
  const accepted = await connectionTo(context, credentials);
  tunnel(accepted.socket, accepted.target, Buffer.from('first '));
  const server = new End(await accepted.proxy.next());
  await server.matching(/\r\n\r\n/);
  return { ...accepted, server };
}

test('a tunnel passes all bytes for any time, and each direction ends by itself', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { client, server, outcomes } = await requested(context);
  const head = 'CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\nConnection: keep-alive\r\n\r\n';
  assert.equal(server.text, head);
  server.socket.write(`${OK}early `);
  await client.matching(/early/);
  context.mock.timers.tick(60_000);
  client.socket.end('request');
  assert.deepEqual([await server.outcome, server.text], ['end', `${head}first request`]);
  server.socket.end('answer');
  assert.deepEqual([await client.outcome, client.text, outcomes], ['end', 'early answer', ['success']]);
});

test('a reset of either side of a tunnel reaches the other as a reset', async (context) => {
  for (const [from, to] of [
    ['client', 'server'],
    ['server', 'client'],
  ] as const) {
    const ends = await requested(context);
    ends.server.socket.write(OK);
    await ends.server.matching(/first/);
    ends[from].socket.resetAndDestroy();
    assert.equal(await ends[to].outcome, 'ECONNRESET');
  }
});

test('a refusal resets the client, and is explained without any text of the proxy', async (context) => {
  const wrong = 'it does not accept the user or the password';
  const cases: [reply: string, credentials: string | undefined, outcome: string][] = [
    ['403 hush', 'me:hush', 'site: answers 403 Forbidden for a.example:443'],
    ['401 hush', 'me:hush', `credentials: answers 401: ${wrong}`],
    ['407 hush\r\nProxy-Authenticate: NTLM, Basic', 'me:hush', `credentials: answers 407: ${wrong}`],
    ['407 hush', undefined, 'credentials: answers 407: set upstream-proxy-credentials'],
    [
      '407 hush\r\nProxy-Authenticate: Digest',
      undefined,
      'credentials: answers 407: it demands Digest, and weir has only Basic authentication',
    ],
  ];
  for (const [reply, credentials, outcome] of cases) {
    const { client, server, outcomes } = await requested(context, credentials);
    server.socket.write(`HTTP/1.1 ${reply}\r\n\r\nhush`);
    assert.deepEqual([await client.outcome, client.text, outcomes], ['ECONNRESET', '', [outcome]]);
    await server.outcome;
    assert.doesNotMatch(server.text, /first/);
  }
});

test('a client is reset if the proxy cannot be reached', async (context) => {
  const { client, socket, proxy, target, outcomes } = await connectionTo(context);
  proxy.close();
  tunnel(socket, target);
  assert.deepEqual(
    [await client.outcome, outcomes],
    ['ECONNRESET', ['connection: cannot be reached (ECONNREFUSED)']],
  );
});

test('a client is reset if the proxy has not answered after 25 s, which is reported once', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { client, server, outcomes } = await requested(context);
  context.mock.timers.tick(25_000);
  assert.deepEqual([await client.outcome, await server.outcome], ['ECONNRESET', 'end']);
  await settled();
  assert.deepEqual(outcomes, ['site: does not answer in time for a.example:443']);
});

test('a client that goes away ends its request for a tunnel, which is no failure', async (context) => {
  const { socket, server, outcomes } = await requested(context);
  socket.destroy();
  await server.outcome;
  await settled();
  assert.deepEqual(outcomes, []);
});

test('a socket that has ended or is destroyed can still be reset', async (context) => {
  for (const method of ['end', 'destroy'] as const) {
    const [, socket] = await socketPair(context);
    socket[method]();
    reset(socket);
    await once(socket, 'close');
  }
});

test('a connection to the proxy fails if it is not accepted in time', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const socket = connectTo((await connectionTo(context)).target.proxy, 5);
  context.mock.timers.tick(5);
  await assert.rejects(once(socket, 'connect'), /timed out/);
});

test("an error concerns all sites unless the proxy has accepted the connection, and names the proxy's address", () => {
  const problemOf = (fields: object): unknown =>
    Object.values(
      errorProblem({ host: 'fd00::1', port: 1 }, Object.assign(new Error('timed out'), fields)),
    ).join(': ');
  assert.deepEqual([{}, { code: 'EPIPE' }, { code: 'ENOTFOUND', syscall: 'getaddrinfo' }].map(problemOf), [
    'connection: the upstream proxy [fd00::1]:1 cannot be reached (timed out)',
    'site: the upstream proxy [fd00::1]:1 has closed the connection without an answer',
    'connection: the upstream proxy [fd00::1]:1 has a name that this host cannot resolve (ENOTFOUND)',
  ]);
});
