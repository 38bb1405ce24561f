import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Member } from '../contract.ts';
import { container, type Host, run, serviceHost } from '../service.test-support.ts';

const KEY = 'app/web:0/any';
const VIRTUAL = '10.1.0.99';

function task(name: string, labels: Record<string, string> = {}): Member {
  return container(name, { 'com.docker.swarm.service.name': 'web', ...labels });
}

/** Reports the service of the tasks, as Docker does. */
async function report({ registry }: Host, address: string, ...tasks: Member[]): Promise<void> {
  const endpoints = tasks.map(({ key }) => key);
  const addresses = address === '' ? [] : [address];
  await registry.setVirtualServices('app', [{ name: 'web', addresses, endpoints }]);
}

test('balances all ports of a virtual address over the running tasks', async () => {
  const host = await serviceHost();
  const [a, b] = [task('web.1'), task('web.2')];
  await host.registry.join(a);
  assert.deepEqual(host.registry.unreportedNetworks(), [], 'the task does not run yet');
  await run(host, a, b);
  assert.deepEqual(host.registry.unreportedNetworks(), ['app']);
  assert.equal(host.balancer.ports.size, 0);
  await report(host, VIRTUAL, a, b);
  assert.deepEqual(host.registry.unreportedNetworks(), []);
  const { protocol, port, addresses } = host.balancer.ports.get(KEY) ?? {};
  assert.deepEqual([protocol, port, addresses], ['any', 0, [VIRTUAL]]);
  assert.deepEqual(host.balancer.backends(KEY), [`${a.addresses[0]}:0`, `${b.addresses[0]}:0`]);
  assert.equal(host.reserved.size, 0, 'weir allocates no address');
  host.registry.setContainerState('web.1', 'stopping');
  assert.deepEqual(host.balancer.backends(KEY), [`${b.addresses[0]}:0`]);
});

test('a virtual address stays in force while the agent restarts, and is then checked again', async () => {
  const host = await serviceHost();
  const a = task('web.1');
  await run(host, a);
  await report(host, VIRTUAL, a);
  await host.restart([a]);
  assert.deepEqual(host.balancer.backends(KEY), [`${a.addresses[0]}:0`]);
  assert.deepEqual(host.registry.unreportedNetworks(), ['app']);
  await report(host, '10.1.0.98', a);
  assert.deepEqual(host.balancer.ports.get(KEY)?.addresses, ['10.1.0.98']);
  assert.equal(host.registry.serviceAt(VIRTUAL), undefined);
});

test('a service ends with its last task, also if that was removed during a restart', async () => {
  const host = await serviceHost();
  const a = task('web.1');
  await run(host, a);
  await report(host, VIRTUAL, a);
  await host.registry.leave(a.key);
  assert.deepEqual([host.balancer.ports.size, host.registry.list()], [0, []]);
  await run(host, a);
  await report(host, VIRTUAL, a);
  await host.restart([]);
  assert.deepEqual(host.registry.list(), []);
});

test('a container that gets the virtual address of a removed service keeps it', async () => {
  const host = await serviceHost();
  const a = task('web.1');
  await run(host, a);
  await report(host, VIRTUAL, a);
  await run(host, container('db', {}, { addresses: [VIRTUAL] }));
  assert.equal(host.balancer.ports.size, 0);
});

test('a service with --endpoint-mode dnsrr has no virtual address', async () => {
  const host = await serviceHost();
  const a = task('web.1');
  await run(host, a);
  await report(host, VIRTUAL, a);
  await report(host, '', a);
  assert.deepEqual([host.balancer.ports.size, host.registry.unreportedNetworks()], [0, []]);
});

test('labels of tasks declare further ports of the virtual address', async () => {
  const host = await serviceHost();
  const a = task('web.1', { 'weir.service': 'web:80:8080', 'weir.publish': '8000:80' });
  await run(host, a);
  assert.equal(host.reserved.size, 1);
  await report(host, VIRTUAL, a);
  assert.deepEqual(host.balancer.ports.get('app/web:80/tcp')?.addresses, [VIRTUAL]);
  assert.deepEqual(host.balancer.backends('app/web:80/tcp'), [`${a.addresses[0]}:8080`]);
  assert.equal(host.reserved.size, 0);
});
