import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { serveConnection } from './connection.ts';
import { responsesUntilEnd, responseTo } from './dns.test-support.ts';
import type { NameRules } from './name-rules.ts';
import { PREFIX, withLength } from './stream.ts';

const HOST = '127.0.0.1';
/** A query for the address of api.example, with its length in front. */
const QUERY = Buffer.from('001d00010100000100000000000003617069076578616d706c650000010001', 'hex');
const ALLOWED: NameRules = { isAllowed: () => true, onAnswer: () => {} };
const DENIED: NameRules = { isAllowed: () => false, onAnswer: () => {} };

async function listen(server: Server): Promise<number> {
  after(() => server.close());
  await once(server.listen(0, HOST), 'listening');
  return (server.address() as AddressInfo).port;
}

test('a change of DNS rules applies to open connections', async () => {
  const echo = await listen(createServer((socket) => socket.on('error', () => {}).pipe(socket)));
  for (const [before, now] of [
    [ALLOWED, DENIED],
    [ALLOWED, undefined],
    [undefined, ALLOWED],
  ]) {
    let rules = before;
    const proxy = createServer({ allowHalfOpen: true }, (client) =>
      serveConnection({
        ...{ client, resolve: () => undefined, rulesOf: () => rules },
        connect: () => connect(echo, HOST),
      }),
    );
    const client = connect(await listen(proxy), HOST);
    client.write(QUERY);
    assert.deepEqual(await once(client, 'data'), [QUERY]);
    rules = now;
    client.write(QUERY);
    if (now === DENIED) {
      const [response] = (await once(client, 'data')) as [Buffer];
      assert.equal(response.readUInt8(5) & 0xf, 5, 'REFUSED');
      client.destroy();
    } else await assert.rejects(once(client, 'data'), { code: 'ECONNRESET' });
  }
});

test('with DNS rules, a query is answered although its parts arrive at long intervals', async () => {
  const echo = await listen(createServer((socket) => socket.on('error', () => {}).pipe(socket)));
  const proxy = createServer({ allowHalfOpen: true }, (client) =>
    serveConnection({
      ...{ client, resolve: () => undefined, rulesOf: () => ALLOWED },
      connect: () => connect(echo, HOST),
    }),
  );
  const client = connect(await listen(proxy), HOST);
  client.write(QUERY.subarray(0, 2));
  await sleep(400);
  client.write(QUERY.subarray(2));
  assert.deepEqual(await once(client, 'data'), [QUERY]);
  client.destroy();
});

test('a blocked query is refused although its parts arrive at long intervals', async () => {
  const server = createServer((socket) => socket.on('error', () => {}).resume());
  const port = await listen(server);
  const proxy = createServer({ allowHalfOpen: true }, (client) =>
    serveConnection({
      ...{ client, resolve: () => undefined, rulesOf: () => undefined },
      ...{ isFiltered: true, refuseBlocked: () => Buffer.from('no'), connect: () => connect(port, HOST) },
    }),
  );
  const client = connect(await listen(proxy), HOST);
  client.write(QUERY.subarray(0, 2));
  await once(server, 'connection');
  client.end(QUERY.subarray(2));
  assert.equal(Buffer.concat(await client.toArray()).toString(), '\0\x02no');
});

test('a blocked query does not pass behind the bytes of another protocol', async () => {
  const echo = await listen(createServer((socket) => socket.on('error', () => {}).pipe(socket)));
  const refuseBlocked = (query: Buffer) => (query.includes('example') ? Buffer.from('no') : undefined);
  const proxy = createServer({ allowHalfOpen: true }, (client) =>
    serveConnection({
      ...{ client, resolve: () => undefined, rulesOf: () => undefined },
      ...{ isFiltered: true, refuseBlocked, connect: () => connect(echo, HOST) },
    }),
  );
  const client = connect(await listen(proxy), HOST);
  const other = Buffer.from('\0\x10a VPN says hello');
  client.write(other);
  assert.deepEqual(await once(client, 'data'), [other]);
  client.write(QUERY);
  await assert.rejects(once(client, 'data'), { code: 'ECONNRESET' });
});

test('a response that the rules withhold does not reach the client', async () => {
  const response = withLength(responseTo(QUERY.subarray(PREFIX)));
  const server = await listen(createServer((socket) => socket.once('data', () => socket.end(response))));
  const rules = { ...ALLOWED, withholds: () => true };
  const proxy = createServer({ allowHalfOpen: true }, (client) =>
    serveConnection({
      client,
      resolve: () => undefined,
      rulesOf: () => rules,
      connect: () => connect(server, HOST),
    }),
  );
  const client = connect(await listen(proxy), HOST);
  client.write(QUERY);
  assert.deepEqual(await responsesUntilEnd(client), ['api.example NXDOMAIN']);
});
