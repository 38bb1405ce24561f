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
const GROUPS: Record<string, number> = { shop: 1, beside: 1, other: 2 };

function service(name: string, port: number, backends: [string, number][], more = {}) {
  const all = backends.map(([address, target]) => ({ address, port: target }));
  return { name, port, protocol: 'tcp', network: 'shop', addresses: [], backends: all, ...more };
}

const IN_US = { cluster: 'us', container: 'cache-1', address: '10.1.0.2', port: 8080, isUsed: false };

const SERVICES = [
  service('store', 80, [['10.0.0.5', 80]], { peers: [IN_US] }),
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
    isMesh: (network: string) => network === 'shop',
    cluster: () => 'eu',
  };
  const labels = ['container:com.docker.compose.service=cache', 'weir:cluster=us', ON_SHOP];
  return sketchOf<ServiceSources>({
    services: { list: () => SERVICES },
    endpoints: { list: () => [...CONTAINERS, ...clients] },
    containers: { others: new Map([['b/10.0.1.5', { name: 'replica', labels: [ON_SHOP] }]]) },
    mesh: { current: { view: { containers: new Map([[IN_US.address, { labels }]]) } } },
    datapath: { ipcache: { sources }, enforcement: { context } },
    policyLabels: labelRules().policyLabels,
  } as never);
}

function hintFor(denials: string, network = 'shop'): string | undefined {
  try {
    checkDeniedServices(sourcesWith(), denials, network);
    return undefined;
  } catch (error) {
    return (error as UserError).hint ?? String(error);
  }
}

test("a denial of a service's name or address that misses a backend gets that backend's entry", () => {
  for (const entry of [
    'db',
    'db:5432/tcp',
    'db:5000-6000',
    '10.0.0.9',
    '10.0.0.9/32:5432',
    '[fd00:0::9]:5432',
    'db, [2001:db8::7]:6432/udp',
  ])
    assert.equal(hintFor(`a.example, ${entry}`), 'write [2001:db8::7]:6432', entry);
  for (const denials of ['web:80', 'web:80, 10.0.0.2:3000']) assert.equal(hintFor(denials), 'write web:3000');
  assert.equal(hintFor('10.0.0.8:80'), 'write shop_api in place of the address');
});

for (const [name, useless, entry] of [
  ['native', '192.168.1.10', 'host:5432'],
  ['floats', '192.168.1.99', 'host:5432'],
  ['neighbour', 'host', '192.168.1.11:5432'],
  ['fixed', '10.0.0.5', 'pg:5432'],
  ['far', '10.0.1.5', 'replica:5432'],
  ['api', 'api:80', 'shop_api:80'],
])
  test(`the service ${name} is denied by ${entry}, and not by ${useless}`, () => {
    assert.equal(hintFor(`${name}, ${useless}`), `write ${entry}`);
    assert.equal(hintFor(`${name}, ${entry}`), undefined);
  });

test('the name of a service counts in its network group, and its address everywhere', () => {
  assert.equal(hintFor('db', 'other'), undefined);
  assert.equal(hintFor('db', 'beside'), 'write [2001:db8::7]:6432');
  assert.equal(hintFor('10.0.0.9', 'other'), 'write [2001:db8::7]:6432');
});

test('a network that is not known yet counts as one on which each name resolves', () => {
  assert.equal(hintFor('web:80', 'new'), 'write web:3000');
  assert.equal(hintFor('web:80, web:3000', 'new'), undefined);
});

test('a backend that stands by in another cluster must be denied too', () => {
  for (const useless of ['cache:80', '10.1.0.2', 'cache@asia'])
    assert.equal(hintFor(`store, pg, ${useless}`), 'write cache@us:8080', useless);
  for (const entry of ['cache@us:8080', 'cache', 'cache-1', 'weir:cluster=us'])
    assert.equal(hintFor(`store, pg, ${entry}`), undefined, entry);
  assert.equal(hintFor('store, pg', 'beside'), undefined, 'only mesh networks reach other clusters');
});

test('the name of a service with a cluster or project means the backends there', () => {
  assert.equal(hintFor('store@US'), 'write cache@us:8080');
  assert.equal(hintFor('store@eu:80'), 'write pg:80');
  assert.equal(hintFor('store@*, pg'), 'write cache@us:8080');
  assert.equal(hintFor('web@front:80'), 'write web:3000');
  for (const denials of ['store@us, cache@us', 'store@eu, pg', 'store@asia', 'web@front', 'web@back:80'])
    assert.equal(hintFor(denials), undefined, denials);
});

test('a denial that covers the backends in any way, or is for another port, is in order', () => {
  const ofPorts = ['db:5431', 'db:5433', 'db:5432/udp', 'web:3000', 'web:80, shop-web-1:3000'];
  const wider = ['db, [2001:db8::]/32', 'db, world', 'fixed, role=data', 'neighbour, remote-node'];
  for (const denials of ['', 'web', 'empty', 'shop_api', 'shop_api:80', ...ofPorts, ...wider])
    assert.equal(hintFor(denials), undefined, denials);
});

test("the status names a container whose label misses a backend, and knows the short names of its stack's services", () => {
  const warningFor = (...labels: string[]) =>
    deniedServiceWarning(
      sourcesWith({ containerName: 'job', network: 'shop', labels: ['weir:egress-deny=api', ...labels] }),
    );
  assert.match(warningFor() ?? '', /of job: "api" does not deny the service api.*write shop_api:80/);
  assert.equal(warningFor(IN_STACK), undefined);
});
