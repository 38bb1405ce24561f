import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { fakeHost, type FakeHost } from '../../network/endpoint/host.test-support.ts';
import { joinResponse } from './network-driver.ts';

/** Creates a host with a dual-stack network and three containers that Docker knows. */
async function dualHost(): Promise<FakeHost> {
  const host = fakeHost();
  await host.network('n-dual', {}, { pool6: 'fd00:210::/64' });
  for (const name of ['dual', 'six', 'four']) host.runtime.addEndpoint(`web-${name}`, 'dual', name);
  return host;
}

const SUBNET6 = 'fd00:210::/64';

describe('a container with IPv6', () => {
  const BOTH = { ipv4: '10.210.0.5', ipv6: 'fd00:210::5', onLink: '10.210.0.0/24', onLink6: SUBNET6 };

  test('gets a gateway for each address family that it has', async () => {
    const host = await dualHost();
    const dual = joinResponse(await host.run('web-dual', 'n-dual', BOTH, '/ns/web'));
    assert.deepEqual([dual.Gateway, dual.GatewayIPv6], ['10.210.0.1', 'fd00:210::1']);
    const six = joinResponse(
      await host.run('web-six', 'n-dual', { ipv6: 'fd00:210::6', onLink6: SUBNET6 }, '/ns/six'),
    );
    assert.deepEqual([six.Gateway, six.GatewayIPv6], [undefined, 'fd00:210::1']);
    const four = joinResponse(await host.run('web-four', 'n-dual', '10.210.0.7', '/ns/four'));
    assert.deepEqual([four.Gateway, four.GatewayIPv6], ['10.210.0.1', undefined]);
    assert.deepEqual(
      [dual, six, four].flatMap((response) => response.StaticRoutes),
      [],
    );
    const { ipv4, ipv6, network } = host.datapath.specs.get('web-dual') ?? {};
    assert.deepEqual([ipv4, ipv6, network?.gateway6], ['10.210.0.5', 'fd00:210::5', 'fd00:210::1']);
    assert.deepEqual(
      host.endpoints.list().map((view) => [view.ipv4, view.ipv6, view.mac]),
      [
        ['10.210.0.5', 'fd00:210::5', '02:77:0a:d2:00:05'],
        ['', 'fd00:210::6', '02:77:00:00:00:06'],
        ['10.210.0.7', '', '02:77:0a:d2:00:07'],
      ],
    );
  });

  test('rejects an address that is in use, and returns the same endpoint for a repeated request', async () => {
    const host = await dualHost();
    await host.run('web-dual', 'n-dual', BOTH, '/ns/web');
    const request = { networkId: 'n-dual', endpointId: 'other', publishesPorts: false };
    for (const addresses of [{ ipv6: BOTH.ipv6 }, { ipv4: BOTH.ipv4 }])
      await assert.rejects(host.endpoints.create({ ...request, addresses }), { code: 'ADDRESS_IN_USE' });
    const again = { ...request, endpointId: 'web-dual' };
    assert.equal(await host.endpoints.create({ ...again, addresses: BOTH }), '02:77:0a:d2:00:05');
    await assert.rejects(host.endpoints.create({ ...again, addresses: { ipv4: BOTH.ipv4 } }), {
      code: 'ENDPOINT_BUSY',
    });
  });

  test('is restored with both addresses', async () => {
    const host = await dualHost();
    await host.run('web-dual', 'n-dual', BOTH, '/ns/web');
    const next = fakeHost(host.records);
    await next.networks.load();
    await next.endpoints.restore();
    const { ipv4, ipv6, endpointId } = next.datapath.specs.get('web-dual') ?? {};
    assert.deepEqual([ipv4, ipv6, endpointId], ['10.210.0.5', 'fd00:210::5', 1]);
  });
});
