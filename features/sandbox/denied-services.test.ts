import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { UserError } from '../../base/core/index.ts';
import { checkDeniedServices, deniedServiceWarning, type ServiceSources } from './denied-services.ts';
import { labelRules } from './host.test-support.ts';

const ON_SHOP = 'weir:network=shop';
const IN_STACK = 'container:com.docker.stack.namespace=shop';
const IN_PROJECT = 'container:com.docker.compose.project=front';
const CONTAINERS = [
  ['shop-web-1', '10.0.0.2', 'container:com.docker.compose.service=web', IN_PROJECT],
  ['shop_api.1.x', '10.0.0.3', 'container:com.docker.swarm.service.name=shop_api', IN_STACK],
  ['pg', '10.0.0.5', 'container:role=data'],
].map(([containerName, ipv4, ...labels]) => ({ containerName, ipv4, labels: [...labels, ON_SHOP] }));
const ON_OTHER = [
  { containerName: 'redis', network: 'other', ipv4: '10.0.2.2', labels: ['weir:network=other'] },
  {
    containerName: 'proxy',
    ipv4: '10.0.2.3',
    labels: ['weir:network=other', 'container:com.docker.compose.service=worker'],
  },
];
const GROUPS: Record<string, number> = { shop: 1, beside: 1, billing: 1, other: 2 };

function service(name: string, port: number, backends: [string, number][], more = {}) {
  const all = backends.map(([address, target]) => ({ address, port: target }));
  return { name, port, protocol: 'tcp', network: 'shop', addresses: [], backends: all, ...more };
}

const IN_US = { cluster: 'us', container: 'cache-1', address: '10.1.0.2', port: 8080, isUsed: false };

const SERVICES = [
  service('store', 80, [['10.0.0.5', 80]], { peers: [IN_US] }),
  service('abroad', 80, [], { peers: [IN_US] }),
  service('arriving', 80, [], { peers: [{ ...IN_US, address: '10.1.0.3' }] }),
  service('replica', 80, [['10.0.0.2', 3000]], { peers: [IN_US] }),
  service('db', 5432, [['2001:db8::7', 6432]], { addresses: ['10.0.0.9', 'fd00::9'] }),
  service('web', 80, [['10.0.0.2', 3000]]),
  service('api', 80, [['10.0.0.3', 80]]),
  service('shop_api', 0, [['10.0.0.3', 0]], { protocol: 'any', addresses: ['10.0.0.8'] }),
  service('native', 5432, [['192.168.1.10', 5432]]),
  service('floats', 5432, [['192.168.1.99', 5432]]),
  service('neighbour', 5432, [['192.168.1.11', 5432]]),
  service('fixed', 5432, [['10.0.0.5', 5432]]),
  service('far', 5432, [['10.0.1.5', 5432]]),
  service('empty', 80, []),
  service('git', 2222, [
    ['10.0.0.2', 81],
    ['10.0.0.5', 81],
    ['10.0.0.5', 81],
  ]),
  service('git', 9418, [['10.0.0.5', 82]]),
  service(
    'many',
    80,
    Array.from({ length: 12 }, (_, at) => [`192.0.2.${at}`, 80]),
  ),
  service('pg', 80, [['10.0.0.2', 3000]]),
  service('worker', 80, [['10.0.2.2', 80]], { network: 'other' }),
  service('proxy', 80, [['10.0.0.2', 3000]]),
  service('signals', 3868, [['10.0.0.5', 3868]], { protocol: 'sctp' }),
  service('sessions', 6379, [['10.0.2.2', 6379]], { network: 'other', addresses: ['10.0.2.9'] }),
];

function sourcesWith(...clients: object[]): ServiceSources {
  const sources = {
    host: ['192.168.1.10'],
    floating: ['192.168.1.99'],
    nodes: [{ address: '192.168.1.11' }],
  };
  const context = {
    mode: 'default',
    groupOf: (network: string) => GROUPS[network] ?? 0,
    isMesh: (network: string) => ['shop', 'billing'].includes(network),
    cluster: () => 'eu',
  };
  const labels = ['container:com.docker.compose.service=cache', 'weir:cluster=us', ON_SHOP];
  return sketchOf<ServiceSources>({
    services: { list: () => SERVICES },
    endpoints: { list: () => [...CONTAINERS, ...ON_OTHER, ...clients] },
    containers: { others: new Map([['b/10.0.1.5', { name: 'replica', labels: [ON_SHOP] }]]) },
    mesh: { current: { view: { containers: new Map([[IN_US.address, { labels }]]) } } },
    datapath: { ipcache: { sources }, enforcement: { context } },
    policyLabels: labelRules().policyLabels,
  } as never);
}

async function hintFor(denials: string, network = 'shop', stopped: object[] = []) {
  const docker = { containers: async () => stopped as never };
  try {
    await checkDeniedServices({ ...sourcesWith(), docker }, denials, network);
    return undefined;
  } catch (error) {
    return (error as UserError).hint ?? String(error);
  }
}

test("a denial of a service's name or address that misses a backend gets that backend's entry", async () => {
  for (const entry of [
    'db',
    'db:5432/tcp',
    'db:5432/TCP',
    'db, web:80',
    'db:5000-6000',
    '10.0.0.9',
    '10.0.0.9/32:5432',
    '[fd00:0::9]:5432',
    'db, [2001:db8::7]:6432/udp',
  ])
    assert.equal(await hintFor(`a.example, ${entry}`), 'add [2001:db8::7]:6432', entry);
  for (const denials of ['web:80', 'web:80, 10.0.0.2:3000'])
    assert.equal(await hintFor(denials), 'add web:3000');
  for (const denials of ['10.0.0.8:80', '10.0.0.8:80/udp, shop_api:80/tcp'])
    assert.equal(await hintFor(denials), 'add shop_api:80');
});

for (const [name, useless, entry] of [
  ['native', '192.168.1.10', 'host:5432'],
  ['floats', '192.168.1.99', 'host:5432'],
  ['neighbour', 'host', '192.168.1.11:5432'],
  ['fixed', '10.0.0.5', 'pg:5432'],
  ['far', '10.0.1.5', 'replica:5432'],
  ['api', 'api:80', 'shop_api:80'],
])
  test(`the service ${name} is denied by ${entry}, and not by ${useless}`, async () => {
    assert.equal(await hintFor(`${name}, ${useless}`), `add ${entry}`);
    assert.equal(await hintFor(`${name}, ${entry}`), undefined);
  });

test('the name of a service counts in its network group, and its address everywhere', async () => {
  for (const network of ['other', 'not-yet-created']) assert.equal(await hintFor('db', network), undefined);
  assert.equal(await hintFor('db', 'beside'), 'add [2001:db8::7]:6432');
  assert.equal(await hintFor('10.0.0.9', 'other'), 'add [2001:db8::7]:6432');
});

test('a backend that stands by in another cluster must be denied too', async () => {
  for (const useless of ['cache:80', '10.1.0.2', 'cache@asia'])
    assert.equal(await hintFor(`store, pg, ${useless}`), 'add cache@us:8080', useless);
  for (const entry of ['cache@us:8080', 'cache', 'cache-1', 'weir:cluster=us'])
    assert.equal(await hintFor(`store, pg, ${entry}`), undefined, entry);
  assert.equal(await hintFor('abroad, cache'), undefined);
  assert.equal(await hintFor('store@us', 'billing'), 'add weir:network=shop+cache@us:8080');
  assert.equal(await hintFor('abroad', 'beside'), undefined);
  assert.equal(await hintFor('arriving'), 'add cache-1@us:8080', 'its record may not have arrived');
  assert.doesNotMatch(
    (await hintFor('store', 'beside')) ?? '',
    /cache/,
    'only mesh networks reach other clusters',
  );
});

test('the name of a service with a cluster or project means the backends there', async () => {
  for (const entry of ['store@US', 'weir:cluster=us+store', 'weir:network=shop+store@us'])
    assert.equal(await hintFor(entry), 'add cache@us:8080', entry);
  assert.equal(await hintFor('store@eu:80'), 'add pg:80');
  assert.equal(await hintFor('store@*, pg'), 'add cache@us:8080');
  assert.equal(await hintFor('web@front:80'), 'add web:3000');
  for (const denials of ['store@us, cache@us', 'store@eu, pg', 'store@asia', 'web@front', 'web@back:80'])
    assert.equal(await hintFor(denials), undefined, denials);
});

test('the hint names each open backend once, and counts those past the tenth', async () => {
  assert.equal(await hintFor('git'), 'add web:81, pg:81, pg:82');
  assert.equal(await hintFor('store:80'), 'add pg:80, cache@us:8080');
  assert.match((await hintFor('many')) ?? '', /^add 192.0.2.0:80, .*, 192.0.2.9:80 and 2 more/);
});

test("the name of a service with a backend's port means that backend", async () => {
  assert.equal(await hintFor('git:82'), 'add pg:82');
  assert.equal(await hintFor('git:83'), undefined);
});

test('a service without backends is refused for a sandbox, and leaves the status as it is', async () => {
  for (const entry of ['empty', 'empty:80']) assert.match((await hintFor(entry)) ?? '', /^start one first/);
  assert.equal(await hintFor('empty:81'), undefined);
  const job = { containerName: 'job', network: 'shop', labels: ['weir:egress-deny=empty'] };
  assert.equal(deniedServiceWarning(sourcesWith(job)), undefined);
});

test('a service without running backends is in order if the entry names the stopped ones with their port', async () => {
  const stopped = (name: string, declared = '') => ({
    name: `shop-${name}-1`,
    labels: { 'com.docker.compose.service': name, ...(declared && { 'weir.service': declared }) },
  });
  for (const [entry, containers, isAccepted] of [
    ['empty:80', [stopped('empty', 'empty:80'), stopped('a', 'other:80'), stopped('b', 'empty:81')], true],
    ['empty', [stopped('empty', 'empty:80:3000')], true],
    ['empty', [stopped('empty'), stopped('broken', ':::')], true],
    ['empty', [{ name: 'empty', labels: {} }], true],
    ['empty:80', [stopped('empty')], false],
    ['empty:80', [stopped('empty', 'empty:80:3000')], false],
    ['empty:80', [stopped('empty', 'empty:80:79')], false],
    ['empty', [stopped('empty', 'empty:80'), stopped('other', 'empty:80')], false],
  ] as const)
    assert.equal(
      (await hintFor(entry, 'shop', [...containers])) === undefined,
      isAccepted,
      JSON.stringify([entry, containers]),
    );
});

test('a service without running backends is refused if Docker does not answer', async () => {
  const docker = { containers: () => Promise.reject(new Error('Docker does not run')) };
  await assert.rejects(
    checkDeniedServices({ ...sourcesWith(), docker }, 'empty', 'shop'),
    /cannot be checked/,
  );
});

test("a container on the client's network owns its name, although a service has the same", async () => {
  assert.equal(await hintFor('pg:80'), undefined);
  assert.equal(await hintFor('replica:80'), undefined);
  assert.equal(await hintFor('replica@us:80'), 'add cache@us:8080');
  assert.equal(await hintFor('proxy:80'), 'add web:3000');
  assert.equal(await hintFor('worker:80', 'other'), undefined);
});

for (const [name, entry] of [
  ['signals', 'pg:3868/sctp'],
  ['10.0.2.9', 'weir:network=other+redis@*:6379'],
] as const)
  test(`the hint ${entry} is enough for the service ${name}`, async () => {
    assert.equal(await hintFor(name), `add ${entry}`);
    assert.equal(await hintFor(`${name}, ${entry}`), undefined);
  });

test('a denial that covers the backends in any way, or is for another port, is in order', async () => {
  const ofPorts = ['db:5431', 'db:5433', 'db:5432/udp', 'web:3000', 'web:80, shop-web-1:3000'];
  const wider = ['db, [2001:db8::]/32', 'db, world', 'fixed, role=data', 'neighbour, remote-node'];
  for (const denials of ['', 'web', 'shop_api', 'shop_api:80', ...ofPorts, ...wider])
    assert.equal(await hintFor(denials), undefined, denials);
});

test("the status names a container whose label misses a backend, and knows the short names of its stack's services", () => {
  const warningFor = (...labels: string[]) =>
    deniedServiceWarning(
      sourcesWith({ containerName: 'job', network: 'shop', labels: ['weir:egress-deny=api', ...labels] }),
    );
  assert.match(warningFor() ?? '', /of job: "api" does not deny the service api.*add shop_api:80/);
  assert.equal(warningFor(IN_STACK), undefined);
});

test('the status judges a container with all of its networks', () => {
  const labels = ['weir:egress-deny=10.0.2.9, redis'];
  const warningOn = (...networks: string[]) =>
    deniedServiceWarning(
      sourcesWith(...networks.map((network) => ({ containerName: 'job', network, labels }))),
    );
  assert.match(warningOn('shop') ?? '', /does not deny the service sessions/);
  assert.equal(warningOn('shop', 'other'), undefined);
});

test('an invalid label gives no warning of its own', () => {
  const job = { containerName: 'job', network: 'shop', labels: ['weir:egress-deny=fd00::9'] };
  assert.equal(deniedServiceWarning(sourcesWith(job)), undefined);
});
