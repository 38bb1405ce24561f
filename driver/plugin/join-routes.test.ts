import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { addressNumber, cidrSize, parseCidr } from '../../base/core/index.ts';
import { type FakeHost, fakeHost } from '../../network/endpoint/host.test-support.ts';
import { joinResponse } from './network-driver.ts';

const BOX = '/ns/box';

/**
 * Connects the container `box` to a network as dockerd does, and adds the routes of the Join response to the container.
 */
async function join(
  host: FakeHost,
  name: string,
  addresses: { ipv4: string; onLink?: string },
): Promise<{ Gateway?: string; routes: string[] }> {
  const response = joinResponse(await host.run(`box-${name}`, `n-${name}`, addresses, BOX));
  host.routing.program(addresses.ipv4, response);
  const routes = response.StaticRoutes.map(({ Destination }) => Destination);
  return { ...(response.Gateway !== undefined && { Gateway: response.Gateway }), routes };
}

/** Creates networks with these subnets, and the container `box` that is configured with all of them. */
async function host(
  subnets: Record<string, string>,
  others: string[] = [],
  internal = false,
): Promise<FakeHost> {
  const made = fakeHost();
  for (const [name, pool] of Object.entries(subnets)) {
    await made.network(`n-${name}`, {}, { pool, internal });
    await made.endpoints.setNetworkName(`n-${name}`, name);
    made.runtime.addEndpoint(`box-${name}`, name, 'box');
    const further = [...Object.keys(subnets), ...others].filter((network) => network !== name);
    made.runtime.addNetworks(`box-${name}`, ...further);
  }
  return made;
}

test('the response names the interface and the gateway', async () => {
  const at = await host({ app: '10.210.0.0/24' });
  assert.deepEqual(joinResponse(await at.run('box-app', 'n-app', '10.210.0.5', BOX)), {
    InterfaceName: { SrcName: 'wc1', DstPrefix: 'eth' },
    Gateway: '10.210.0.1',
    StaticRoutes: [],
    DisableGatewayService: true,
  });
});

describe('a container on a network with its own subnet', () => {
  const APP = { ipv4: '10.210.1.5', onLink: '10.210.1.0/24' };
  const FURTHER = { ipv4: '10.210.7.2', onLink: '10.210.7.0/24' };

  test('has an on-link route to the subnet and no static route, whatever other networks it is on', async () => {
    const at = await host({ app: '10.210.1.0/24', db: '10.210.2.0/24' }, ['bridge']);
    assert.deepEqual(await join(at, 'app', APP), { Gateway: '10.210.1.1', routes: [] });
    const db = await join(at, 'db', { ipv4: '10.210.2.5', onLink: '10.210.2.0/24' });
    assert.deepEqual(db, { Gateway: '10.210.2.1', routes: [] });
  });

  test('replies through the network that a client uses if another driver may have the default route', async () => {
    const at = await host({ app: '10.210.1.0/24' });
    await join(at, 'app', APP);
    at.endpoints.started('id-of-box');
    assert.deepEqual([...at.routing.replies], []);
    await at.endpoints.foreignNetwork('id-of-box', 'bridge', true);
    assert.deepEqual([...at.routing.replies], [[APP.ipv4, '10.210.1.1']]);
    at.routing.replies.clear();
    at.endpoints.started('id-of-box');
    assert.deepEqual([...at.routing.replies], [[APP.ipv4, '10.210.1.1']]);
  });

  test('has no gateway if the network is internal', async () => {
    const at = await host({ app: '10.210.1.0/24' }, [], true);
    assert.deepEqual(await join(at, 'app', APP), { routes: [] });
  });

  test('has on-link routes to all subnets of a network that was extended', async () => {
    const at = await host({ app: '10.210.1.0/24' });
    await join(at, 'app', APP);
    const late = joinResponse(await at.run('late', 'n-app', FURTHER, '/ns/late'));
    assert.deepEqual(late.StaticRoutes, [{ Destination: '10.210.1.0/24', RouteType: 1, NextHop: '' }]);
    assert.equal(late.Gateway, '10.210.1.1');
    assert.deepEqual(at.routing.list(), ['10.210.7.0/24 dev 10.210.1.5'], 'also in a running container');
  });
});

describe('a container on networks of an earlier version, which share a subnet', () => {
  const SHARED = '10.210.0.0/24';
  const [app, db] = [{ ipv4: '10.210.0.5' }, { ipv4: '10.210.0.6' }];

  /** Creates networks with link-local gateways. */
  async function former(others: string[], ...names: string[]): Promise<FakeHost> {
    const at = await host(Object.fromEntries(names.map((name) => [name, SHARED])), others);
    names.forEach((name, index) => (at.networks.get(`n-${name}`).gateway4 = `169.254.1.${index + 1}`));
    return at;
  }

  /** Returns the container's address whose static route leads to `destination`; undefined for the default route. */
  function sourceFor(at: FakeHost, destination: string): string | undefined {
    const found = at.routing
      .list()
      .map((route) => /^(\S+) .*dev (\S+)$/.exec(route) ?? [])
      .filter(([, prefix = '']) => {
        const cidr = parseCidr(prefix);
        const offset = addressNumber(destination) - addressNumber(cidr.address);
        return offset >= 0n && offset < cidrSize(cidr);
      });
    return found[0]?.[2];
  }

  test('uses its default route', async () => {
    const at = await former([], 'app', 'db');
    assert.deepEqual(await join(at, 'app', app), { Gateway: '169.254.1.1', routes: ['169.254.1.1/32'] });
    assert.deepEqual(await join(at, 'db', db), { Gateway: '169.254.1.2', routes: ['169.254.1.2/32'] });
  });

  test('has a route to the shared subnet if it is also on a network of another driver', async () => {
    const at = await former(['bridge'], 'app');
    assert.deepEqual((await join(at, 'app', app)).routes, ['169.254.1.1/32', SHARED]);
  });

  test('gets the route with the last of two networks, excluding the address of the first', async () => {
    const at = await former(['bridge'], 'app', 'db');
    assert.deepEqual((await join(at, 'app', app)).routes, ['169.254.1.1/32']);
    await join(at, 'db', db);
    assert.deepEqual(
      ['10.210.0.77', app.ipv4].map((address) => sourceFor(at, address)),
      [db.ipv4, undefined],
    );
  });

  test('updates routes when it joins and leaves networks while running', async () => {
    const at = await former([], 'app', 'db');
    at.runtime.facts.get('box-app')!.container.networks = ['app'];
    await join(at, 'app', app);
    assert.equal(sourceFor(at, '10.210.0.77'), undefined);
    await at.endpoints.foreignNetwork('id-of-box', 'bridge', true);
    assert.equal(sourceFor(at, '10.210.0.77'), app.ipv4);
    await join(at, 'db', db);
    assert.deepEqual(
      ['10.210.0.77', app.ipv4].map((address) => sourceFor(at, address)),
      [db.ipv4, undefined],
    );
    await at.endpoints.leave('box-db');
    at.routing.unplug(db.ipv4);
    assert.deepEqual(
      [db.ipv4, '10.210.0.77'].map((address) => sourceFor(at, address)),
      [app.ipv4, app.ipv4],
    );
    await at.endpoints.foreignNetwork('id-of-box', 'bridge', false);
    assert.equal(sourceFor(at, '10.210.0.77'), undefined);
  });
});
