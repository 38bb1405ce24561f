import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { assertEmpty } from './assert-empty.test-support.ts';
import { appHost, fakeHost } from './host.test-support.ts';

const FIVE = { ipv4: '10.210.0.5' };
const WEB_APP = { networkId: 'n-app', endpointId: 'web-app', addresses: FIVE };
const JOIN = { networkId: 'n-app', endpointId: 'web-app', sandbox: '/ns/web' };

describe('starting a container', () => {
  test('creates an endpoint with the identity of its labels and network, and returns the interface', async () => {
    const host = await appHost();
    const response = await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    assert.equal(response.attachment.containerInterface, 'wc1');
    const [view] = host.endpoints.list();
    assert.deepEqual(view, {
      key: 'web-app',
      endpointId: 1,
      hostInterface: 'weir1',
      networkId: 'n-app',
      network: 'app',
      containerId: 'id-of-web',
      containerName: 'web',
      project: '',
      service: '',
      ipv4: '10.210.0.5',
      ipv6: '',
      mac: '02:77:0a:d2:00:05',
      identity: 256,
      labels: ['container:id=web', 'weir:network=app'],
      ports: [],
      state: 'ready',
      audit: false,
    });
    const owner = {
      containerId: 'id-of-web',
      containerName: 'web',
      identity: 256,
      labels: ['container:id=web', 'weir:network=app'],
      network: 2,
      groups: [2],
      noWorld: false,
    };
    assert.deepEqual(host.datapath.owners.get('web-app'), owner);
  });

  test('writes one record for CreateEndpoint and one for Join', async () => {
    const host = await appHost();
    const before = host.records.writes;
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    assert.equal(host.records.writes - before, 2);
  });

  test('uses the MAC address from the request', async () => {
    const host = await appHost();
    const mac = '02:11:22:33:44:55';
    assert.equal(await host.endpoints.create({ ...WEB_APP, mac }), mac);
    assert.equal(host.datapath.specs.get('web-app')?.mac, mac);
  });

  test('does not activate the endpoint before Join', async () => {
    const host = await appHost();
    await host.endpoints.create(WEB_APP);
    assert.deepEqual(host.datapath.calls, ['create web-app']);
    assert.equal(host.endpoints.list()[0]?.state, 'creating');
  });

  test('repeated calls have the same result', async () => {
    const host = await appHost();
    assert.equal(await host.endpoints.create(WEB_APP), await host.endpoints.create(WEB_APP));
    const [first, second] = await Promise.all([host.endpoints.join(JOIN), host.endpoints.join(JOIN)]);
    assert.deepEqual(first, second);
    assert.deepEqual(host.datapath.calls, ['create web-app', 'activate web-app 256']);
  });
});

describe('a start is rejected', () => {
  test('for an address in use, with the name of the container that uses it', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    const request = { networkId: 'n-db', endpointId: 'e2', addresses: FIVE };
    await assert.rejects(host.endpoints.create(request), {
      code: 'ADDRESS_IN_USE',
      message: /10\.210\.0\.5 .*container web/,
    });
    assert.equal(host.endpoints.list().length, 1);
  });

  test('for an address in use, but only if a container has used its endpoint', async () => {
    const host = await appHost();
    const request = { networkId: 'n-app', endpointId: 'lost', addresses: FIVE };
    await host.endpoints.create(request);
    await host.endpoints.create({ ...request, endpointId: 'web-app' });
    assert.deepEqual([...host.datapath.specs.keys()], ['web-app']);
    assert.deepEqual(
      host.endpoints.list().map((endpoint) => endpoint.key),
      ['web-app'],
    );
    const both = ['e1', 'e2'].map((endpointId) =>
      host.endpoints.create({ ...request, endpointId, addresses: { ipv4: '10.210.0.9' } }),
    );
    assert.deepEqual(
      (await Promise.allSettled(both)).map((result) => result.status),
      ['fulfilled', 'rejected'],
    );
  });

  test('for an unknown network, an unknown endpoint, or an endpoint of another container', async () => {
    const host = await appHost();
    const request = { networkId: 'n-x', endpointId: 'e1', addresses: FIVE };
    await assert.rejects(host.endpoints.create(request), { code: 'NETWORK_UNKNOWN' });
    await assert.rejects(host.endpoints.join(JOIN), { code: 'ENDPOINT_UNKNOWN' });
    assertEmpty(host);
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await assert.rejects(host.endpoints.join({ ...JOIN, sandbox: '/ns/other' }), { code: 'ENDPOINT_BUSY' });
    await assert.rejects(host.endpoints.join({ ...JOIN, networkId: 'n-db' }), { code: 'ENDPOINT_UNKNOWN' });
  });

  test('on the ninth network of a container', async () => {
    const host = fakeHost();
    for (let i = 0; i < 9; i++) await host.network(`n${i}`);
    for (let i = 0; i < 8; i++) await host.run(`e${i}`, `n${i}`, `10.210.0.${i + 2}`, '/ns/web');
    await assert.rejects(host.run('e8', 'n8', '10.210.0.99', '/ns/web'), { code: 'TOO_MANY_NETWORKS' });
    assert.equal(host.endpoints.list().find((endpoint) => endpoint.key === 'e8')?.state, 'creating');
    assert.equal(host.datapath.owners.size, 8);
    await host.endpoints.leave('e0');
    await host.endpoints.join({ networkId: 'n8', endpointId: 'e8', sandbox: '/ns/web' });
    assert.equal(host.datapath.owners.has('e8'), true);
  });
});

describe('a failed call is rolled back', () => {
  for (const what of ['record', 'create'] as const) {
    test(`if the ${what} fails in CreateEndpoint`, async () => {
      const host = await appHost();
      if (what === 'record') host.records.failing = true;
      else host.datapath.failing = 'create';
      await assert.rejects(host.run('web-app', 'n-app', '10.210.0.5', '/ns/web'), /fails|disk full/);
      host.records.failing = false;
      host.datapath.failing = undefined;
      assertEmpty(host);
      await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    });
  }

  test('if the datapath fails in Join: the endpoint stays created, other endpoints of the container do not change', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await host.endpoints.create({
      networkId: 'n-db',
      endpointId: 'web-db',
      addresses: { ipv4: '10.210.0.6' },
    });
    const activate = host.datapath.activateEndpoint.bind(host.datapath);
    host.datapath.activateEndpoint = (key, owner) =>
      key === 'web-db' ? Promise.reject(new Error('no memory')) : activate(key, owner);
    await assert.rejects(
      host.endpoints.join({ networkId: 'n-db', endpointId: 'web-db', sandbox: '/ns/web' }),
      /no memory/,
    );
    assert.deepEqual(host.datapath.owners.get('web-app')?.groups, [2]);
    assert.deepEqual([...host.identities.held], [['web-app', 256]]);
    assert.equal(host.endpoints.list()[1]?.state, 'creating');
  });

  test('except a failed removal: the endpoint keeps its address and can be removed again', async () => {
    const host = await appHost();
    await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    host.datapath.failing = 'remove';
    await assert.rejects(host.endpoints.remove('web-app'), /remove fails/);
    const request = { networkId: 'n-app', endpointId: 'e2', addresses: FIVE };
    await assert.rejects(host.endpoints.create(request), { code: 'ADDRESS_IN_USE' });
    host.datapath.failing = undefined;
    await host.endpoints.remove('web-app');
    assertEmpty(host);
  });
});

test('reports the container of each address to IPAM, also after a rename and a restart', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
  await host.endpoints.rename('id-of-web', 'front');
  assert.deepEqual(host.addressOwners, ['10.210.0.5 web', '10.210.0.5 front']);
  const next = fakeHost(host.records);
  await next.networks.load();
  await next.endpoints.restore();
  assert.deepEqual(next.addressOwners, ['10.210.0.5 front']);
});

test('a rename updates the datapath and the record', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
  await host.endpoints.rename('id-of-web', 'front');
  assert.equal(host.datapath.owners.get('web-app')?.containerName, 'front');
  assert.match(JSON.stringify(host.records.kept.get('endpoints/web-app')), /"name":"front"/);
});

test('an endpoint is idle if no call runs and the time since the last one has passed', async () => {
  const host = await appHost();
  assert.equal(host.endpoints.isIdle('web-app', 0), false);
  await host.endpoints.create(WEB_APP);
  assert.equal(host.endpoints.isIdle('web-app', 0), true);
  const join = host.endpoints.join(JOIN);
  assert.equal(host.endpoints.isIdle('web-app', 0), false);
  await join;
  assert.equal(host.endpoints.isIdle('web-app', 30_000), false);
  host.pass(30_000);
  assert.equal(host.endpoints.isIdle('web-app', 30_000), true);
});
