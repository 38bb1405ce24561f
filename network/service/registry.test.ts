import assert from 'node:assert/strict';
import { test } from 'node:test';
import { newDefinition } from './sources/definition.ts';
import { container, run, serviceHost } from './service.test-support.ts';

const WEB = { 'weir.service': 'web:80:8080' };
const PUBLISHED = { 'weir.service': 'web:80', 'weir.publish': '8080:80' };

test('balances the running containers that declare a service', async () => {
  const host = await serviceHost();
  const [a, b] = [container('a', WEB), container('b', WEB)];
  await host.registry.join(a);
  assert.deepEqual(host.balancer.backends('app/web:80/tcp'), [], 'the process of a has not started');
  host.registry.setContainerState('a', 'healthy');
  await run(host, b, container('other'));
  assert.deepEqual(host.balancer.backends('app/web:80/tcp'), [
    `${a.addresses[0]}:8080`,
    `${b.addresses[0]}:8080`,
  ]);
  assert.deepEqual(host.balancer.pings.get('app/web'), [a.addresses[0], b.addresses[0]]);
  assert.deepEqual(
    host.names.map(({ name, group, addresses }) => `${name} ${group} ${addresses.join()}`),
    ['web.weir 2 10.1.0.200', 'web 2 10.1.0.200'],
  );
});

for (const state of ['paused', 'unhealthy', 'stopping'] as const) {
  test(`a ${state} container takes no new connections`, async () => {
    const host = await serviceHost();
    const b = container('b', WEB);
    await run(host, container('a', WEB), b);
    host.registry.setContainerState('a', state);
    assert.deepEqual(host.balancer.backends('app/web:80/tcp'), [`${b.addresses[0]}:8080`]);
    assert.deepEqual(
      host.registry.list()[0]?.backends.map((backend) => backend.state),
      [state, 'healthy'],
    );
  });
}

test('a service keeps address, name and port while it has no container', async () => {
  const host = await serviceHost();
  const a = container('a', PUBLISHED);
  await run(host, a);
  const { relayed: _, ...before } = host.balancer.ports.get('app/web:80/tcp')!;
  await host.registry.leave(a.key);
  await host.registry.leave(a.key);
  assert.deepEqual(host.balancer.ports.get('app/web:80/tcp'), { ...before, backends: [], hostPorts: [] });
  assert.equal(host.names.length, 2);
  assert.equal(host.registry.serviceAt('10.1.0.200'), 'web');
  await run(host, container('b', PUBLISHED));
  assert.deepEqual(host.balancer.ports.get('app/web:80/tcp')?.addresses, before.addresses);
});

test('a container on two networks is a backend on both, and its host port leads to the first', async () => {
  const host = await serviceHost();
  const onApp = container('a', PUBLISHED);
  const onDb = container('a', PUBLISHED, { networkId: 'db', addresses: ['10.2.0.2', 'fd00:2::2'] });
  await run(host, onApp, onDb);
  assert.deepEqual(host.balancer.backends('db/web:80/tcp'), ['10.2.0.2:80', 'fd00:2::2:80']);
  assert.equal(host.balancer.ports.get('db/web:80/tcp')?.addresses.length, 2);
  assert.deepEqual(host.balancer.ports.get('app/web:80/tcp')?.hostPorts, [8080]);
  assert.deepEqual(host.balancer.ports.get('db/web:80/tcp')?.hostPorts, []);
  await host.registry.leave(onApp.key);
  assert.deepEqual(host.balancer.ports.get('db/web:80/tcp')?.hostPorts, [8080]);
});

test('a replica starts again while another one has left only one of two networks', async () => {
  const host = await serviceHost();
  const networks = ['app', 'db'];
  const a = container('a', PUBLISHED, { networks });
  const b = networks.map((networkId) => container('b', PUBLISHED, { networkId, networks }));
  await run(host, a, ...b);
  await host.registry.leave(a.key);
  await host.registry.leave(b[0]!.key);
  assert.deepEqual(host.balancer.ports.get('db/web:80/tcp')?.hostPorts, [8080]);
  await run(host, a);
  assert.deepEqual(host.balancer.ports.get('db/web:80/tcp')?.hostPorts, [8080]);
  await host.registry.leave(b[1]!.key);
  assert.deepEqual(host.balancer.ports.get('app/web:80/tcp')?.hostPorts, [8080]);
});

test('refuses a host port of another service and names it, without a change', async () => {
  const host = await serviceHost();
  await run(host, container('a', PUBLISHED));
  const [ports, kept] = [structuredClone(host.balancer.ports), new Map(host.records.kept)];
  const shop = container('shop', { 'weir.service': 'shop:80', 'weir.publish': '8080:80' });
  await assert.rejects(host.registry.join(shop), {
    code: 'PORT_IN_USE',
    message: 'port 8080/tcp is published for service web on network app already',
  });
  const sameName = container('b', PUBLISHED, { networkId: 'db' });
  await assert.rejects(host.registry.join(sameName), { code: 'PORT_IN_USE' });
  await new Promise((resolve) => setImmediate(resolve)); // states are stored in the background
  assert.deepEqual([host.balancer.ports, host.records.kept], [ports, kept]);
});

test('refuses a host port of a process, and releases the address of the new service', async () => {
  const host = await serviceHost();
  host.balancer.taken.add(8080);
  await assert.rejects(host.registry.join(container('a', PUBLISHED)), /8080\/tcp is in use by nginx/);
  assert.deepEqual([host.balancer.ports.size, host.reserved.size, host.names.length], [0, 0, 0]);
  await assert.rejects(host.registry.join(container('a', { 'weir.service': 'web' })), {
    code: 'SERVICE_INVALID',
  });
  host.balancer.taken.clear();
  await run(host, container('a', PUBLISHED));
  assert.equal(host.balancer.ports.size, 1);
});

test('a full disk refuses a new service, but no container of a known one', async () => {
  const host = await serviceHost();
  await run(host, container('a', WEB));
  host.records.isFull = true;
  await run(host, container('b', WEB));
  assert.equal(host.balancer.backends('app/web:80/tcp')?.length, 2);
  await assert.rejects(host.registry.join(container('c', { 'weir.service': 'db:5432' })), /disk full/);
  assert.equal(host.reserved.size, 1);
});

test('after a restart, services are written once with their former backends', async () => {
  const host = await serviceHost();
  const members = ['a', 'b', 'c'].map((name) => container(name, PUBLISHED));
  await run(host, ...members);
  host.registry.setContainerState('b', 'unhealthy');
  const before = structuredClone(host.balancer.ports);
  host.balancer.writes = 0;
  host.balancer.taken.add(9999);
  await host.restart(members);
  assert.deepEqual([host.balancer.ports, host.balancer.writes], [before, 1]);
});

test('after a restart, a service works without a host port that a process has taken', async () => {
  const host = await serviceHost();
  const a = container('a', PUBLISHED);
  await run(host, a);
  host.balancer.taken.add(8080);
  await host.restart([a]);
  const port = host.balancer.ports.get('app/web:80/tcp');
  assert.deepEqual([port?.hostPorts, port?.backends.length], [[], 1]);
});

test('a host port that is taken after a restart is not shown, and comes back when it is free', async () => {
  const host = await serviceHost();
  const a = container('a', { ...PUBLISHED, 'weir.publish': '8080:80,8081:80' });
  await run(host, a);
  host.balancer.taken.add(8080);
  await host.restart([a]);
  host.registry.publishAgain();
  const reason = 'port 8080/tcp is in use by nginx (pid 812)';
  assert.deepEqual(host.registry.unpublished(), [{ service: 'service web on network app', reason }]);
  assert.deepEqual(host.registry.list()[0]?.hostPorts, [8081]);
  host.balancer.taken.clear();
  host.registry.publishAgain();
  assert.deepEqual(host.registry.list()[0]?.hostPorts, [8080, 8081]);
  assert.deepEqual(host.registry.unpublished(), []);
});

test('removing a network removes its services', async () => {
  const host = await serviceHost();
  const a = container('a', WEB);
  await run(host, a, container('b', WEB, { networkId: 'db' }));
  await host.registry.leave(a.key);
  host.networks.delete('app');
  await host.registry.updateNetworks();
  assert.deepEqual([...host.balancer.ports.keys()], ['db/web:80/tcp']);
  assert.deepEqual([...host.reserved.values()], ['db/web', 'db/web']);
  assert.deepEqual(
    host.names.map(({ group }) => group),
    [3, 3],
  );
});

test('if a subnet is full, a new service gets the address of the one that was unused for the longest time', async () => {
  const host = await serviceHost();
  const members = ['a', 'b', 'c'].map((name) => container(name, { 'weir.service': `${name}:80` }));
  await run(host, ...members);
  host.capacity = 3;
  const d = container('d', { 'weir.service': 'd:80' });
  await assert.rejects(host.registry.join(d), { code: 'POOL_EXHAUSTED' });
  for (const at of [1, 0]) {
    host.clock.ms++;
    await host.registry.leave(members[at]!.key);
  }
  await run(host, d);
  assert.deepEqual([...host.reserved.values()], ['app/a', 'app/c', 'app/d']);
  assert.deepEqual(
    [await host.registry.reclaim('10.1.0.0/24'), await host.registry.reclaim('10.1.0.0/24')],
    [true, false],
  );
  assert.deepEqual([...host.reserved.values()], ['app/c', 'app/d']);
});

test('a service that nothing has declared for a day is removed', async () => {
  const host = await serviceHost();
  const [a, b] = [container('a', WEB), container('b', { 'weir.service': 'db:80' })];
  await run(host, a, b);
  await host.registry.leave(a.key);
  host.clock.ms += 86_399_999;
  await host.registry.removeUnused();
  assert.equal(host.reserved.size, 2);
  host.clock.ms++;
  await host.registry.removeUnused();
  assert.deepEqual([...host.reserved.values()], ['app/db']);
});

test('lists the names of a service, except one that Docker resolves to a container', async () => {
  const host = await serviceHost();
  await run(host, container('shop-web-1', { ...WEB, 'com.docker.compose.service': 'web' }));
  assert.deepEqual(host.registry.list()[0]?.names, ['web.weir']);
  await run(host, container('x', { 'weir.service': 'api:80' }));
  assert.deepEqual(host.registry.list()[1]?.names, ['api.weir', 'api']);
});

test('after a restart on a full disk, all backends are still in force', async () => {
  const host = await serviceHost();
  const [a, b] = [container('a', WEB), container('b', { 'weir.service': 'web:443' })];
  await run(host, a, b);
  host.records.isFull = true;
  await host.restart([a, b]);
  assert.deepEqual(host.balancer.backends('app/web:80/tcp'), [`${a.addresses[0]}:8080`]);
  assert.deepEqual(host.balancer.backends('app/web:443/tcp'), [`${b.addresses[0]}:443`]);
});

test('starts on a full disk although services of a removed network are left, and removes them later', async () => {
  const host = await serviceHost();
  await run(host, container('a', WEB));
  host.networks.delete('app');
  host.records.isFull = true;
  await host.restart();
  host.records.isFull = false;
  await host.registry.removeUnused();
  assert.deepEqual(host.registry.list(), []);
});

test('a port of the host leads to the same network after a restart', async () => {
  const host = await serviceHost();
  const onDb = container('a', PUBLISHED, { networkId: 'db', addresses: ['10.2.0.2'] });
  const onApp = container('a', PUBLISHED);
  await run(host, onDb, onApp);
  assert.deepEqual(host.balancer.ports.get('db/web:80/tcp')?.hostPorts, [8080]);
  await host.restart([onApp, onDb]);
  assert.deepEqual(host.balancer.ports.get('db/web:80/tcp')?.hostPorts, [8080]);
  assert.deepEqual(host.balancer.ports.get('app/web:80/tcp')?.hostPorts, []);
});

test('a container that becomes a backend while it runs has its present state', async () => {
  const host = await serviceHost();
  await run(host, container('a', { role: 'web' }));
  let state: 'paused' | 'healthy' = 'paused';
  host.registry.onNewBackends.add(async (ids) => {
    for (const id of ids) host.registry.setContainerState(id, state);
  });
  const definition = newDefinition({ name: 'web', port: 80, selector: ['role=web'] }, 'app');
  await host.registry.define(definition);
  assert.deepEqual(host.balancer.backends('app/web:80/tcp'), []);
  await host.registry.undefine(definition, [definition]);
  state = 'healthy';
  await host.registry.define(definition);
  assert.equal(host.balancer.backends('app/web:80/tcp')?.length, 1);
});

test('a host port that no service declares any more is not reported as taken', async () => {
  const host = await serviceHost();
  const definition = newDefinition({ name: 'web', port: 80, publish: [8070] }, 'app');
  await host.registry.define(definition);
  host.balancer.taken.add(8070);
  await host.restart();
  host.balancer.ports.clear();
  await host.restart();
  assert.equal(host.registry.unpublished().length, 1);
  await host.registry.define({ ...definition, publish: [] });
  assert.deepEqual(host.registry.unpublished(), []);
});
