import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { connect, createServer } from 'node:tls';
import {
  createAuthority,
  createHostPair,
  createRequest,
  createRevocationList,
  signRequest,
} from './authority.ts';

test('accepts hosts with a certificate of the cluster and rejects others', async () => {
  const [ours, foreign] = [await createAuthority('shop'), await createAuthority('shop')];
  const subject = { name: 'host1', addresses: ['192.0.2.7'] };
  const [server, client, stranger] = [
    await createHostPair(ours, subject),
    await createHostPair(ours, { name: 'host2', addresses: [] }),
    await createHostPair(foreign, { name: 'host2', addresses: [] }),
  ];
  const seen: unknown[] = [];
  const listener = createServer(
    { key: server.key, cert: server.certificate, ca: ours.certificate, requestCert: true },
    (socket) => {
      seen.push(socket.authorized ? socket.getPeerCertificate().subject.CN : undefined);
      socket.end();
    },
  ).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const { port } = listener.address() as AddressInfo;
  for (const pair of [client, stranger]) {
    const socket = connect({
      port,
      host: '127.0.0.1',
      ca: ours.certificate,
      key: pair.key,
      cert: pair.certificate,
    });
    socket.on('error', () => undefined).resume();
    await once(socket, 'close');
  }
  listener.close();
  assert.deepEqual(seen, ['host2']);
  const parsed = new X509Certificate(server.certificate);
  assert.equal(parsed.checkIP('192.0.2.7'), '192.0.2.7');
  assert.equal(parsed.verify(new X509Certificate(foreign.certificate).publicKey), false);
});

test('rejects a certificate signing request with an invalid signature', async () => {
  const authority = await createAuthority('shop');
  const { request } = await createRequest('host1');
  const damaged = request.replace(/(.{8})\n-----END/, 'AAAAAAAA\n-----END');
  await assert.rejects(signRequest(authority, damaged, { name: 'host1', addresses: [] }));
});

test('rejects a well-formed signing request whose content was changed after it was signed', async () => {
  const { request } = await createRequest('host1');
  const bytes = Buffer.from(request.replace(/-----[^-]+-----/g, ''), 'base64');
  bytes.write('host2', bytes.indexOf('host1'));
  const changed = request.replace(/\n[^-]+\n/, `\n${bytes.toString('base64')}\n`);
  await assert.rejects(
    signRequest(await createAuthority('shop'), changed, { name: 'host2', addresses: [] }),
    /invalid signature/,
  );
});

test('a request for a present key keeps that key', async () => {
  const { key } = await createRequest('host1');
  assert.equal((await createRequest('host1', key)).key, key);
});

test('a revocation list has each serial number as the shortest positive integer', async () => {
  const list = await createRevocationList(await createAuthority('shop'), [
    '7abcdef012',
    '8abcdef012',
    'abcdef012',
  ]);
  for (const integer of ['02057abcdef012', '0206008abcdef012', '02050abcdef012'])
    assert.ok(Buffer.from(list).includes(Buffer.from(integer, 'hex')), integer);
});
