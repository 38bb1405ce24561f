/** What other parts of the agent and `weir status` learn about endpoints. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UserError } from '../../base/core/index.ts';
import { POD_NAMESPACE_KEY, WORKLOAD_KEY } from '../../base/identity/index.ts';
import type { Runtime } from './contract.ts';
import { appHost, containerOf, fakeHost, restarted } from './host.test-support.ts';
import { endpointsStatus } from './status.ts';

const NEW = { networkId: 'n-app', endpointId: 'new', addresses: { ipv6: 'fd00::9' } };

test('an endpoint has the project and service of Compose, or the namespace and workload of its pod', async () => {
  const host = await appHost();
  const labels = { 'com.docker.compose.project': 'shop', 'com.docker.compose.service': 'web' };
  const pod = { uid: 'u', labels: { [POD_NAMESPACE_KEY]: 'prod', [WORKLOAD_KEY]: 'api' } };
  for (const [at, change] of [{}, { labels }, { labels, pod }].entries()) {
    host.runtime.facts.set(`e${at}`, { networkName: 'app', container: containerOf(`c${at}`, change) });
    await host.run(`e${at}`, 'n-app', `10.210.0.${at + 2}`, `/ns/${at}`);
  }
  assert.deepEqual(
    host.endpoints.list().map(({ project, service }) => `${project}/${service}`),
    ['/', 'shop/web', 'prod/api'],
  );
});

test('an endpoint is listed with its runtime, and the datapath gets its addresses and its peer', async () => {
  const host = await appHost();
  const peer = { name: 'eth0', namespace: '/ns/pod' };
  await host.endpoints.create({ ...NEW, runtime: 'cni', peer });
  await host.endpoints.create({ ...NEW, endpointId: 'four', addresses: { ipv4: '10.210.0.2' } });
  const network = host.networks.spec('n-app');
  assert.deepEqual(
    [...host.datapath.specs.values()],
    [
      { key: 'new', network, mac: '02:77:00:00:00:09', ipv6: 'fd00::9', peer },
      { key: 'four', network, mac: '02:77:0a:d2:00:02', ipv4: '10.210.0.2' },
    ],
  );
  const [first, second = {}] = host.endpoints.list();
  assert.deepEqual([first?.runtime, first?.hostInterface, 'runtime' in second], ['cni', 'weir1', false]);
});

test('containers and sandboxes are found as soon as they are known', async () => {
  const host = await appHost();
  const { endpoints } = host;
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  await host.run('unknown', 'n-app', '10.210.0.3', '/ns/unknown');
  await endpoints.create(NEW);
  const web = host.runtime.facts.get('web-app')?.container;
  assert.deepEqual(endpoints.containers(), [web]);
  assert.deepEqual(Object.fromEntries(endpoints.sandboxes()), { '/ns/web': web, '/ns/unknown': undefined });
  assert.deepEqual(
    ['10.210.0.2', 'fd00::9', '10.210.0.99'].map((address) => endpoints.sandboxOf(address)),
    ['/ns/web', undefined, undefined],
  );
  assert.deepEqual([endpoints.keysIn('/ns/web'), endpoints.keysIn('/ns/none')], [['web-app'], []]);
});

test('listeners learn of a Join after which the container or the name of its network is unknown', async () => {
  const host = await appHost();
  let count = 0;
  host.endpoints.onWaiting.add(() => void count++);
  await host.network('n-new');
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  assert.equal(count, 0);
  await host.run('unknown', 'n-app', '10.210.0.3', '/ns/unknown');
  await host.run('second', 'n-new', '10.210.0.4', '/ns/web');
  assert.equal(count, 2);
  const container = containerOf('web');
  await host.endpoints.resolve('second', { networkName: 'new', container });
  assert.equal(host.endpoints.list()[2]?.state, 'ready');
});

test('a container that the runtime finds by its sandbox is not requested, unless the network has no name', async () => {
  const requested: string[] = [];
  const container = containerOf('web');
  const runtime: Pick<Runtime, 'aliasesOf' | 'containerIn' | 'identify'> = {
    aliasesOf: () => [],
    containerIn: async () => container,
    identify: async (networkId) => (requested.push(networkId), { networkName: 'new', container }),
  };
  const host = await appHost({}, undefined, { runtime });
  await host.network('n-new');
  await host.run('a', 'n-app', '10.210.0.2', '/ns/a');
  await host.run('b', 'n-new', '10.210.0.3', '/ns/b');
  assert.deepEqual(
    [requested, host.endpoints.list().map(({ state }) => state)],
    [['n-new'], ['ready', 'ready']],
  );
});

test('a container does not start if its labels can never be read, but does after other errors', async () => {
  const start = async (reason: Error): Promise<unknown> => {
    const runtime = {
      aliasesOf: () => [],
      containerIn: async () => undefined,
      identify: () => Promise.reject(reason),
    };
    const host = await appHost({}, undefined, { runtime });
    await host.run('e', 'n-app', '10.210.0.2', '/ns/web');
    return host.endpoints.list()[0]?.state;
  };
  await assert.rejects(start(new UserError('LABELS_UNKNOWN', 'no labels')), { code: 'LABELS_UNKNOWN' });
  assert.equal(await start(new UserError('BAD_REQUEST', 'other')), 'waiting-for-identity');
});

test('an endpoint that has left gets neither a new name nor late labels, and its ID can be used again', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  await host.endpoints.leave('web-app');
  await host.endpoints.rename('id-of-web', 'shop');
  await host.endpoints.resolve('web-app', { networkName: 'app', container: containerOf('late') });
  const listed = (): string[] => host.endpoints.list().map((each) => `${each.containerName} ${each.state}`);
  assert.deepEqual(listed(), ['web disconnecting']);
  await host.endpoints.create({ ...NEW, endpointId: 'web-app' });
  await host.endpoints.leave('web-app');
  assert.deepEqual([listed(), host.identities.held.size], [[' creating'], 0]);
});

test('an ID that is in use cannot be created with another address or on another network', async () => {
  const { endpoints } = await appHost();
  await endpoints.create(NEW);
  for (const change of [{ networkId: 'n-db' }, { addresses: { ipv6: 'fd00::8' } }])
    await assert.rejects(endpoints.create({ ...NEW, ...change }), { code: 'ENDPOINT_BUSY' });
});

test('an address is refused while another endpoint is being created with it', async () => {
  const { endpoints } = await appHost();
  const first = endpoints.create(NEW);
  await new Promise(setImmediate);
  await assert.rejects(endpoints.create({ ...NEW, endpointId: 'other' }), {
    message: 'address fd00::9 is in use by endpoint new',
  });
  await first;
});

test('the status counts endpoints, and warns of those that wait for their labels', async () => {
  const host = await appHost();
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  assert.deepEqual(endpointsStatus(host.endpoints), { state: 'ok', message: '1 endpoints' });
  await host.run('unknown', 'n-app', '10.210.0.3', '/ns/unknown');
  assert.deepEqual(endpointsStatus(host.endpoints), {
    state: 'warning',
    message: '2 endpoints, 1 are waiting for their labels',
  });
});

test('the status names a running container that could not be restored', async () => {
  const host = await appHost();
  const statusAfterRestart = async (): Promise<unknown> => {
    const next = fakeHost(host.records);
    next.datapath.failing = 'create';
    await next.networks.load();
    await next.endpoints.restore();
    const { state, message } = endpointsStatus(next.endpoints);
    return [next.endpoints.list().at(-1)?.state, state, message.replace(/: cannot[^(]*/, ' ')];
  };
  await host.endpoints.create(NEW);
  assert.deepEqual(await statusAfterRestart(), ['creating', 'ok', '1 endpoints']);
  await host.run('web-app', 'n-app', '10.210.0.2', '/ns/web');
  assert.deepEqual(await statusAfterRestart(), ['restoring', 'failure', '2 endpoints; restart web ']);
  await host.endpoints.remove('web-app');
  for (const at of [3, 4]) await host.run(`unknown${at}`, 'n-app', `10.210.0.${at}`, `/ns/${at}`);
  const message = "3 endpoints; restart unknown3 (1 more are in the agent's log)";
  assert.deepEqual(await statusAfterRestart(), ['restoring', 'failure', message]);
  assert.equal(endpointsStatus((await restarted(host)).endpoints).state, 'warning');
});
