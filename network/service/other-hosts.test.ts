/** Services whose backends run on other hosts. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { declarationLabels } from './declarations.ts';
import { container, run, serviceHost } from './service.test-support.ts';

const KEY = 'app/web:80/tcp';
const LABELS = { 'weir.service': 'web:80', 'weir.publish': '8080:80' };
const far = container('far', LABELS, { node: 'node2' });

test('a host without containers of the network publishes the port, and takes no address', async () => {
  const host = await serviceHost();
  await run(host, far);
  const { hostPorts, addresses, relayed } = host.balancer.ports.get(KEY)!;
  assert.deepEqual({ hostPorts, addresses, relayed }, { hostPorts: [8080], addresses: [], relayed: [] });
  assert.deepEqual([host.reserved.size, host.names], [0, []]);
  await host.registry.leave(far.key);
  assert.deepEqual([host.registry.list(), host.balancer.ports.size], [[], 0]);
});

test('the first container of a host gives the services of other hosts an address and a name', async () => {
  const host = await serviceHost();
  await run(host, far);
  await host.restart([far]);
  await run(host, container('client'));
  assert.deepEqual(host.balancer.ports.get(KEY)?.addresses, [host.reservedFor(KEY)]);
  assert.deepEqual(
    host.names.map(({ name }) => name),
    ['web.weir', 'web'],
  );
});

test('a taken port that only another host declares is reported, and refuses no backend', async () => {
  const host = await serviceHost();
  host.balancer.taken.add(8080);
  await run(host, far, container('near', { 'weir.service': 'web:80' }));
  assert.equal(host.balancer.backends(KEY)?.length, 2);
  assert.match(host.registry.unpublished()[0]!.reason, /8080/);
  await assert.rejects(host.registry.join(container('own', LABELS)), { code: 'PORT_IN_USE' });
});

test('a backend that stops still accepts the open connections of other hosts', async () => {
  const host = await serviceHost();
  const near = container('near', LABELS);
  await run(host, near);
  assert.deepEqual(declarationLabels(host.registry.declarationOf('near')!), LABELS);
  host.registry.setContainerState('near', 'stopping');
  assert.deepEqual(host.balancer.ports.get(KEY)?.relayed, [{ address: near.addresses[0], port: 80 }]);
});

test('a service of this host takes the port from one that only other hosts have, also after a restart', async () => {
  const host = await serviceHost();
  const own = container('own', { 'weir.service': 'shop:80', 'weir.publish': '8080:80' });
  const owners = (): string[] =>
    [...host.balancer.ports.values()].filter(({ hostPorts }) => hostPorts.length > 0).map(({ key }) => key);
  await run(host, far, own);
  assert.deepEqual(owners(), ['app/shop:80/tcp']);
  await host.restart([far, own]);
  assert.deepEqual(owners(), ['app/shop:80/tcp']);
  assert.deepEqual(host.registry.unpublished(), [
    {
      service: 'service web on network app',
      reason: 'port 8080/tcp is published for service shop on network app',
    },
  ]);
  await host.registry.leave(own.key);
  assert.deepEqual(owners(), [KEY]);
});
