import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PortRequest } from '../datapath/index.ts';
import { appHost, type FakeHost, fakeHost } from './host.test-support.ts';

const web: PortRequest = { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080, hostPortEnd: 8080 };
const ids = { networkId: 'n-app', endpointId: 'e1' };

/** Creates a host with one running container, endpoint e1. */
async function running(options: Record<string, string> = {}): Promise<FakeHost> {
  const host = fakeHost();
  await host.network('n-app', options);
  host.runtime.addEndpoint('e1', 'app', 'web');
  await host.run('e1', 'n-app', '10.210.0.5', '/ns/web');
  return host;
}

function portsOf(host: FakeHost): number[] {
  return host.endpoints.list().flatMap(({ ports }) => ports.map(({ hostPort }) => hostPort));
}

test('publishing a port is durable and idempotent', async () => {
  const host = await running();
  await host.endpoints.publish({ ...ids, ports: [web] });
  await host.endpoints.publish({ ...ids, ports: [web] });
  assert.deepEqual(host.datapath.calls.slice(2), ['publish e1 8080']);
  assert.deepEqual(portsOf(host), [8080]);
  const after = fakeHost(host.records);
  await after.networks.load();
  await after.endpoints.restore();
  assert.deepEqual(portsOf(after), [8080]);
  assert.deepEqual(after.datapath.ports.get('e1'), host.datapath.ports.get('e1'));
});

test('unpublishing a port is durable and idempotent', async () => {
  const host = await running();
  await host.endpoints.publish({ ...ids, ports: [web] });
  await host.endpoints.unpublish('e1');
  await host.endpoints.unpublish('e1');
  await host.endpoints.unpublish('never-there');
  assert.deepEqual([portsOf(host), host.datapath.ports.size], [[], 0]);
  const after = fakeHost(host.records);
  await after.networks.load();
  await after.endpoints.restore();
  assert.deepEqual(portsOf(after), []);
});

test('a port stays published if the change cannot be stored, and can be unpublished later', async () => {
  const host = await running();
  await host.endpoints.publish({ ...ids, ports: [web] });
  const before = host.datapath.ports.get('e1');
  host.records.failing = true;
  await assert.rejects(host.endpoints.unpublish('e1'), /disk full/);
  assert.deepEqual([portsOf(host), host.datapath.ports.get('e1')], [[8080], before]);
  host.records.failing = false;
  await host.endpoints.unpublish('e1');
  const after = fakeHost(host.records);
  await after.networks.load();
  await after.endpoints.restore();
  assert.deepEqual([portsOf(after), host.datapath.ports.size], [[], 0]);
});

test('publishes no port if the datapath fails', async () => {
  const host = await running();
  host.datapath.failing = 'publish';
  await assert.rejects(host.endpoints.publish({ ...ids, ports: [web] }), /publish fails/);
  assert.deepEqual(portsOf(host), []);
});

test('publishes no port if the record cannot be written', async () => {
  const host = await running();
  host.records.failing = true;
  await assert.rejects(host.endpoints.publish({ ...ids, ports: [web] }), /disk full/);
  assert.deepEqual([portsOf(host), host.datapath.ports.size], [[], 0]);
});

test('publishes no port on a network with weir.ports=ignore', async () => {
  const host = await running({ ports: 'ignore' });
  await host.endpoints.publish({ ...ids, ports: [web] });
  assert.deepEqual(portsOf(host), []);
});

test('rejects ports for an unknown endpoint or another network', async () => {
  const host = await running();
  await assert.rejects(host.endpoints.publish({ ...ids, endpointId: 'e9', ports: [web] }), {
    code: 'ENDPOINT_UNKNOWN',
  });
  await assert.rejects(host.endpoints.publish({ ...ids, networkId: 'n-db', ports: [web] }), {
    code: 'ENDPOINT_UNKNOWN',
  });
});

test('a container takes its ports from the endpoint of its last start, but not from its other networks', async () => {
  const host = await running();
  await host.endpoints.publish({ ...ids, ports: [web] });
  await host.network('n-db', {}, { pool: '10.210.1.0/24' });
  host.runtime.addEndpoint('e2', 'db', 'web');
  await host.run('e2', 'n-db', '10.210.1.5', '/ns/web');
  await host.endpoints.publish({ networkId: 'n-db', endpointId: 'e2', ports: [] });
  assert.deepEqual([...host.datapath.ports.keys()], ['e1']);
  host.runtime.addEndpoint('e3', 'app', 'web');
  await host.run('e3', 'n-app', '10.210.0.6', '/ns/after-reboot');
  await host.endpoints.publish({ ...ids, endpointId: 'e3', ports: [web] });
  assert.deepEqual([...host.datapath.ports.keys()], ['e3']);
});

test('a container that publishes a port takes none from another container', async () => {
  const host = await appHost();
  for (const [at, name] of ['a', 'b'].entries()) {
    host.runtime.addEndpoint(name, 'app', name);
    await host.run(name, 'n-app', `10.210.0.${at + 2}`, `/ns/${name}`);
    const port = { protocol: 'tcp', port: 80, hostAddress: '', hostPort: 8080 + at, hostPortEnd: 0 } as const;
    await host.endpoints.publish({ networkId: 'n-app', endpointId: name, ports: [port] });
  }
  assert.deepEqual([...host.datapath.ports.keys()], ['a', 'b']);
});
