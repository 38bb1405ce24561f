import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fakeHost } from './host.test-support.ts';
import { byContainer, missingPorts, type WantedPort } from './missing-ports.ts';

const LACKS = 'container web lacks its published port';

function tcp(port: number, hostPort: number, hostPortEnd = 0): WantedPort & { protocol: 'tcp' } {
  return { protocol: 'tcp', port, hostPort, hostPortEnd };
}

/** Starts web on networks with these names. The first one has port 80 on 8080 and 9090, and 81 on its own address. */
async function missingOn(...names: ('open' | 'internal' | 'ignore')[]) {
  const host = fakeHost();
  for (const [at, name] of names.entries()) {
    await host.network(name, name === 'ignore' ? { ports: 'ignore' } : {}, { internal: name === 'internal' });
    host.runtime.addEndpoint(name, name, 'web');
    await host.run(name, name, `10.210.0.${at + 2}`, '/ns/web');
  }
  const ports = [tcp(80, 8080), tcp(80, 9090)].map((port) => ({ ...port, hostAddress: '' }));
  ports.push({ ...tcp(81, 81), hostAddress: '10.210.0.2' });
  await host.endpoints.publish({ networkId: names[0]!, endpointId: names[0]!, ports });
  const own = byContainer(host.endpoints.list()).get('id-of-web') ?? [];
  assert.equal(own.length, names.length);
  return (...wanted: WantedPort[]): string[] => missingPorts(wanted, own, host.networks);
}

test("a port is not missing if it is on the wanted port or range of the host, or on the container's address", async () => {
  const missing = await missingOn('open');
  assert.deepEqual(missing(tcp(80, 8080), tcp(80, 9090), tcp(80, 0), tcp(80, 8000, 8080), tcp(81, 8181)), []);
});

test('the report names the first missing port and counts the others', async () => {
  const missing = await missingOn('open', 'internal');
  for (const wanted of [tcp(80, 8079), tcp(80, 8081, 9089)])
    assert.deepEqual(missing(wanted), [`${LACKS} 80/tcp: restart it`]);
  assert.deepEqual(missing(tcp(80, 0), { ...tcp(80, 0), protocol: 'udp' }, tcp(443, 0)), [
    `${LACKS} 80/udp and 1 more: restart it`,
  ]);
});

test('no port is missing if all networks are internal, or one of them ignores ports', async () => {
  assert.deepEqual((await missingOn('internal'))(tcp(443, 0)), []);
  assert.deepEqual((await missingOn('open', 'ignore'))(tcp(443, 0)), []);
});
