/** What a connection to a DNS server reports, and how each of its ends is closed. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { until } from '../../../base/core/wait.test-support.ts';
import { type ConnectionOptions, serveConnection } from './connection.ts';
import {
  ALLOWED,
  deferredRules,
  describeResponse,
  queryFor,
  responsesUntilEnd,
  responseTo,
  socketPair,
} from './dns.test-support.ts';
import type { NameRules } from './name-rules.ts';
import { send, withLength } from './stream.ts';

const QUERY = withLength(queryFor('api.example'));
const RESPONSE = withLength(responseTo(queryFor('api.example')));
const ANSWER = 'api.example 198.51.100.1';
const RESET = { code: 'ECONNRESET' };

/** Returns a client and a server with the proxy between them. `accepted` and `upstream` are the sockets of the proxy. */
async function serve(context: TestContext, rules?: NameRules, options: Partial<ConnectionOptions> = {}) {
  const [[client, accepted], [upstream, server]] = [await socketPair(context), await socketPair(context)];
  const events: string[] = [];
  const connect = (isRestricted: boolean): Socket => {
    events.push(`connect ${isRestricted}`);
    return upstream;
  };
  const onResponse = (response: Buffer): void => void events.push(describeResponse(response));
  const resolve = (name: string): string[] | undefined => (name === '\x03web' ? ['10.0.0.9'] : undefined);
  serveConnection({ client: accepted, resolve, rulesOf: () => rules, connect, onResponse, ...options });
  const exchange = async (): Promise<void> => {
    client.write(QUERY);
    assert.deepEqual(await once(server, 'data'), [QUERY]);
  };
  return { client, accepted, upstream, server, events, exchange };
}

test('addresses are learned and reported before a container with rules gets them', async (context) => {
  const learned: string[] = [];
  const { client, server, events, exchange } = await serve(context, {
    ...ALLOWED,
    onAnswer: (name) => void learned.push(name),
  });
  await exchange();
  client.end();
  await once(server, 'end');
  server.end(RESPONSE);
  assert.deepEqual(await responsesUntilEnd(client), [ANSWER]);
  assert.deepEqual([learned, events], [['api.example'], ['connect true', ANSWER]]);
});

test('nothing is learned on a connection from before the container had rules', async (context) => {
  const container: { rules?: NameRules } = {};
  const { client, server, exchange } = await serve(context, undefined, { rulesOf: () => container.rules });
  await exchange();
  container.rules = { ...ALLOWED, onAnswer: () => assert.fail('the container could have forged the answer') };
  server.end(RESPONSE);
  assert.deepEqual(await responsesUntilEnd(client), [ANSWER]);
});

test('a client that has ended gets all answers of the agent, without a connection to the server', async (context) => {
  const { rules, asked } = deferredRules();
  const { client, accepted, events } = await serve(context, rules);
  client.write(QUERY);
  await until('the first query', () => asked.length === 1);
  asked[0]!(['198.18.0.1']);
  await once(client, 'readable');
  client.end(Buffer.concat([withLength(queryFor('web')), QUERY, QUERY]));
  await until('the end of the queries', () => accepted.readableEnded);
  asked[1]!(['198.18.0.2']);
  asked[2]!(['198.18.0.3']);
  const expected = [
    'api.example 198.18.0.1',
    'web 10.0.0.9',
    'api.example 198.18.0.2',
    'api.example 198.18.0.3',
  ];
  assert.deepEqual([await responsesUntilEnd(client), events], [expected, expected]);
});

test('a container with rules cannot send another protocol', async (context) => {
  const { client, events } = await serve(context, ALLOWED);
  client.write('GET / HTTP/1.1\r\n\r\n');
  await assert.rejects(once(client, 'data'), RESET);
  assert.deepEqual(events, []);
});

test('without rules, a few bytes before the end are forwarded, and the reply is not taken for DNS', async (context) => {
  const { client, server, events } = await serve(context);
  client.end('hi');
  assert.deepEqual(await once(server, 'data'), [Buffer.from('hi')]);
  server.end(RESPONSE);
  assert.deepEqual([await responsesUntilEnd(client), events], [[ANSWER], ['connect false']]);
});

test('after a greeting of the server, not even a query for a known name is answered', async (context) => {
  const { client, server, events } = await serve(context);
  await until('the connection to the server', () => events.length > 0);
  server.write('hello');
  await once(client, 'data');
  const query = withLength(queryFor('web'));
  client.write(query);
  assert.deepEqual(await Promise.race([once(server, 'data'), once(client, 'data')]), [query]);
});

test('a client that ends without any data causes no connection to the server', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { client, events } = await serve(context);
  assert.deepEqual(await responsesUntilEnd(client.end()), []);
  context.mock.timers.tick(1_000);
  assert.deepEqual(events, []);
});

test('the client is reset if the server cannot be reached, or if a query causes an exception', async (context) => {
  const fail = (): never => {
    throw new Error('an unexpected state');
  };
  for (const options of [{ connect: () => undefined }, { connect: fail }, { resolve: fail }]) {
    const { client } = await serve(context, ALLOWED, options);
    client.write(QUERY);
    await assert.rejects(once(client, 'data'), RESET);
  }
});

test('the server is reset with the client, and closed with the socket of the proxy', async (context) => {
  const first = await serve(context, ALLOWED);
  await first.exchange();
  first.client.resetAndDestroy();
  await assert.rejects(once(first.server, 'end'), RESET);
  const second = await serve(context, ALLOWED);
  await second.exchange();
  await once(second.accepted.destroy(), 'close');
  assert.equal(second.upstream.destroyed, true);
  const third = await serve(context, ALLOWED);
  await third.exchange();
  third.upstream.destroy();
  assert.deepEqual(await responsesUntilEnd(third.client), []);
});

test('an idle client is disconnected after 30 seconds, unless it has a connection to the server', async (context) => {
  const [idle, connected] = [await serve(context, ALLOWED), await serve(context, ALLOWED)];
  await connected.exchange();
  for (const { accepted } of [idle, connected]) accepted.emit('timeout');
  assert.deepEqual(
    [idle.accepted.timeout, idle.accepted.destroyed, connected.accepted.destroyed],
    [30_000, true, false],
  );
});

test('a sender is paused while the buffer of the receiver is full, and not for a closed one', async (context) => {
  const [[to, reader], [from]] = [await socketPair(context), await socketPair(context)];
  send(to, Buffer.alloc(1), from.resume());
  assert.equal(from.isPaused(), false);
  while (!to.writableNeedDrain) send(to, Buffer.alloc(1 << 20), from);
  send(to, Buffer.alloc(1), from);
  assert.deepEqual([from.isPaused(), to.listenerCount('drain')], [true, 1]);
  reader.resume();
  await once(to, 'drain');
  assert.equal(from.isPaused(), false);
  send(to.destroy(), Buffer.alloc(1), from);
  assert.equal(from.isPaused(), false);
});

test('bytes of another protocol pass if they complete no message, or if no domains are blocked', async (context) => {
  const refuseBlocked = (): Buffer => Buffer.from('no');
  for (const [isFiltered, text] of [
    [true, 'GET / HTTP/1.1\r\n\r\n'],
    [false, '\0\x10a VPN says hello'],
  ] as const) {
    const { client, server } = await serve(context, undefined, { isFiltered, refuseBlocked });
    client.write(text);
    assert.deepEqual(await once(server, 'data'), [Buffer.from(text)]);
  }
});

for (const [isUsable, expected] of [
  [true, ANSWER],
  [false, 'api.example SERVFAIL'],
] as const)
  test(`an answer waits until its addresses are ${isUsable ? 'allowed' : 'refused'}, also after both sides have ended`, async (context) => {
    const waiting: ((isUsable: boolean) => void)[] = [];
    const rules: NameRules = {
      ...ALLOWED,
      onAnswer: () => new Promise((resolve) => void waiting.push(resolve)),
    };
    const { client, accepted, upstream, server, events, exchange } = await serve(context, rules);
    await exchange();
    client.end();
    server.end(RESPONSE);
    await until('both ends', () => upstream.readableEnded && accepted.readableEnded);
    assert.deepEqual([accepted.bytesWritten, accepted.writableEnded, events], [0, false, ['connect true']]);
    waiting[0]!(isUsable);
    assert.deepEqual(await responsesUntilEnd(client), [expected]);
  });
