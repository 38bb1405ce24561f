import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hostResolver, resolverFor } from './resolver.ts';

const NETWORK = { internal: false, gateway4: '10.0.0.1' };
const NONE = { servers: [], searches: [] };

function serversFor(servers: string[], network = NETWORK): string[] {
  return resolverFor(network, NONE, { servers, searches: [] }).servers;
}

test("leaves the servers to the runtime if the container reaches one of the host's", () => {
  assert.deepEqual(serversFor(['127.0.0.1', '192.0.2.53']), []);
});

test('returns the gateway if the container reaches no server of the host', () => {
  for (const servers of [[], ['127.0.0.1', '::1'], ['2001:db8::53'], ['fe80::1%eth0']])
    assert.deepEqual(serversFor(servers), ['10.0.0.1']);
  assert.deepEqual(serversFor(['192.0.2.53'], { ...NETWORK, internal: true }), ['10.0.0.1']);
});

test("keeps the container's own servers, and searches for containers before other domains", () => {
  const host = { servers: [], searches: ['corp.example'] };
  assert.deepEqual(resolverFor(NETWORK, { ...NONE, servers: ['192.0.2.1'] }, host), {
    servers: ['192.0.2.1'],
    searches: ['weir', 'corp.example'],
  });
  assert.deepEqual(resolverFor(NETWORK, { ...NONE, searches: ['.'] }, host).searches, ['.']);
});

test('takes the servers behind the stub of systemd-resolved', () => {
  const read = (path: string): string =>
    path === '/etc/resolv.conf' ? 'nameserver 127.0.0.53\nsearch Lan.' : 'nameserver 192.0.2.53';
  assert.deepEqual(hostResolver(read), { servers: ['192.0.2.53'], searches: ['lan'] });
});
