/** The routes that containers get with Join, and their changes while the containers run. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import type { SandboxRouting } from './contract.ts';
import { appHost, containerOf, fakeHost } from './host.test-support.ts';

type Step = keyof SandboxRouting;

/** Network number N has the subnets 10.N.0.0/24 and fd0N::/64. Those called old are of an earlier version. */
const NETWORKS = ['app', 'db', 'mesh', 'mesh2', 'internal', 'old', 'old2'] as const;
type Name = (typeof NETWORKS)[number];
const RANGES = ['10.64.0.0/16', 'fd64::/48'];

/** Has the arguments of the last call of each step for each sandbox. */
class Recorder implements SandboxRouting {
  calls: Record<string, Partial<Record<Step, unknown>>> = {};
  failing: Step | undefined;
  hasInterfaces = true;
  readonly set = this.#record('set');
  readonly useLocalMtu = this.#record('useLocalMtu');
  readonly setMeshRoutes = this.#record('setMeshRoutes');
  readonly setReplyRoutes = this.#record('setReplyRoutes');

  /** Returns the calls since the last time. */
  take(): Recorder['calls'] {
    const { calls } = this;
    this.calls = {};
    return calls;
  }

  #record(step: Step) {
    return (sandbox: string, first: unknown, ...more: unknown[]): boolean => {
      if (this.failing === step) throw new Error(`${step} fails`);
      (this.calls[sandbox] ??= {})[step] = more.length > 0 ? [first, ...more] : first;
      return this.hasInterfaces;
    };
  }
}

async function setUp() {
  const routing = new Recorder();
  const host = fakeHost(undefined, undefined, { routing, meshRanges: () => RANGES });
  for (const [at, name] of NETWORKS.entries()) {
    const flags = name.startsWith('old')
      ? { pool: '10.9.0.0/29', gateway: '169.254.1.1' }
      : { pool: `10.${at}.0.0/24`, pool6: `fd0${at}::/64`, internal: name === 'internal' };
    await host.network(name, name.startsWith('mesh') ? { isMesh: true } : {}, flags);
    await host.networks.setName(name, name);
  }
  let last = 1;
  /** Joins a container, whose name is also that of its sandbox. `configured` are all its networks. */
  const join = async (
    name: string,
    network: Name,
    { configured = [network] as string[], isDual = false } = {},
  ) => {
    const [key, at] = [`${name}-${network}`, NETWORKS.indexOf(network)];
    last++;
    host.runtime.facts.set(key, {
      networkName: network,
      container: containerOf(name, { networks: configured }),
    });
    const addresses = network.startsWith('old')
      ? { ipv4: `10.9.0.${last}` }
      : { ipv4: `10.${at}.0.${last}`, onLink: `10.${at}.0.0/24` };
    const six = isDual && { ipv6: `fd0${at}::${last}`, onLink6: `fd0${at}::/64` };
    return (await host.run(key, network, { ...addresses, ...six }, name)).routing;
  };
  return { host, endpoints: host.endpoints, routing, join };
}

test('Join returns a gateway for each family, except on an internal network, and changes no route itself', async () => {
  const { join, routing } = await setUp();
  assert.deepEqual(await join('web', 'app', { isDual: true }), [
    { gateway: '10.0.0.1', routes: { address: '10.0.0.2', destinations: [] } },
    { gateway: 'fd00::1', routes: { address: 'fd00::2', destinations: [] } },
  ]);
  assert.deepEqual(await join('web', 'internal'), [{ routes: { address: '10.4.0.3', destinations: [] } }]);
  assert.deepEqual(routing.take(), {});
});

test('the containers of a network get a route to a subnet by which it grows, and no others do', async () => {
  const { host, join, routing } = await setUp();
  await join('web', 'app');
  await join('cache', 'db');
  await host.networks.extend('db', '10.1.1.0/24');
  assert.deepEqual((await host.run('new', 'app', '10.0.1.2', 'new')).routing, [
    { gateway: '10.0.0.1', routes: { address: '10.0.1.2', destinations: ['10.0.0.0/24'] } },
  ]);
  assert.deepEqual(routing.take(), {
    web: {
      set: [{ address: '10.0.0.2', destinations: ['10.0.1.0/24'] }],
      useLocalMtu: ['10.0.0.1', 'fd00::1'],
    },
  });
  await join('other', 'app');
  assert.deepEqual(routing.take(), {});
});

const FURTHER = '10.0.4.0/24';
const TO_FURTHER = [{ address: '10.0.0.2', destinations: [FURTHER] }];

test('a container whose interface is down when its network grows gets the route later, and its problem ends', async () => {
  const { endpoints, join, routing } = await setUp();
  await join('web', 'app');
  routing.failing = 'set';
  await endpoints.addSubnets('app', [FURTHER]);
  assert.equal(await endpoints.retryRoutes(), false);
  assert.equal(endpoints.list()[0]?.problem, 'cannot update its routes: set fails');
  routing.failing = undefined;
  assert.equal(await endpoints.retryRoutes(), true);
  assert.deepEqual([routing.take()['web']?.set, endpoints.list()[0]?.problem], [TO_FURTHER, undefined]);
});

test('a container that has no interface yet when its network grows gets the route later, once', async () => {
  const { endpoints, join, routing } = await setUp();
  await join('web', 'app');
  routing.hasInterfaces = false;
  await endpoints.addSubnets('app', [FURTHER]);
  assert.deepEqual([await endpoints.retryRoutes(), endpoints.list()[0]?.problem], [false, undefined]);
  routing.take();
  routing.hasInterfaces = true;
  await endpoints.retryRoutes();
  assert.deepEqual(routing.take()['web']?.set, TO_FURTHER);
  await endpoints.retryRoutes();
  assert.deepEqual(routing.take(), {});
});

test('the routes to further subnets that Join has returned are left to dockerd', async () => {
  const { endpoints, join, routing } = await setUp();
  await endpoints.addSubnets('app', ['10.0.3.0/24']);
  await join('web', 'app');
  await endpoints.addSubnets('app', [FURTHER]);
  assert.deepEqual(routing.take()['web']?.set, TO_FURTHER);
});

test('after a restart, only the living containers of a network that has grown get their routes again', async () => {
  const { host, join, routing } = await setUp();
  await join('web', 'app');
  await join('cache', 'db');
  await join('dead', 'app');
  await host.networks.extend('app', FURTHER);
  const next = fakeHost(host.records, undefined, { routing, hasNamespace: (sandbox) => sandbox !== 'dead' });
  await next.networks.load();
  await next.endpoints.restore();
  await next.endpoints.retryRoutes();
  assert.deepEqual(routing.take(), { web: { set: TO_FURTHER, useLocalMtu: ['10.0.0.1', 'fd00::1'] } });
});

test('only the first mesh network of a container with an address of a family has the routes to other clusters', async () => {
  const { join } = await setUp();
  const meshOf = async (network: Name, isDual: boolean): Promise<unknown> =>
    (await join('web', network, { isDual })).map(({ mesh }) => mesh);
  assert.deepEqual(await meshOf('app', true), [undefined, undefined]);
  assert.deepEqual(await meshOf('mesh', false), [{ gateway: '10.2.0.1', destinations: ['10.64.0.0/16'] }]);
  assert.deepEqual(await meshOf('mesh2', true), [
    undefined,
    { gateway: 'fd03::1', destinations: ['fd64::/48'] },
  ]);
  assert.deepEqual(
    (await join('db', 'mesh', { isDual: true })).map(({ mesh }) => mesh?.gateway),
    ['10.2.0.1', 'fd02::1'],
  );
});

test('a container on two mesh networks with both families has the routes to other clusters once', async () => {
  const { join } = await setUp();
  await join('web', 'mesh', { isDual: true });
  assert.deepEqual(
    (await join('web', 'mesh2', { isDual: true })).map(({ mesh }) => mesh),
    [undefined, undefined],
  );
});

test('the routes to other clusters move to the next mesh network when a container leaves the first', async () => {
  const { endpoints, join, routing } = await setUp();
  for (const network of ['mesh', 'mesh2', 'app'] as const) await join('web', network);
  routing.take();
  await endpoints.leave('web-mesh');
  const expected = { web: { setMeshRoutes: [[{ address: '10.3.0.3', gateway: '10.3.0.1' }], RANGES] } };
  assert.deepEqual(routing.take(), expected);
  endpoints.started('id-of-web');
  assert.deepEqual(routing.take()['web']?.setMeshRoutes, expected.web.setMeshRoutes);
});

test('a change of the ranges updates the containers on mesh networks, and fails until all have their routes', async () => {
  const { endpoints, join, routing } = await setUp();
  await join('web', 'mesh');
  await join('db', 'app');
  assert.deepEqual([...endpoints.meshSandboxes()], ['web']);
  routing.failing = 'setMeshRoutes';
  const problem = 'cannot update its routes: setMeshRoutes fails';
  await assert.rejects(endpoints.updateMeshRoutes(), { message: `container web: ${problem}` });
  assert.equal(endpoints.list()[0]?.problem, problem);
  routing.failing = undefined;
  await endpoints.updateMeshRoutes();
  assert.deepEqual([Object.keys(routing.take()), endpoints.list()[0]?.problem], [['web'], undefined]);
  routing.failing = 'setMeshRoutes';
  endpoints.started('id-of-web');
  assert.equal(endpoints.list()[0]?.problem, problem);
  routing.failing = undefined;
  await endpoints.retryRoutes();
  assert.equal(endpoints.list()[0]?.problem, undefined);
});

test("a container gets routes for replies only while it is also on another driver's network", async () => {
  const { endpoints, join, routing } = await setUp();
  await join('web', 'app');
  await join('web', 'internal');
  await join('db', 'app');
  const mixed = (): boolean[] => ['10.0.0.2', '10.0.0.4', '10.0.0.99'].map((each) => endpoints.isMixed(each));
  await endpoints.foreignNetwork('id-of-web', 'bridge', true);
  const setReplyRoutes = [{ address: '10.0.0.2', gateway: '10.0.0.1' }];
  assert.deepEqual([routing.take(), mixed()], [{ web: { setReplyRoutes } }, [true, false, false]]);
  endpoints.started('id-of-web');
  assert.deepEqual(routing.take()['web']?.setReplyRoutes, setReplyRoutes);
  await endpoints.foreignNetwork('id-of-web', 'bridge', false);
  assert.deepEqual([routing.take(), mixed()], [{}, [false, false, false]]);
  assert.deepEqual(endpoints.containers()[0]?.networks, ['app']);
});

test('routes for replies that fail when a container has started are set later', async () => {
  const { endpoints, join, routing } = await setUp();
  await join('web', 'app', { configured: ['app', 'bridge'] });
  routing.failing = 'setReplyRoutes';
  endpoints.started('id-of-web');
  routing.failing = undefined;
  await endpoints.retryRoutes();
  assert.deepEqual(routing.take()['web']?.setReplyRoutes, [{ address: '10.0.0.2', gateway: '10.0.0.1' }]);
});

test('a container gets its routes when its labels arrive late', async () => {
  const { host, endpoints, routing } = await setUp();
  await host.run('e', 'app', '10.0.0.2', 'web');
  const container = containerOf('web', { networks: ['app', 'bridge'] });
  await endpoints.resolve('e', { networkName: 'app', container });
  assert.deepEqual(routing.take(), {
    web: { setReplyRoutes: [{ address: '10.0.0.2', gateway: '10.0.0.1' }] },
  });
});

test('a starting container gets the local MTU at each change of links, until it has started or for ten seconds', async () => {
  const { host, endpoints, join, routing } = await setUp();
  await join('web', 'app');
  await join('slow', 'old');
  const [web, slow] = [{ useLocalMtu: ['10.0.0.1', 'fd00::1'] }, { useLocalMtu: ['169.254.1.1'] }];
  endpoints.completeRoutes();
  assert.deepEqual(routing.take(), { web, slow });
  endpoints.started('id-of-web');
  endpoints.started('id-of-unknown');
  assert.deepEqual(routing.take(), { web });
  host.pass(10_000);
  endpoints.completeRoutes();
  assert.deepEqual(routing.take(), { slow });
  host.pass(1);
  endpoints.completeRoutes();
  assert.deepEqual(routing.take(), {});
});

test('a container on networks of earlier versions needs one route to their common gateway', async () => {
  const { join } = await setUp();
  const gateway = '169.254.1.1';
  assert.deepEqual(await join('web', 'old'), [
    { gateway, needsGatewayRoute: true, routes: { address: '10.9.0.2', gateway, destinations: [] } },
  ]);
  assert.deepEqual(await join('web', 'old2'), [
    { gateway, routes: { address: '10.9.0.3', gateway, destinations: [] } },
  ]);
});

test("beside another driver's network, the last network of an earlier version has the routes to their subnet", async () => {
  const { endpoints, join, routing } = await setUp();
  const [configured, gateway] = [['old', 'old2', 'bridge'], '169.254.1.1'];
  const routesOf = async (network: Name): Promise<unknown> =>
    (await join('web', network, { configured }))[0]?.routes.destinations;
  assert.deepEqual(await routesOf('old'), []);
  assert.deepEqual(await routesOf('old2'), ['10.9.0.0/31', '10.9.0.3/32', '10.9.0.4/30']);
  assert.deepEqual(routing.take()['web']?.set, [{ address: '10.9.0.2', gateway, destinations: [] }]);
  await endpoints.leave('web-old2');
  assert.deepEqual(routing.take()['web']?.set, [
    { address: '10.9.0.2', gateway, destinations: ['10.9.0.0/29'] },
  ]);
});

test('a failed Join gives the routes back to the network that had them', async () => {
  const { host, join, routing } = await setUp();
  await join('web', 'old', { configured: ['old', 'bridge'] });
  host.datapath.failing = 'activate';
  await assert.rejects(join('web', 'old2'), /activate fails/);
  assert.deepEqual(routing.take()['web']?.set, [
    { address: '10.9.0.2', gateway: '169.254.1.1', destinations: ['10.9.0.0/29'] },
  ]);
});

test('a container with an on-link subnet needs a route to a gateway outside of it', async () => {
  const { host } = await setUp();
  const { routing } = await host.run('e', 'old', { ipv4: '10.9.0.2', onLink: '10.9.0.0/29' }, 'web');
  assert.equal(routing[0]?.needsGatewayRoute, true);
});

test('a later network with an on-link subnet leaves the routes to the network of an earlier version', async () => {
  const { host, join, routing } = await setUp();
  await join('web', 'old', { configured: ['old', 'bridge'] });
  await join('web', 'app');
  await host.run('six', 'db', { ipv6: 'fd01::9', onLink6: 'fd01::/64' }, 'web');
  assert.deepEqual(routing.take()['web']?.set, [
    { address: '10.9.0.2', gateway: '169.254.1.1', destinations: ['10.9.0.0/29'] },
  ]);
});

test('a container needs no route to a gateway that a route to a further subnet covers', async () => {
  const { host } = await setUp();
  const { routing } = await host.run('e', 'app', '10.0.4.2', 'web');
  assert.deepEqual(routing, [
    { gateway: '10.0.0.1', routes: { address: '10.0.4.2', destinations: ['10.0.0.0/24'] } },
  ]);
});

test('routes through a gateway do not wait for an interface, but an on-link route beside them does', async () => {
  const { endpoints, join, routing } = await setUp();
  await join('web', 'old', { configured: ['old', 'bridge'] });
  routing.hasInterfaces = false;
  await join('web', 'app');
  assert.equal(await endpoints.retryRoutes(), true);
  await endpoints.addSubnets('app', [FURTHER]);
  assert.equal(await endpoints.retryRoutes(), false);
});

test('a retry is requested when routes become due and when that container has started, until it leaves', async () => {
  const { endpoints, join, routing } = await setUp();
  let requests = 0;
  endpoints.onRoutesDue.add(() => void requests++);
  await join('web', 'app');
  await join('other', 'db');
  routing.hasInterfaces = false;
  await endpoints.addSubnets('app', [FURTHER]);
  await endpoints.retryRoutes();
  endpoints.started('id-of-other');
  assert.equal(requests, 1);
  endpoints.started('id-of-web');
  assert.equal(requests, 2);
  await endpoints.leave('web-app');
  assert.equal(await endpoints.retryRoutes(), true);
});

test('a failure to set routes is logged once, however often it is repeated', async () => {
  const [routing, warnings] = [new Recorder(), [] as unknown[]];
  const log = { ...silentLog, warn: (_: string, facts: unknown) => void warnings.push(facts) };
  const host = await appHost({}, undefined, { routing, log });
  await host.run('web-app', 'n-app', '10.210.0.2', 'web');
  routing.failing = 'set';
  await host.endpoints.addSubnets('n-app', [FURTHER]);
  await host.endpoints.retryRoutes();
  routing.failing = undefined;
  await host.endpoints.retryRoutes();
  assert.deepEqual(warnings, [{ container: 'web', reason: 'set fails' }]);
});
