import assert from 'node:assert/strict';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { connectWithKey, listenWithKeys } from './link.ts';

test('a listener that closes during a handshake does not take over that connection', async () => {
  const [psk, accepted] = [Buffer.alloc(32, 1), [] as string[]];
  const server = await listenWithKeys(0, {
    handshakeMs: 60_000,
    onConnection: () => {},
    keyOf: () => (server.close(), psk),
    accept: (identity, socket) => void (accepted.push(identity), socket.destroy()),
  });
  const client = connectWithKey('127.0.0.1', (server.address() as AddressInfo).port, { identity: 'a', psk });
  await new Promise((resolve) =>
    client
      .on('error', () => {})
      .on('close', resolve)
      .resume(),
  );
  assert.deepEqual([accepted, server.listening], [[], false]);
});
