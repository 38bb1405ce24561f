import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { assertEmpty } from './assert-empty.test-support.ts';
import { appHost, fakeHost } from './host.test-support.ts';

describe('a container on several networks', () => {
  test('has one identity for all networks, which changes when it joins or leaves one', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.run('web-db', 'n-db', '10.210.0.6', '/ns/web');
    const labels = ['container:id=web', 'weir:network=app', 'weir:network=db'];
    const both = {
      containerId: 'id-of-web',
      containerName: 'web',
      identity: 257,
      labels,
      groups: [2, 3],
      noWorld: false,
    };
    const isMultihomed = true;
    assert.deepEqual(
      [...host.datapath.owners.values()],
      [
        { ...both, isMultihomed, network: 2 },
        { ...both, isMultihomed, network: 3 },
      ],
    );
    assert.deepEqual(
      host.endpoints.list().map((endpoint) => endpoint.labels),
      [labels, labels],
    );
    await host.endpoints.leave('web-app');
    assert.deepEqual(host.datapath.owners.get('web-db'), {
      ...both,
      identity: 258,
      labels: ['container:id=web', 'weir:network=db'],
      network: 3,
      groups: [3],
    });
    await host.endpoints.remove('web-app');
    assert.deepEqual([...host.identities.held], [['web-db', 258]]);
  });

  test('requests its labels from Docker only once', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.run('web-db', 'n-db', '10.210.0.6', '/ns/web');
    assert.equal(host.runtime.requests, 1);
  });

  test('is isolated from the world only if all of its networks are internal', async () => {
    const host = await appHost({ internal: true });
    await host.run('web-db', 'n-db', '10.210.0.6', '/ns/web');
    assert.equal(host.datapath.owners.get('web-db')?.noWorld, true);
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    assert.deepEqual(
      [...host.datapath.owners.values()].map((owner) => owner.noWorld),
      [false, false],
    );
    await host.endpoints.remove('web-app');
    assert.equal(host.datapath.owners.get('web-db')?.noWorld, true);
  });

  test('gets a gateway from each network that is not internal', async () => {
    const host = await appHost({ internal: true });
    const responses = [
      await host.run('web-db', 'n-db', '10.210.0.6', '/ns/web'),
      await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web'),
    ];
    assert.deepEqual(
      responses.map((response) => response.routing[0]?.gateway),
      [undefined, '10.210.0.1'],
    );
  });

  test('is in one network group if two of its networks have the same name', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.run('web-db', 'n-db', '10.210.0.6', '/ns/web');
    await host.endpoints.setNetworkName('n-db', 'app');
    assert.deepEqual(host.datapath.owners.get('web-db')?.groups, [2]);
    assert.deepEqual(host.endpoints.list()[1]?.labels, ['container:id=web', 'weir:network=app']);
  });
});

describe('leaving a network', () => {
  test('is idempotent, like removing an endpoint, in any order, also for an unknown endpoint', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.endpoints.leave('web-app');
    await host.endpoints.leave('web-app');
    assert.equal(host.endpoints.list()[0]?.state, 'disconnecting');
    await host.endpoints.remove('web-app');
    await host.endpoints.remove('web-app');
    await host.endpoints.leave('web-app');
    await host.endpoints.remove('never');
    assertEmpty(host);
  });

  test('waits until a Join in progress has finished, and leaves nothing behind', async () => {
    const host = await appHost();
    await host.endpoints.create({
      networkId: 'n-app',
      endpointId: 'web-app',
      addresses: { ipv4: '10.210.0.5' },
    });
    const join = host.endpoints.join({ networkId: 'n-app', endpointId: 'web-app', sandbox: '/ns/web' });
    await Promise.all([join, host.endpoints.leave('web-app'), host.endpoints.remove('web-app')]);
    assert.deepEqual(host.datapath.calls, ['create web-app', 'activate web-app 256', 'remove web-app']);
    assertEmpty(host);
  });

  test('updates the remaining endpoint, also while the container joins another network', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.endpoints.create({
      networkId: 'n-db',
      endpointId: 'web-db',
      addresses: { ipv4: '10.210.0.6' },
    });
    await Promise.all([
      host.endpoints.join({ networkId: 'n-db', endpointId: 'web-db', sandbox: '/ns/web' }),
      host.endpoints.remove('web-app'),
    ]);
    assert.deepEqual(host.datapath.owners.get('web-db')?.groups, [3]);
    assert.deepEqual([...host.datapath.owners.keys()], ['web-db']);
  });
});

describe('many containers at once', () => {
  test('get their own labels', async () => {
    const host = fakeHost();
    await host.network('n-app');
    const names = Array.from({ length: 40 }, (_, index) => `c${index}`);
    for (const name of names) host.runtime.addEndpoint(name, 'app', name, { id: name });
    await Promise.all(
      names.map((name, index) => host.run(name, 'n-app', `10.210.0.${index + 2}`, `/ns/${name}`)),
    );
    const endpoints = host.endpoints.list();
    assert.equal(endpoints.length, names.length);
    for (const endpoint of endpoints) {
      assert.deepEqual(endpoint.labels, [`container:id=${endpoint.key}`, 'weir:network=app']);
    }
    await Promise.all(names.flatMap((name) => [host.endpoints.leave(name), host.endpoints.remove(name)]));
    assertEmpty(host);
  });
});
