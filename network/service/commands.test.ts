import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { ServiceCommands } from './commands.ts';
import { container, type Host, run, serviceHost } from './service.test-support.ts';

async function commandHost(): Promise<{ host: Host; commands: ServiceCommands }> {
  const host = await serviceHost();
  const list = () => [...host.networks.values()];
  return {
    host,
    commands: new ServiceCommands(host.registry, { find: (id) => host.networks.get(id), list }),
  };
}

const DB: api.ServiceSpec = { name: 'db', network: 'app', port: 5432 };

test('creates a service for selected containers and fixed backends', async () => {
  const { host, commands } = await commandHost();
  const a = container('a', { role: 'db', tier: 'x' });
  await run(host, a, container('b', { role: 'web' }));
  const spec = {
    ...DB,
    ...{
      targetPort: 15432,
      selector: ['role=db', 'tier'],
      backends: ['192.0.2.10:5432/10', '[2001:db8::1]:5432/0'],
    },
    affinity: '10m',
  };
  const [view] = await commands.create(spec);
  assert.deepEqual(host.balancer.ports.get('app/db:5432/tcp'), {
    ...{ key: 'app/db:5432/tcp', name: 'db', protocol: 'tcp', addresses: ['10.1.0.200'], port: 5432 },
    ...{ hostPorts: [], affinitySeconds: 600 },
    backends: [
      { address: a.addresses[0], port: 15432, weight: 1 },
      { address: '192.0.2.10', port: 5432, weight: 10 },
    ],
  });
  assert.deepEqual([view?.origins, view?.backends[2]?.state], [['command'], 'draining']);
  const c = container('c', { role: 'db', tier: 'y' });
  await run(host, c);
  assert.equal(host.balancer.backends('app/db:5432/tcp')?.length, 3);
});

test('create is idempotent, and refuses other settings', async () => {
  const { commands } = await commandHost();
  assert.deepEqual(await commands.create(DB), await commands.create(DB));
  await assert.rejects(commands.create({ ...DB, affinity: '1h' }), { code: 'SERVICE_EXISTS' });
});

test('update changes only the given settings, also of a service that labels declare', async () => {
  const { host, commands } = await commandHost();
  await run(host, container('a', { 'weir.service': 'web:80' }));
  await commands.update({ name: 'web', affinity: '1m30s' });
  await commands.update({ name: 'web', publish: [8080] });
  const port = host.balancer.ports.get('app/web:80/tcp');
  assert.deepEqual([port?.affinitySeconds, port?.hostPorts, port?.backends.length], [90, [8080], 1]);
  await assert.rejects(commands.update({ name: 'nothing', affinity: '30s' }), { code: 'SERVICE_NOT_FOUND' });
});

test('update refuses settings that labels declare', async () => {
  const { host, commands } = await commandHost();
  await run(host, container('a', { 'weir.service': 'web:80', 'weir.publish': '8080:80' }));
  await assert.rejects(commands.update({ name: 'web', targetPort: 8080 }), {
    message: '--target-port has no effect: labels of a declare service web',
  });
  await assert.rejects(commands.update({ name: 'web', publish: [] }), {
    message: '--publish none has no effect: labels of a declare port 8080 of the host',
  });
});

test('update removes settings', async () => {
  const { host, commands } = await commandHost();
  await run(host, container('a', { role: 'db' }));
  await commands.create({ ...DB, selector: ['role=db'], publish: [5432], affinity: '10m' });
  await commands.update({ name: 'db', selector: [], publish: [], affinity: '0' });
  const port = host.balancer.ports.get('app/db:5432/tcp');
  assert.deepEqual([port?.hostPorts, port?.backends, port?.affinitySeconds], [[], [], 0]);
});

test('a container that a label and a selector make a backend has the port of the label', async () => {
  const { host, commands } = await commandHost();
  const labelled = container('a', { 'weir.service': 'web:80', role: 'web' });
  const other = container('b', { role: 'web' });
  await run(host, labelled, other);
  await commands.create({ name: 'web', network: 'app', port: 80, targetPort: 8080, selector: ['role=web'] });
  assert.deepEqual(host.balancer.backends('app/web:80/tcp'), [
    `${labelled.addresses[0]}:80`,
    `${other.addresses[0]}:8080`,
  ]);
});

test('delete removes a service with its address, but not one that running containers declare', async () => {
  const { host, commands } = await commandHost();
  await commands.create(DB);
  assert.deepEqual(await commands.delete('db', {}), { count: 1, containers: [] });
  assert.deepEqual(await commands.delete('db', {}), { count: 0, containers: [] });
  assert.deepEqual([host.balancer.ports.size, host.reserved.size, host.records.kept.size], [0, 0, 0]);
  const a = container('a', { 'weir.service': 'web:80' });
  await run(host, a);
  await assert.rejects(commands.delete('web', {}), { message: 'labels of a declare service web' });
  await host.registry.leave(a.key);
  assert.equal((await commands.delete('web', {})).count, 1);
  assert.equal(host.reserved.size, 0);
});

test('delete returns the containers that still declare the service', async () => {
  const { host, commands } = await commandHost();
  await run(host, container('a', { 'weir.service': 'web:80' }));
  await commands.update({ name: 'web', affinity: '10m' });
  await commands.create({ ...DB, name: 'web', port: 81 });
  assert.deepEqual(await commands.delete('web', {}), { count: 1, containers: ['a'] });
  assert.deepEqual([...host.balancer.ports.keys()], ['app/web:80/tcp']);
  assert.equal(host.balancer.ports.get('app/web:80/tcp')?.affinitySeconds, 0);
});

test('needs the network if several have a service of the name', async () => {
  const { commands } = await commandHost();
  await commands.create(DB);
  await commands.create({ ...DB, network: 'db' });
  await assert.rejects(commands.delete('db', {}), { code: 'SERVICE_AMBIGUOUS' });
  assert.equal((await commands.delete('db', { network: 'db' })).count, 1);
});

test('a refused host port changes nothing', async () => {
  const { host, commands } = await commandHost();
  await commands.create(DB);
  host.balancer.taken.add(80);
  await assert.rejects(commands.create({ ...DB, name: 'web', publish: [80] }), { code: 'PORT_IN_USE' });
  await assert.rejects(commands.update({ name: 'db', publish: [80] }), { code: 'PORT_IN_USE' });
  assert.deepEqual(
    [...host.balancer.ports.values()].map(({ key, hostPorts }) => [key, hostPorts]),
    [['app/db:5432/tcp', []]],
  );
  const before = structuredClone(host.balancer.ports);
  await host.restart();
  assert.deepEqual(host.balancer.ports, before);
});

test('refuses a port of the host together with a backend outside of this host, in every order', async () => {
  const { host, commands } = await commandHost();
  const [outside, publish] = [{ backends: ['192.0.2.10:80'] }, { publish: [80] }];
  const message = 'service db cannot have both port 80 of the host and backend 192.0.2.10';
  await assert.rejects(commands.create({ ...DB, ...outside, ...publish }), {
    code: 'SERVICE_INVALID',
    message,
  });
  await commands.create({ ...DB, ...outside });
  await assert.rejects(commands.update({ name: 'db', ...publish }), { message });
  const labelled = container('a', { 'weir.service': 'db:5432', 'weir.publish': '80:5432' });
  await assert.rejects(host.registry.join(labelled), { message });
  await commands.delete('db', {});
  await run(host, labelled);
  await assert.rejects(commands.update({ name: 'db', ...outside }), { message });
  await commands.update({ name: 'db', backends: ['10.1.0.77:80'] });
  assert.equal(host.balancer.ports.get('app/db:5432/tcp')?.backends.length, 2);
});

test('a port of the host leads to only one port of a service', async () => {
  const { host, commands } = await commandHost();
  await commands.create({ ...DB, publish: [5432] });
  await assert.rejects(commands.create({ ...DB, port: 81, publish: [5432] }), {
    code: 'PORT_IN_USE',
    message: 'port 5432/tcp is published for service db on network app already',
  });
  await commands.create({ ...DB, port: 81 });
  await assert.rejects(commands.update({ name: 'db', publish: [80] }), { code: 'SERVICE_INVALID' });
  assert.deepEqual(host.balancer.ports.get('app/db:5432/tcp')?.hostPorts, [5432]);
  await commands.update({ name: 'db', port: 81, publish: [80] });
  await commands.update({ name: 'db', publish: [] });
  await run(host, container('a', { 'weir.service': 'db:82', 'weir.publish': '80:82' }));
  await assert.rejects(
    host.registry.join(container('b', { 'weir.service': 'db:83', 'weir.publish': '80:83' })),
  );
});

for (const [change, message] of [
  [{ network: 'nowhere' }, 'weir has no network "nowhere"'],
  [{ port: 0 }, '--port: "0" is not a port'],
  [{ backends: ['192.0.2.10'] }, '--backend: "192.0.2.10" is not a backend'],
  [{ backends: ['2001:db8::1:80'] }, '--backend: "2001:db8::1:80" is not a backend'],
  [{ backends: ['192.0.2.10:80/101'] }, '--backend: the weight of 192.0.2.10:80/101 is too large'],
  [{ backends: ['0.0.0.0:80'] }, '--backend: 0.0.0.0 cannot be a backend'],
  [{ backends: ['224.0.0.1:80'] }, '--backend: 224.0.0.1 cannot be a backend'],
  [{ backends: ['[::1]:80'] }, '--backend: ::1 cannot be a backend'],
  [{ protocol: 'sctp', targetPort: 80 }, 'service db: SCTP needs the same port everywhere, not 5432 and 80'],
  [{ affinity: 'long' }, '--affinity: "long" is not a time'],
  [{ affinity: '500ms' }, '--affinity: "500ms" is not a time'],
  [{ affinity: '9999w' }, '--affinity: "9999w" is not a time'],
  [{ selector: ['role=db'], check: 'tcp' }, '--check has no effect: service db has no --backend'],
  [{ check: 'ping' }, '--check: "ping" is not a check'],
  [{ protocol: 'udp', check: 'tcp' }, '--check: "tcp" is not a check'],
  [{ selector: ['a b'] }, '--selector: "a b" is not a label'],
] as const) {
  test(`refuses ${JSON.stringify(change)}`, async () => {
    const { commands } = await commandHost();
    await assert.rejects(commands.create({ ...DB, ...change } as api.ServiceSpec), { message });
  });
}

test('two updates at the same time are both applied', async () => {
  const { commands } = await commandHost();
  await commands.create(DB);
  await Promise.all([
    commands.update({ name: 'db', affinity: '10m' }),
    commands.update({ name: 'db', publish: [15432] }),
  ]);
  const [view] = await commands.update({ name: 'db' });
  assert.deepEqual([view?.affinitySeconds, view?.hostPorts], [600, [15432]]);
});

test('the error for an unknown port of a service contains it', async () => {
  const { commands } = await commandHost();
  await commands.create(DB);
  await assert.rejects(commands.update({ name: 'db', port: 81 }), { message: /no service db with port 81/ });
});

test('a path for checks must consist of ASCII characters', async () => {
  const { commands } = await commandHost();
  const spec = { ...DB, backends: ['192.0.2.10:80'], check: 'http:/zażółć' };
  await assert.rejects(commands.create(spec), { code: 'SERVICE_INVALID' });
});
