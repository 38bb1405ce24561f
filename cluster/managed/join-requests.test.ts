/** What each request of the join protocol returns, and which answers a new host accepts. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test, type TestContext } from 'node:test';
import { silentLog, UserError } from '../../base/core/index.ts';
import { createAuthority, createHostPair } from '../certificates/authority.ts';
import {
  fetchAuthority,
  fetchRevocation,
  isInOtherCluster,
  joinHost,
  type JoinRequest,
  type JoinServerOptions,
  parseHost,
  requestAdmission,
  requestCheck,
  requestExtension,
  serveJoins,
  sourceTo,
} from './join-protocol.ts';
import { certificateFingerprint } from './token.ts';

const [ours, foreign] = [await createAuthority('shop'), await createAuthority('shop')];
const SUBJECT = { name: 'host1', addresses: [] };
const [pair, foreignPair] = [await createHostPair(ours, SUBJECT), await createHostPair(foreign, SUBJECT)];
const CA = ours.certificate;
const WANTED: JoinRequest = { secret: 's', name: 'host2', address: '192.0.2.2', request: 'r' };

async function serve(context: TestContext, options: Partial<JoinServerOptions> = {}): Promise<string> {
  const server = await serveJoins({
    ...{ pair, authority: CA, port: 0, log: silentLog },
    admit: async ({ name }) => ({ certificate: `of ${name}`, urls: [] }),
    isRevoked: async (serial) => serial === '0A',
    ...options,
  });
  context.after(() => void server.close());
  server.emit('error', new Error('accept EMFILE')); // must not end the process
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test('a new host accepts only the authority of its token, from a host that this has signed', async (context) => {
  const [host, fingerprint] = [await serve(context), certificateFingerprint(CA)];
  assert.equal(await fetchAuthority(host, fingerprint), CA);
  const other = await serve(context, { pair: foreignPair, authority: foreign.certificate });
  await assert.rejects(fetchAuthority(other, fingerprint), { code: 'FOREIGN_CLUSTER' });
  assert.deepEqual([await isInOtherCluster(host, CA), await isInOtherCluster(other, CA)], [false, true]);
  const withCopy = await serve(context, { pair: foreignPair });
  await assert.rejects(fetchAuthority(withCopy, fingerprint), /certificate/);
  await assert.rejects(requestAdmission(withCopy, CA, WANTED), /certificate/);
});

test('a host is admitted only with all fields of its request', async (context) => {
  const host = await serve(context);
  assert.deepEqual(await requestAdmission(host, CA, WANTED), { certificate: 'of host2', urls: [] });
  for (const field of Object.keys(WANTED))
    await assert.rejects(requestAdmission(host, CA, { ...WANTED, [field]: 7 }), {
      code: 'JOIN_REFUSED',
      message: /a field is missing$/,
    });
});

test('a host answers checks, extensions and questions about revocations', async (context) => {
  const host = await serve(context, { check: async (body) => [body], extend: async (text) => `new ${text}` });
  assert.deepEqual(await requestCheck(host, CA, { mtu: 1 }), [{ mtu: 1 }]);
  assert.equal(await requestExtension(host, CA, 'certificate'), 'new certificate');
  assert.deepEqual(
    [await fetchRevocation(host, CA, '0A'), await fetchRevocation(host, CA, '0B')],
    [true, false],
  );
  assert.equal(await sourceTo(host), '127.0.0.1');
});

test('a request that the other host does not know fails', async (context) => {
  const host = await serve(context);
  await assert.rejects(requestCheck(host, CA, {}), /does not know the request/);
  await assert.rejects(requestExtension(host, CA, 'certificate'), /does not know the request/);
});

test('a refusal has its reason, but an internal error is not shown to the caller', async (context) => {
  for (const [error, message] of [
    [new UserError('JOIN_REFUSED', 'not you'), /refuses this host: not you$/],
    [new Error('etcd at 192.0.2.9 is down'), /refuses this host: try again later$/],
  ] as const) {
    const fail = (): Promise<never> => Promise.reject(error);
    const host = await serve(context, { admit: fail, check: fail, extend: fail, isRevoked: fail });
    await assert.rejects(requestAdmission(host, CA, WANTED), { message });
    await assert.rejects(requestCheck(host, CA, {}), { message });
    await assert.rejects(requestExtension(host, CA, 'certificate'), { message });
    await assert.rejects(fetchRevocation(host, CA, '0A'), /try again later$/);
  }
});

test('a host that accepts the connection and stays silent gets a hint about the MTU', async (context) => {
  const silent = createServer((socket) => socket.on('error', () => {})).listen(0, '127.0.0.1');
  context.after(() => void silent.close());
  await once(silent, 'listening');
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const asked = fetchRevocation(`127.0.0.1:${(silent.address() as AddressInfo).port}`, CA, '0A');
  const [socket] = await once(silent, 'connection');
  await once(socket, 'data');
  context.mock.timers.tick(15_000);
  await assert.rejects(
    asked,
    /no complete answer within 15 s, although it accepts connections: check the MTU/,
  );
});

test('the server fails to start if its port is in use, and a host that does not run has no source address', async (context) => {
  const taken = createServer().listen(0);
  await once(taken, 'listening');
  const { port } = taken.address() as AddressInfo;
  await assert.rejects(serve(context, { port }), { code: 'EADDRINUSE' }).finally(() => taken.close());
  await assert.rejects(sourceTo(`127.0.0.1:${port}`), { code: 'ECONNREFUSED' });
});

test('a host is an IPv4 address, an IPv6 address or a name, with the default port or another one', () => {
  assert.deepEqual(['192.0.2.1', '2001:db8::1'].map(joinHost), ['192.0.2.1:2481', '[2001:db8::1]:2481']);
  assert.deepEqual(['host1', '[2001:db8::1]:7'].map(parseHost), [
    { host: 'host1', port: 2481 },
    { host: '2001:db8::1', port: 7 },
  ]);
});
