import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { HostError, monotonicClock, UserError } from '../../base/core/index.ts';
import { longTest } from '../../base/core/long.test-support.ts';
import { ServiceCommands, servicesStatus } from '../../network/service/index.ts';
import { container, run } from '../../network/service/service.test-support.ts';
import { APP, DB, Site } from './services.test-support.ts';

const WEB = 'app/web:80/tcp';
const local = container('web1', { 'weir.service': 'web:80' }, { addresses: ['10.1.0.2'] });

function commandsOf({ host: { registry, networks } }: Site): ServiceCommands {
  return new ServiceCommands(registry, {
    find: (id) => networks.get(id),
    list: () => [...networks.values()],
  });
}

/** Returns a site with a container on the mesh network, so that services get addresses. */
async function usedSite(): Promise<Site> {
  const site = await Site.start();
  await run(site.host, container('client'));
  return site;
}

test('a service uses a peer only while it has no healthy backend, and keeps its name and address', async () => {
  const site = await usedSite();
  const { registry, balancer } = site.host;
  const status = (): string =>
    servicesStatus(registry, { ports: { count: 0 }, socketsRefused: undefined }).message;
  await run(site.host, local);
  await site.serve('10.222.0.2', 'web:80:8080');
  assert.deepEqual(balancer.backends(WEB), ['10.1.0.2:80']);
  assert.deepEqual(
    registry.list()[0]?.peers?.map(({ cluster, isUsed }) => [cluster, isUsed]),
    [['us', false]],
  );
  registry.setContainerState('web1', 'unhealthy');
  assert.deepEqual(balancer.backends(WEB), ['10.222.0.2:8080']);
  assert.match(status(), /service web on network app uses backends of cluster us/);
  await registry.leave(local.key);
  site.host.clock.ms += 48 * 3_600_000;
  await registry.removeUnused();
  assert.deepEqual([balancer.backends(WEB), site.resolve('web')], [['10.222.0.2:8080'], ['10.1.0.200']]);
  await run(site.host, local);
  assert.deepEqual([balancer.backends(WEB), status()], [['10.1.0.2:80'], '0 ports published']);
});

test('backends of a peer that are not healthy, or on lost or stopped hosts, are not used', async () => {
  const site = await usedSite();
  for (const [at, node] of ['us1', 'us2', 'us3'].entries())
    await site.serve(`10.222.0.${at + 1}`, 'web:80', { node });
  await site.add('10.222.0.4', 'ending', { node: 'us3', backend: { ports: 'web:80', state: 'stopping' } });
  site.lost.add('us1');
  site.stopped.add('us2');
  site.view.onHealth.emit();
  assert.deepEqual(site.host.balancer.backends(WEB), ['10.222.0.3:80']);
});

test('a peer changes neither the ports nor the published ports of a service, and matches no selector', async () => {
  const site = await usedSite();
  await commandsOf(site).create({ name: 'web', network: 'app', port: 80, selector: ['role=web'] });
  const backend = {
    defined: 'web:80:81/tcp,web:22:22/tcp',
    publish: '8080:80',
    floating: 'lan:80:80',
    state: 'healthy',
  };
  await site.add('10.222.0.2', 'a', { backend });
  await site.add('10.222.0.3', 'b', { backend: { selected: { role: 'web' }, state: 'healthy' } });
  const { balancer, registry } = site.host;
  assert.deepEqual([...balancer.ports.keys()], [WEB]);
  assert.deepEqual([balancer.backends(WEB), balancer.ports.get(WEB)?.hostPorts], [['10.222.0.2:81'], []]);
  assert.deepEqual([registry.containers(), registry.fixedBackends()], [[], []]);
  const selected = container('web2', { role: 'web' });
  await run(site.host, selected);
  assert.equal(registry.definedPortsOf(selected.key), 'web:80:80/tcp');
});

test('a port whose last container is removed stays while a peer has it', async () => {
  const site = await usedSite();
  await run(site.host, local, container('admin', { 'weir.service': 'web:81' }));
  await site.serve('10.222.0.2', 'web:80');
  await site.host.registry.leave(local.key);
  assert.deepEqual(site.host.balancer.backends(WEB), ['10.222.0.2:80']);
  await commandsOf(site).delete('web', { port: 80 });
  assert.equal(site.host.balancer.backends(WEB), undefined);
});

test('a service of only a peer gets its plain name, at the same address, when this cluster declares it', async () => {
  const site = await usedSite();
  await site.serve('10.222.0.2', 'web:80,web:22');
  assert.deepEqual([site.resolve('web.weir'), site.resolve('web')], [['10.1.0.200'], undefined]);
  await assert.rejects(commandsOf(site).delete('web', {}), /only another cluster declares service web/);
  await run(site.host, local);
  assert.deepEqual([site.resolve('web'), [...site.host.balancer.ports.keys()]], [['10.1.0.200'], [WEB]]);
});

test('a service of only a peer does not hide that of another network', async () => {
  const site = await usedSite();
  await site.serve('10.222.0.2', 'web:80');
  await run(site.host, container('other', { 'weir.service': 'web:80' }, { networkId: 'db' }));
  assert.deepEqual(site.resolve('web.weir', [APP, DB]), ['10.2.0.201', 'fd00:2::202']);
});

test('a service of only a peer has an address on hosts that use its network, until the peer is disconnected', async () => {
  const site = await Site.start();
  await site.serve('10.222.0.2', 'web:80');
  assert.equal(site.host.reserved.size, 0);
  await run(site.host, container('client'));
  await site.retry();
  await site.remove('10.222.0.2');
  assert.deepEqual([site.resolve('web.weir'), site.host.balancer.backends(WEB)], [['10.1.0.200'], []]);
  site.peers.delete('us');
  await site.retry();
  assert.deepEqual([site.resolve('web.weir'), site.host.reserved.size], [null, 0]);
});

longTest('a peer gets at most 64 addresses, also if it changes the names of its services', async () => {
  const site = await usedSite();
  for (let at = 0; at < 70; at++) await site.serve('10.222.0.1', `renamed${at}:80`);
  assert.deepEqual([site.host.reserved.size, site.problems()], [64, '']);
  for (let at = 2; at < 70; at++) await site.serve(`10.222.0.${at}`, `s${at}:80`);
  assert.equal(site.host.reserved.size, 64);
  assert.match(site.problems(), /^us: service s65 of cluster us has no address on this host: 64 services/);
});

test('in a full subnet, a service of only a peer gives its address to one of this cluster', async () => {
  const site = await usedSite();
  site.host.capacity = 1;
  await site.serve('10.222.0.2', 'theirs:80');
  await run(site.host, local);
  await site.host.registry.leave(local.key);
  await site.retry();
  assert.deepEqual([...site.host.reserved.values()], ['app/web']);
  assert.match(site.problems(), /service theirs of cluster us has no address on this host: pool .* is full/);
});

test('a bad declaration is one line in the problems, and disturbs no other backend', async () => {
  const site = await usedSite();
  await site.serve('10.222.0.2', 'web:80');
  const many = Array.from({ length: 33 }, (_, at) => `web:${at + 1}`).join();
  const texts = [
    7,
    ['web:80'],
    '',
    'web',
    'a.b:80',
    'web:0',
    'web:80/any',
    '\x1b[2J\n:80',
    many,
    'a'.repeat(1e5),
  ];
  const bad = [
    null,
    'web:80',
    [],
    { ports: 'web:80', state: 'fine' },
    ...texts.map((ports) => ({ ports, state: 'healthy' })),
  ];
  for (const backend of bad) {
    await site.add('10.222.0.3', 'bad', { backend });
    assert.match(site.problems(), /^us: container "bad" of cluster us is no backend: [ -~]{1,300}$/);
    assert.deepEqual(site.host.balancer.backends(WEB), ['10.222.0.2:80']);
  }
  await site.remove('10.222.0.3');
  assert.equal(site.problems(), '');
});

test('a container beyond the limit of ports becomes a backend when there is room', async () => {
  const site = await usedSite();
  await site.serve('10.222.0.2', Array.from({ length: 32 }, (_, at) => `web:${at + 1}`).join());
  await site.serve('10.222.0.3', 'web:80');
  assert.match(site.problems(), /service web has more than 32 ports/);
  await site.remove('10.222.0.2');
  await site.retry();
  assert.deepEqual([site.problems(), site.host.balancer.backends(WEB)], ['', ['10.222.0.3:80']]);
});

test('of very many replicas a limited number is used, and another one replaces each that ends', async () => {
  const site = await usedSite();
  for (let at = 0; at < 300; at++) await site.serve(`10.222.${at >> 8}.${at & 255}`, 'web:80');
  await site.remove('10.222.0.0');
  const backends = site.host.balancer.backends(WEB);
  assert.deepEqual([backends?.length, backends?.at(-1)], [256, '10.222.1.0:80']);
});

test('a restart of the agent removes no name and no backend of a peer in between', async () => {
  const site = await usedSite();
  await site.serve('10.222.0.2', 'web:80');
  const writes: string[] = [];
  site.fake.raw('weir_name').onWrite = (what, count) => void (count > 0 && writes.push(what));
  const before = site.host.balancer.writes;
  await site.restart();
  assert.deepEqual([writes, site.host.balancer.writes - before], [[], 1]);
  assert.deepEqual(
    [site.resolve('web.weir'), site.host.balancer.backends(WEB)],
    [['10.1.0.200'], ['10.222.0.2:80']],
  );
});

test('the containers of a whole cluster that is lost follow in several turns, the last ones with the next retry', async () => {
  const site = await usedSite();
  for (let at = 0; at < 500; at++) {
    const container = { cluster: 'us', node: 'us1', name: 'idle', network: 'other', labels: [] };
    site.imported.set(`10.222.${1 + (at >> 7)}.${at & 127}`, container);
  }
  await site.serve('10.222.0.1', 'web:80');
  await site.serve('10.222.0.2', 'web:80', { node: 'us2' });
  site.lost.add('us1');
  site.view.onHealth.emit();
  assert.deepEqual([site.services.isBehind, site.host.balancer.backends(WEB)?.length], [true, 2]);
  const retried = site.retry();
  assert.equal(site.services.isBehind, true);
  await retried;
  assert.deepEqual([site.services.isBehind, site.host.balancer.backends(WEB)], [false, ['10.222.0.2:80']]);
});

/** Returns a site whose peer has the services `a` and `b`, which get no address while `world.failure` is set. */
async function failingSite(context: TestContext, failure: Error | undefined) {
  const [site, tried, world] = [await usedSite(), [] as string[], { now: 0, failure }];
  context.mock.method(monotonicClock, 'now', () => world.now);
  const { peers } = site.host.registry;
  const settle = peers.settle.bind(peers);
  context.mock.method(peers, 'settle', (service: Parameters<typeof settle>[0]) => {
    tried.push(service.name);
    return world.failure === undefined ? settle(service) : Promise.reject(world.failure);
  });
  await site.serve('10.222.0.2', 'a:80,b:80');
  const triedAt = async (now: number): Promise<number> => {
    world.now = now;
    await site.retry();
    return tried.splice(0).length;
  };
  return { site, world, triedAt };
}

test('after a failure of the store, no service is tried for ten seconds, and one with an address never', async (context) => {
  for (const failure of [new UserError('POOL_FULL', 'full'), new HostError('SERVICE_INVALID', 'no answer')]) {
    context.mock.reset();
    const { site, world, triedAt } = await failingSite(context, failure);
    assert.deepEqual([await triedAt(0), await triedAt(9_999)], [1, 0]);
    world.failure = undefined;
    assert.deepEqual([await triedAt(10_000), site.problems(), await triedAt(20_000)], [2, '', 0]);
  }
});

test('at the limit of services, all are tried, and again after half a second', async (context) => {
  const { site, triedAt } = await failingSite(context, new UserError('SERVICE_INVALID', 'too many'));
  assert.deepEqual([await triedAt(0), await triedAt(499), await triedAt(500)], [2, 0, 2]);
  assert.match(site.problems(), /^us: service [ab] of cluster us has no address on this host: too many$/);
});

test('the problem of a service ends with the service, also during the pause after a failure', async (context) => {
  const { site } = await failingSite(context, new Error('no answer'));
  await site.remove('10.222.0.2');
  assert.equal(site.problems(), '');
});

test('many services are reviewed less often than each second', async (context) => {
  const site = await Site.start();
  for (const at of [1, 2])
    await site.serve(`10.222.0.${at}`, Array.from({ length: 32 }, (_, each) => `s${at}-${each}:80`).join());
  const isDue = context.mock.method(site.host.registry.peers, 'isDue');
  await site.retry();
  assert.equal(isDue.mock.callCount(), 0);
  await site.retry();
  assert.equal(isDue.mock.callCount(), 64);
});

test('an event that changes neither the health of a host nor the mesh networks writes no service', async (context) => {
  const site = await usedSite();
  await site.serve('10.222.0.2', 'web:80');
  const set = context.mock.method(site.host.registry.peers, 'set');
  site.view.onHealth.emit();
  site.onNetworks.emit();
  assert.equal(set.mock.callCount(), 0);
});

test('many changes in one turn share one review of the services', async (context) => {
  const site = await usedSite();
  const review = context.mock.method(site.host.registry.peers, 'removeFormer');
  await Promise.all([2, 3, 4].map((at) => site.serve(`10.222.0.${at}`, 'web:80')));
  assert.equal(review.mock.callCount(), 1);
});
