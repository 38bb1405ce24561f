import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect } from 'node:net';
import { test } from 'node:test';
import tls from 'node:tls';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { type Peer, PeerChannel } from './peer-channel.ts';

test('only hosts with a published key can send and receive messages, also beside idle connections', async (context) => {
  const peers = new Map<string, Peer>();
  const local = { get: async () => undefined, put: async () => 1 };
  const open = (node: string): Promise<PeerChannel> => PeerChannel.open({ local, node, peers: () => peers });
  const received: unknown[] = [];
  const listen = async (channel: PeerChannel): Promise<number> => {
    const server = await channel.listen(0, (...all) => received.push(all));
    context.after(() => server.close());
    return (server.address() as AddressInfo).port;
  };
  const hosts = { a: await open('a'), b: await open('b') };
  for (const [name, { publicKey }] of Object.entries(hosts))
    peers.set(name, { address: '127.0.0.1', publicKey });
  const [port, message] = [await listen(hosts.b), { text: 'ä\n'.repeat(50_000) }];
  for (let idle = 0; idle < 520; idle++)
    await once(
      connect(port, '127.0.0.1').on('error', () => {}),
      'connect',
    );
  await hosts.a.send('b', port, message);
  await assert.rejects((await open('a')).send('b', port, 'forged sender'));
  await assert.rejects((await open('c')).send('b', port, 'unknown sender'));
  await assert.rejects(hosts.a.send('b', await listen(await open('b')), 'forged receiver'));
  peers.delete('a');
  await assert.rejects(hosts.a.send('b', port, 'evicted sender'));
  assert.deepEqual(received, [['a', message]]);
});

test('a message creates no TLS context', async (context) => {
  const peers = new Map<string, Peer>();
  const local = { get: async () => undefined, put: async () => 1 };
  const channel = await PeerChannel.open({ local, node: 'a', peers: () => peers });
  peers.set('a', { address: '127.0.0.1', publicKey: channel.publicKey });
  const server = await channel.listen(0, () => 'answer');
  context.after(() => server.close());
  const created = context.mock.method(tls, 'createSecureContext');
  const answer = await channel.request('a', (server.address() as AddressInfo).port, 'question');
  assert.deepEqual([answer, created.mock.callCount()], ['answer', 0]);
});

test('a host keeps its key over a restart', async () => {
  const options = { local: memoryStore(), node: 'a', peers: () => new Map<string, Peer>() };
  assert.equal((await PeerChannel.open(options)).publicKey, (await PeerChannel.open(options)).publicKey);
});
