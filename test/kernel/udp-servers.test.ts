import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import test from 'node:test';
import { openUdpServers } from '../../base/kernel/index.ts';

/** This port is below the ephemeral ports, so no client has it. */
const PORT = 17_053;
const SOCKETS = 4;
const CLIENTS = 8;
const PER_CLIENT = 5;

test('each client reaches one of several UDP sockets, whatever its port', async () => {
  const seen = new Map<string, Set<number>>();
  const servers = openUdpServers('127.0.0.1', PORT, SOCKETS).map((fd) => createSocket('udp4').bind({ fd }));
  let received = 0;
  const all = new Promise<void>((resolve) => {
    for (const [index, server] of servers.entries())
      server.on('message', (_, { address }) => {
        seen.set(address, (seen.get(address) ?? new Set()).add(index));
        if (++received === CLIENTS * PER_CLIENT) resolve();
      });
  });
  for (let number = 0; number < CLIENTS * PER_CLIENT; number++) {
    const client = createSocket('udp4').bind(0, `127.0.0.${2 + (number % CLIENTS)}`);
    await once(client, 'listening');
    client.send('query', PORT, '127.0.0.1', () => client.close());
  }
  await all;
  for (const server of servers) server.close();
  assert.equal(seen.size, CLIENTS);
  assert.ok([...seen.values()].every((used) => used.size === 1));
  assert.equal(new Set([...seen.values()].flatMap((used) => [...used])).size, SOCKETS);
});

test('the buffer of a UDP socket has space for 1,000 queries that are read later', async () => {
  const [fd = 0] = openUdpServers('127.0.0.1', PORT, 1);
  const client = createSocket('udp4');
  const send = (text: string): Promise<void> =>
    new Promise((resolve) => {
      client.send(text, PORT, '127.0.0.1', () => resolve());
    });
  for (let sent = 0; sent < 1000; sent++) await send('a query of forty bytes for some.example.');
  const server = createSocket('udp4').bind({ fd });
  let received = 0;
  await new Promise<void>((resolve, reject) => {
    server.on('message', (text) => {
      if (text.toString() !== 'last') received++;
      else if (received === 1000) resolve();
      else reject(new Error(`only ${received} have arrived`));
    });
    void send('last');
  });
  client.close();
  server.close();
});
