import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { credentials, status } from '@grpc/grpc-js';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { connect, fixedSource, serve } from '../hubble.test-support.ts';
import { loadTcpAccess, type TcpSettings } from './tcp-access.ts';

const LOOPBACK = { host: '127.0.0.1', port: 0 };
const PLAIN = {
  hubbleListen: LOOPBACK,
  hubbleTlsCert: undefined,
  hubbleTlsKey: undefined,
  hubbleTlsClientCa: undefined,
};

/** Creates a self-signed certificate, which is its own authority. Returns the paths. */
function createPair(folder: string, name: string): { cert: string; key: string } {
  const [cert, key] = [join(folder, `${name}.crt`), join(folder, `${name}.key`)];
  const options = `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -addext subjectAltName=DNS:localhost`;
  execFileSync('openssl', [...options.split(' '), '-out', cert, '-keyout', key], { stdio: 'ignore' });
  return { cert, key };
}

test('loopback needs no TLS, and a port can be tried again', async (t) => {
  const [first, second] = [await serve(t, fixedSource()), await serve(t, fixedSource())];
  const port = await first.server.listenOnTcp((await loadTcpAccess(PLAIN))!);
  await assert.rejects(second.server.listenOnTcp({ ...LOOPBACK, port }), { code: 'EADDRINUSE' });
  await first.server.close();
  await second.server.listenOnTcp({ ...LOOPBACK, port });
  assert.deepEqual(await connect(t, `127.0.0.1:${port}`).call('Check'), { status: 'SERVING' });
});

test('with TLS, only clients with a certificate of the authority get answers', async (t) => {
  const folder = temporaryFolder();
  const [own, client, other] = ['own', 'client', 'other'].map((name) => createPair(folder, name));
  const settings = {
    ...PLAIN,
    hubbleTlsCert: own!.cert,
    hubbleTlsKey: own!.key,
    hubbleTlsClientCa: client!.cert,
  };
  const { server } = await serve(t, fixedSource());
  const address = `localhost:${await server.listenOnTcp((await loadTcpAccess(settings))!)}`;
  const tlsWith = (pair?: typeof own) =>
    credentials.createSsl(
      readFileSync(own!.cert),
      pair && readFileSync(pair.key),
      pair && readFileSync(pair.cert),
    );
  assert.deepEqual(await connect(t, address, tlsWith(client)).call('Check'), { status: 'SERVING' });
  for (const access of [tlsWith(other), tlsWith(), credentials.createInsecure()])
    await assert.rejects(connect(t, address, access).call('Check'), { code: status.UNAVAILABLE });
});

test('unsafe or incomplete settings are refused', async () => {
  const folder = temporaryFolder();
  const [own, other] = [createPair(folder, 'own'), createPair(folder, 'other')];
  const tls = { hubbleTlsCert: own.cert, hubbleTlsKey: own.key, hubbleTlsClientCa: other.cert };
  const cases: [Partial<TcpSettings>, RegExp][] = [
    [{ hubbleListen: { host: undefined, port: 4244 } }, /needs TLS/],
    [{ hubbleListen: { host: '192.0.2.1', port: 4244 } }, /needs TLS/],
    [{ ...tls, hubbleTlsClientCa: undefined }, /need each other/],
    [{ ...tls, hubbleListen: undefined }, /no effect without --hubble-listen/],
    [{ ...tls, hubbleTlsCert: join(folder, 'none') }, /--hubble-tls-cert: cannot read/],
    [{ ...tls, hubbleTlsClientCa: other.key }, /--hubble-tls-client-ca: .* has no certificate/],
    [{ ...tls, hubbleTlsKey: other.key }, /is not the key of/],
  ];
  for (const [change, message] of cases)
    await assert.rejects(loadTcpAccess({ ...PLAIN, ...change }), { code: 'CONFIG_INVALID', message });
});
