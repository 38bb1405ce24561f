import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { EndpointView } from './endpoint.ts';
import { appHost, fakeHost, restarted } from './host.test-support.ts';
import { isMountedNamespace } from './mounted-namespace.ts';

/** Removes the identity's number, which the fake allocator assigns anew. */
function withoutNumber(view: EndpointView): object {
  return { ...view, identity: 'any' };
}

describe('after a restart', () => {
  test('endpoints are restored without Docker', async () => {
    const before = await appHost();
    await before.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    await before.run('web-db', 'n-db', '10.210.0.6', '/ns/web');
    const after = fakeHost(before.records);
    after.runtime.isSilent = true;
    await after.networks.load();
    await after.endpoints.restore();
    assert.deepEqual(after.endpoints.list().map(withoutNumber), before.endpoints.list().map(withoutNumber));
    assert.deepEqual(
      [...after.datapath.owners.values()].map((owner) => owner.groups),
      [
        [2, 3],
        [2, 3],
      ],
    );
    assert.deepEqual(after.datapath.calls.slice(0, 2), ['create web-app', 'create web-db']);
    assert.equal(after.runtime.requests, 0);
  });

  test('an endpoint that has not joined stays so, and one that cannot be restored stays in the store', async () => {
    const before = await appHost();
    await before.endpoints.create({
      networkId: 'n-app',
      endpointId: 'web-app',
      addresses: { ipv4: '10.210.0.5' },
    });
    const after = fakeHost(before.records);
    await after.networks.load();
    after.datapath.failing = 'create';
    await after.endpoints.restore();
    assert.equal(after.endpoints.list()[0]?.state, 'creating');
    assert.equal(after.records.kept.has('endpoints/web-app'), true);
  });

  test('an endpoint whose network has no record is still listed and does not affect others', async () => {
    const before = await appHost();
    await before.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    before.runtime.addEndpoint('api-db', 'db', 'api');
    await before.run('api-db', 'n-db', '10.210.0.6', '/ns/api');
    before.records.kept.delete('networks/n-app');
    const after = await restarted(before);
    const states = after.endpoints.list().map(({ key, network, state }) => [key, network, state]);
    assert.deepEqual(states, [
      ['web-app', 'n-app', 'restoring'],
      ['api-db', 'db', 'ready'],
    ]);
  });

  test('the address of a container whose namespace is gone is free, and that of a running one is not', async () => {
    const before = await appHost();
    const sandboxes = {
      '10.210.0.5': '/ns/gone',
      '10.210.0.6': '/dev/null',
      '10.210.0.7': '/proc/self/ns/net',
    };
    for (const [address, sandbox] of Object.entries(sandboxes))
      await before.run(sandbox, 'n-app', address, sandbox);
    const after = fakeHost(before.records, undefined, { hasNamespace: isMountedNamespace });
    await after.networks.load();
    await after.endpoints.restore();
    // A comparison with Docker may be removing the old endpoint at the same time.
    await Promise.all([
      after.endpoints.remove('/ns/gone'),
      after.run('one', 'n-app', '10.210.0.5', '/ns/one'),
    ]);
    await after.run('two', 'n-app', '10.210.0.6', '/ns/two');
    await assert.rejects(after.run('three', 'n-app', '10.210.0.7', '/ns/three'), { code: 'ADDRESS_IN_USE' });
    assert.deepEqual(
      after.endpoints.list().map(({ key }) => key),
      ['/proc/self/ns/net', 'one', 'two'],
    );
  });

  test('a container keeps the identity init until its labels are known', async () => {
    const before = await appHost();
    before.runtime.isSilent = true;
    await before.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
    const after = await restarted(before);
    assert.equal(after.datapath.owners.get('web-app')?.identity, 5);
    assert.equal(after.endpoints.list()[0]?.state, 'waiting-for-identity');
  });
});

test('audit mode applies immediately, survives a restart and ends with the endpoint', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
  await host.endpoints.setAudit('web-app', true);
  assert.equal(host.datapath.owners.get('web-app')?.audit, true);
  const after = await restarted(host);
  assert.equal(after.datapath.owners.get('web-app')?.audit, true);
  assert.equal(after.endpoints.list()[0]?.audit, true);
  await after.endpoints.setAudit('web-app', false);
  assert.equal(after.datapath.owners.get('web-app')?.audit, undefined);
  await after.endpoints.setAudit('web-app', true);
  await after.endpoints.leave('web-app');
  await after.endpoints.remove('web-app');
  await after.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
  assert.equal(after.endpoints.list()[0]?.audit, false);
  await assert.rejects(after.endpoints.setAudit('nobody', true), { code: 'ENDPOINT_UNKNOWN' });
});

test('audit mode does not change if the record cannot be written', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.5', '/ns/web');
  host.records.failing = true;
  await assert.rejects(host.endpoints.setAudit('web-app', true), /disk full/);
  assert.equal(host.datapath.owners.get('web-app')?.audit, undefined);
  assert.equal(host.endpoints.list()[0]?.audit, false);
});
