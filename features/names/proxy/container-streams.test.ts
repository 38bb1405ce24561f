/** A container's queries over TCP, and the connections to servers that they cause. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { until } from '../../../base/core/wait.test-support.ts';
import { ContainerDns, type ContainerDnsOptions } from './container.ts';
import {
  ALLOWED,
  describeResponse,
  HOST,
  queryFor,
  responsesUntilEnd,
  responseTo,
  socketPair,
} from './dns.test-support.ts';
import type { NameRules } from './name-rules.ts';
import { withLength } from './stream.ts';

const QUERY = withLength(queryFor('api.example'));
const RESPONSE = withLength(responseTo(queryFor('api.example')));
const FAILURE = withLength(responseTo(queryFor('api.example'), [], 2));
const ANSWER = 'api.example 198.51.100.1';

/** Returns a client with a server for each of the rules. All servers are one listener, which answers nothing itself. */
async function open(context: TestContext, all: NameRules[], options: Partial<ContainerDnsOptions> = {}) {
  const [upstreams, servers]: [{ name: string; socket: Socket }[], Socket[]] = [[], []];
  const listener = createServer((socket) => servers.push(socket.on('error', () => {}).resume())).listen(
    0,
    HOST,
  );
  await once(listener, 'listening');
  const { port } = listener.address() as AddressInfo;
  const dns = new ContainerDns({
    ...{ port, resolve: () => undefined },
    routesOf: () => all.map((rules, at) => ({ server: `server${at}`, rules })),
    connect: (name) => upstreams[upstreams.push({ name, socket: connect(port, HOST) }) - 1]!.socket,
    ...options,
  });
  context.after(() => {
    dns.close();
    listener.close();
  });
  const [client, accepted] = await socketPair(context);
  dns.accept(accepted);
  const server = (at: number): Promise<Socket> =>
    until(`connection ${at}`, () => at in servers).then(() => servers[at]!);
  return { dns, client: client.on('error', () => {}), accepted, upstreams, server };
}

test("a response counts when it is complete, and comes from the host's present server", async (context) => {
  const learned: string[] = [];
  const rules = { ...ALLOWED, movedTo: 'present', onAnswer: (name: string) => void learned.push(name) };
  const { client, upstreams, server } = await open(context, [rules]);
  client.end(QUERY);
  (await server(0)).write(RESPONSE.subarray(0, 20));
  await once(upstreams[0]!.socket, 'data');
  (await server(0)).write(RESPONSE.subarray(20));
  assert.deepEqual(await responsesUntilEnd(client), [ANSWER]);
  assert.deepEqual(
    [learned, upstreams.map(({ name, socket }) => [name, socket.destroyed])],
    [['api.example'], [['present', true]]],
  );
});

test('a silent or failing server is replaced by the next one, and the failure of the last one is the answer', async (context) => {
  const { client, upstreams, server } = await open(context, [ALLOWED, ALLOWED, ALLOWED]);
  client.end(QUERY);
  await server(0);
  upstreams[0]!.socket.emit('timeout');
  (await server(1)).write(FAILURE);
  (await server(2)).write(FAILURE);
  assert.deepEqual(await responsesUntilEnd(client), ['api.example SERVFAIL']);
  assert.deepEqual(
    upstreams.map(({ name, socket }) => `${name} ${socket.timeout}`),
    ['server0 2000', 'server1 2000', 'server2 30000'],
  );
});

test('the client is disconnected if the last server closes without an answer', async (context) => {
  const { client, accepted, server } = await open(context, [ALLOWED]);
  client.write(QUERY);
  (await server(0)).end();
  await once(accepted, 'close');
  await assert.rejects(client.toArray(), { code: 'ECONNRESET' });
});

test('no further server is asked for a client that has disconnected', async (context) => {
  const { client, accepted, upstreams, server } = await open(context, [ALLOWED, ALLOWED]);
  client.write(QUERY);
  await server(0);
  accepted.destroy();
  upstreams[0]!.socket.destroy(new Error('unreachable'));
  await until('the end of the connection', () => upstreams[0]!.socket.closed);
  assert.equal(upstreams.length, 1);
});

test('the agent answers with addresses of its own without a connection, and with all that there are', async (context) => {
  const many = Array.from({ length: 100 }, (_, at) => `10.0.1.${at}`);
  const rules = { ...ALLOWED, ownAddresses: async () => many };
  const { client, upstreams } = await open(context, [rules], {
    replicasOf: (name) => (name === 'web' ? many : undefined),
  });
  client.end(Buffer.concat([withLength(queryFor('web')), QUERY]));
  const addresses = many.toSorted().join();
  assert.deepEqual(
    [await responsesUntilEnd(client), upstreams],
    [[`web ${addresses}`, `api.example ${addresses}`], []],
  );
});

test('a connection stays open after an answer until the client ends it', async (context) => {
  const { client, accepted, server } = await open(context, [ALLOWED]);
  client.write(QUERY);
  (await server(0)).write(RESPONSE);
  await once(client, 'data');
  assert.equal(accepted.writableEnded, false);
  await once(client.end(), 'end');
});

test('a query waits for the labels after its client has ended, but is dropped if that has disconnected', async (context) => {
  for (const isGone of [false, true]) {
    const reported: string[] = [];
    let isWaiting = true;
    const { dns, client, accepted } = await open(context, [], {
      ...{ isWaiting: () => isWaiting, resolve: () => ['198.51.100.1'] },
      onResponse: (response) => reported.push(describeResponse(response)),
    });
    client.end(QUERY);
    await once(accepted, 'end');
    if (isGone) accepted.destroy();
    isWaiting = false;
    dns.resume();
    assert.deepEqual(reported, isGone ? [] : [ANSWER]);
    if (!isGone) assert.deepEqual(await responsesUntilEnd(client), [ANSWER]);
  }
});

test('a container has 64 connections to servers and 4,096 waiting queries, and closing ends them all', async (context) => {
  const { dns, accepted, upstreams } = await open(context, [ALLOWED]);
  accepted.emit('data', Buffer.concat(Array.from({ length: 64 + 4096 }, () => QUERY)));
  assert.deepEqual([upstreams.length, accepted.destroyed], [64, false]);
  accepted.emit('data', QUERY);
  assert.equal(accepted.destroyed, true);
  const [, other] = await socketPair(context);
  dns.accept(other);
  dns.close();
  assert.deepEqual(
    [other, ...upstreams.map(({ socket }) => socket)].filter(({ destroyed }) => !destroyed),
    [],
  );
});

test('a client is disconnected after 30 idle seconds, or if its query causes an exception', async (context) => {
  const idle = await open(context, []);
  idle.accepted.emit('timeout');
  const broken = await open(context, [], { routesOf: () => assert.fail('an unexpected state') });
  broken.accepted.emit('data', QUERY);
  assert.deepEqual(
    [idle.accepted.timeout, idle.accepted.destroyed, broken.accepted.destroyed],
    [30_000, true, true],
  );
});

test('a message without a header is returned, and not sent to a server', async (context) => {
  const { client, upstreams } = await open(context, [ALLOWED]);
  const message = withLength(Buffer.from('short'));
  assert.deepEqual([Buffer.concat(await client.end(message).toArray()), upstreams], [message, []]);
});

test('the second server is not asked if the first one answers', async (context) => {
  const { client, upstreams, server } = await open(context, [ALLOWED, ALLOWED]);
  client.end(QUERY);
  (await server(0)).write(RESPONSE);
  await once(upstreams[0]!.socket, 'close');
  assert.equal(upstreams.length, 1);
  assert.deepEqual(await responsesUntilEnd(client), [ANSWER]);
});

test('a response that the rules withhold does not reach the client', async (context) => {
  const { client, server } = await open(context, [{ ...ALLOWED, withholds: () => true }]);
  client.end(QUERY);
  (await server(0)).write(RESPONSE);
  assert.deepEqual(await responsesUntilEnd(client), ['api.example NXDOMAIN']);
});
