import assert from 'node:assert/strict';
import { test } from 'node:test';
import { appHost, containerOf, FakeMembership, memberOf, restarted } from './host.test-support.ts';
import { withoutTasks } from './service-membership.ts';

test('reports containers that join and leave a network', async () => {
  const list = new FakeMembership();
  const host = await appHost({}, list);
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  assert.deepEqual(list.members.get('web-app'), {
    ...{ key: 'web-app', networkId: 'n-app', containerId: 'id-of-web', containerName: 'web' },
    ...{ labels: { id: 'web' }, addresses: ['10.210.0.2'], networks: ['app'] },
  });
  await host.endpoints.rename('id-of-web', 'shop');
  assert.equal(list.members.get('web-app')?.containerName, 'shop');
  await host.endpoints.leave('web-app');
  assert.equal(list.members.size, 0);
});

test('a refused label fails Join, and the endpoint stays as it was created', async () => {
  const list = new FakeMembership();
  const host = await appHost({}, list);
  host.runtime.addEndpoint('bad', 'app', 'bad', { wrong: 'yes' });
  await assert.rejects(host.run('bad', 'n-app', '10.210.0.3', '/ns/bad'), { message: 'wrong label' });
  assert.equal(host.endpoints.list()[0]?.state, 'creating');
  assert.deepEqual([host.datapath.owners.size, host.identities.held.size], [0, 0]);
});

test('reports the members again after a restart of the agent', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  const list = new FakeMembership();
  await restarted(host, list);
  assert.deepEqual([...list.members.keys()], ['web-app']);
});

test('an endpoint that has not joined is no member after a restart, although its container is known', async () => {
  const host = await appHost();
  host.datapath.failing = 'activate';
  await assert.rejects(host.run('web-app', 'n-app', '10.210.0.2', '/ns/web'));
  const list = new FakeMembership();
  await restarted(host, list);
  assert.equal(list.members.size, 0);
});

test('a container is no member after a failed Join, and after a removal without Leave', async () => {
  const list = new FakeMembership();
  const host = await appHost({}, list);
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  await host.endpoints.remove('web-app');
  host.datapath.failing = 'activate';
  await assert.rejects(host.run('web-db', 'n-db', '10.210.0.3', '/ns/web'));
  assert.equal(list.members.size, 0);
});

test('a container with unknown labels becomes a member when they arrive, or gets a problem if they are wrong', async () => {
  const list = new FakeMembership();
  const host = await appHost({}, list);
  await host.run('good', 'n-app', '10.210.0.2', '/ns/good');
  await host.run('bad', 'n-app', '10.210.0.3', '/ns/bad');
  assert.equal(list.members.size, 0);
  await host.endpoints.resolve('good', { networkName: 'app', container: containerOf('good') });
  const container = containerOf('bad', { labels: { wrong: 'yes' } });
  await host.endpoints.resolve('bad', { networkName: 'app', container });
  assert.deepEqual([...list.members.keys()], ['good']);
  assert.deepEqual(
    host.endpoints.list().map(({ state, problem }) => [state, problem]),
    [
      ['ready', undefined],
      ['ready', 'cannot add container bad to its services: wrong label'],
    ],
  );
});

test('hooks and one-off containers are tasks, and members have the rules of their image', async () => {
  const imageRules = { egress: 'none' };
  for (const [change, expected] of [
    [{ hookOf: 'web' }, { isTask: true }],
    [{ isOneOff: true }, { isTask: true }],
    [{ imageRules }, { imageRules }],
  ] as const) {
    const list = new FakeMembership();
    const host = await appHost({}, list);
    host.runtime.facts.set('e', {
      networkName: 'app',
      container: containerOf('api', { id: 'c', ...change }),
    });
    await host.run('e', 'n-app', '10.210.0.2', '/ns/api');
    assert.deepEqual(list.members.get('e'), memberOf({ networkId: 'n-app', networks: [], ...expected }));
  }
});

test('services do not get the labels of tasks, so that no selector makes one a backend', async () => {
  const list = new FakeMembership();
  const [services, labels] = [withoutTasks(list), { role: 'web' }];
  await services.join(memberOf({ key: 'task', labels, isTask: true }));
  await services.join(memberOf({ key: 'web', labels }));
  assert.deepEqual([list.members.get('task')?.labels, list.members.get('web')?.labels], [{}, labels]);
  await services.leave('task');
  assert.deepEqual([...list.members.keys()], ['web']);
});

test("a container on one of Docker's bridges joins no service", async () => {
  const list = new FakeMembership();
  await withoutTasks(list).join(memberOf({ isBridged: true }));
  assert.equal(list.members.size, 0);
});
