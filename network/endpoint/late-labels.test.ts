import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { appHost, containerOf, fakeHost } from './host.test-support.ts';

describe('a container whose labels are unknown during Join', () => {
  test('gets the identity init within the time limit, and its own identity later', async () => {
    const host = fakeHost();
    await host.network('n-app');
    let waiting = 0;
    host.endpoints.onWaiting.add(() => waiting++);
    host.runtime.isSilent = true;
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    const owner = {
      containerId: '',
      containerName: '',
      identity: 5,
      labels: ['reserved:init'],
      network: 0,
      groups: [],
      noWorld: false,
    };
    assert.deepEqual(host.datapath.owners.get('web-app'), owner);
    assert.deepEqual([waiting, host.endpoints.list()[0]?.state], [1, 'waiting-for-identity']);
    host.runtime.addEndpoint('web-app', 'app', 'web', { id: 'web' });
    const facts = host.runtime.facts.get('web-app');
    assert.ok(facts);
    await host.endpoints.resolve('web-app', facts);
    assert.deepEqual(host.datapath.owners.get('web-app'), {
      containerId: 'id-of-web',
      containerName: 'web',
      identity: 256,
      labels: ['container:id=web', 'weir:network=app'],
      network: 2,
      groups: [2],
      noWorld: false,
    });
    assert.equal(host.networks.get('n-app').name, 'app');
  });

  test('waits for Docker only once, and gets its identity on all endpoints', async () => {
    const host = await appHost();
    host.runtime.isSilent = true;
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.run('web-db', 'n-db', '10.210.0.6', '/ns/web');
    assert.equal(host.runtime.requests, 1);
    const facts = host.runtime.facts.get('web-app');
    assert.ok(facts);
    await host.endpoints.resolve('web-app', facts);
    assert.deepEqual(
      [...host.datapath.owners.values()].map((owner) => owner.identity),
      [256, 256],
    );
  });

  test('is ignored if its endpoint no longer exists', async () => {
    const host = await appHost();
    const facts = host.runtime.facts.get('web-app');
    assert.ok(facts);
    await host.endpoints.resolve('web-app', facts);
    assert.deepEqual(host.endpoints.list(), []);
    assert.deepEqual([...host.identities.held.keys()], []);
  });
});

test('an endpoint is listed as incomplete until its container is known, and listeners then learn its ID', async () => {
  const host = await appHost();
  const known: string[] = [];
  host.endpoints.onContainer.add(({ networkId }, id) => void known.push(`${networkId} ${id}`));
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  await host.run('late', 'n-db', '10.210.0.3', '/ns/late');
  const incomplete = (): string[] => host.endpoints.incomplete().map(({ key }) => key);
  assert.deepEqual([incomplete(), known], [['late'], ['n-app id-of-web']]);
  await host.endpoints.resolve('late', { networkName: 'db', container: containerOf('late') });
  assert.deepEqual([incomplete(), known.at(-1)], [[], 'n-db id-of-late']);
});

test('the container that one endpoint learns late also becomes that of the others in its sandbox', async () => {
  const host = await appHost();
  await host.run('first', 'n-app', '10.210.0.2', '/ns/late');
  await host.run('second', 'n-db', '10.210.0.3', '/ns/late');
  await host.endpoints.resolve('second', { networkName: 'db', container: containerOf('late') });
  assert.deepEqual(
    host.endpoints.ofContainer('id-of-late').map(({ key, state }) => `${key} ${state}`),
    ['first ready', 'second ready'],
  );
});
