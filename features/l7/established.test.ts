import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test } from 'node:test';
import { hasEstablished } from './established.ts';

test('finds an open connection in the namespace of a process, and none for a process that has ended', async () => {
  await using server = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  await once(client, 'connect');
  const found = [hasEstablished(process.pid), hasEstablished(2 ** 30)];
  client.end();
  assert.deepEqual(found, [true, false]);
});
