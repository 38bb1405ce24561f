import assert from 'node:assert/strict';
import test from 'node:test';
import type { api, Routes } from '../../base/core/index.ts';
import { schemaErrors, schemaOf } from '../../base/core/schema.test-support.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { questionsTo } from '../../cluster/questions.test-support.ts';
import { collectSuggestions } from '../../features/suggest/index.ts';
import { type ParsedTrace, tracePolicy } from '../../features/trace/index.ts';
import type { EndpointView, Network } from '../../network/endpoint/index.ts';
import {
  configRoutes,
  endpointRoutes,
  Extensions,
  labelsOfIdentity,
  networkView,
  serviceRoutes,
} from '../../network/index.ts';
import type { ServiceView } from '../../network/service/index.ts';
import { compile, parsePolicy } from '../../policy/index.ts';

const RANGE = 0x1000001;
const LABELS = new Map([
  [1, ['reserved:host']],
  [300, ['container:id=web', 'weir:network=app']],
]);

const view: EndpointView = {
  ...{ key: 'e'.repeat(64), endpointId: 7, hostInterface: 'weir7', networkId: 'n1', network: 'app' },
  ...{ containerId: 'c'.repeat(64), containerName: 'web', project: 'shop', service: 'web' },
  ...{ ipv4: '10.210.0.9', ipv6: 'fd00::9' },
  mac: '02:42:0a:d2:00:09',
  ...{ identity: 300, labels: [], ports: [], audit: false, ipv6: '' },
  state: 'ready',
};
const network: Network = {
  ...{ id: 'n1', name: 'app', group: 2, internal: false, gateway4: '169.254.1.1' },
  isolation: 'network',
  ...{ pools: ['10.210.0.0/24'] },
  ports: 'publish',
};
const networks = [
  network,
  { ...network, id: 'n2', name: 'inner', internal: true, pools: ['10.9.0.0/24'], mtu: 1300 },
];
const rules = parsePolicy(
  JSON.stringify([{ endpointSelector: {}, egress: [{ toEntities: ['world'] }] }]),
  'a.json',
);

const service: ServiceView = {
  ...{ id: 65_536, name: 'shop', networkId: 'n1', network: 'app', port: 80, protocol: 'tcp' },
  ...{ addresses: ['10.210.0.3'], hostPorts: [8081], names: ['shop.weir'], origins: ['labels'] },
  affinitySeconds: 60,
  backends: [
    {
      ...{ address: '10.210.0.9', port: 8080, weight: 1, state: 'healthy' },
      member: {
        ...{ key: 'e', networkId: 'n1', containerId: 'c', containerName: 'web', addresses: ['10.210.0.9'] },
        labels: { 'com.docker.compose.project': 'shop', 'com.docker.compose.service': 'web' },
      },
    },
    { address: '192.0.2.10', port: 80, weight: 0, state: 'draining' },
  ],
};

type Sources = Parameters<typeof endpointRoutes>[0] &
  Parameters<typeof configRoutes>[0] &
  Parameters<typeof serviceRoutes>[0] &
  Parameters<typeof collectSuggestions>[0] &
  Parameters<typeof tracePolicy>[0];

const parts: Sources = sketchOf<Sources>({
  learnedNames: { all: () => [], refused: () => [] },
  config: { nodeName: 'host1' },
  hostFirewall: { policy: { isEnforced: false } },
  blockLists: { blockers: () => [] },
  domainLists: { blocker: () => undefined },
  floatingHolders: () => [],
  identities: { get: (id: number) => ({ labels: LABELS.get(id) }), list: () => [] },
  datapath: {
    conntrack: { list: () => Promise.resolve([]) },
    ipcache: {
      rangeOf: (id: number) => (id === RANGE ? '192.0.2.0/24' : undefined),
      sources: { host: [], floating: [], nodes: [], cluster: [] },
    },
    overlay: { list: () => new Map(), labelsOf: () => undefined },
    hosts: { mtuOf: () => 1500 },
    endpoints: {
      list: () => [
        {
          ...view,
          addresses: ['10.210.0.9', 'fd00::9'],
          owner: { identity: 300, containerName: 'web', labels: [] },
        },
        { ...view, addresses: ['10.210.0.8'], endpointId: 8 },
      ],
    },
    enforcement: {
      labelsOfNamed: () => [],
      named: { namesOf: () => [] },
      enforced: (id: number) => ({ ingress: id === 300, egress: false }),
      compiled: compile(rules),
      context: { mode: 'default', groupOf: () => 2 },
    },
    uplinks: { current: [] },
    balancer: { frontends: () => [] },
    ports: {
      frontends: () => [],
      list: () => [
        {
          ...{ id: 1, protocol: 'tcp', hostAddress: '0.0.0.0', hostPort: 8080 },
          ...{ address: '10.210.0.9', port: 80, key: view.key },
        },
      ],
    },
    audit: false,
    object: {
      maps: {
        ipcache: { entries: () => [[{ prefixLength: 120, address: '192.0.2.0' }, { identity: RANGE }]] },
      },
    },
  },
  policy: { revision: 4 },
  networks: { list: () => networks, bridges: () => [] },
  connections: { since: () => [], resolved: { all: () => [] } },
  history: { connectionsCoverage: () => ({ seconds: 1, reason: 'started' }) },
  endpoints: { list: () => [view] },
  services: { list: () => [service] },
  ipam: {
    list: () => [
      {
        id: 'p1',
        cidr: '10.210.0.0/24',
        subnet: '10.210.0.0/24',
        range: '',
        gateway: '',
        capacity: 254,
        allocated: 1,
        quarantined: 0,
      },
    ],
  },
  extensions: new Extensions(),
  questions: questionsTo(),
  requests: { limits: () => ({}) },
  labelsOf: (id: number): string[] => labelsOfIdentity(parts, id),
});

/** Calls the routes without the router. */
function createState(sources: Sources, settings: api.Setting[]) {
  const routes = {
    ...endpointRoutes(sources),
    ...configRoutes({ ...sources, settings }),
    ...serviceRoutes(sources, (_call, change) => change()),
  } as Required<Routes>;
  const call = (fields: object = {}) => ({ query: {}, audit: () => {}, ...fields }) as never;
  return {
    endpoints: async () => (await routes.listEndpoints(call({ query: { scope: 'host' } }))) as api.Endpoint[],
    endpointOptions: ([id]: string[]) => routes.getEndpointConfig(call({ id })),
    networks: async () => networks.map((each) => networkView(sources, each)),
    ipam: () => routes.listPools(call()),
    ips: () => routes.listAddresses(call()),
    services: () => routes.listServices(call()),
    config: () => routes.getConfig(call()),
    setConfig: (options: api.Options) => routes.setConfig(call({ body: () => options })),
    suggestions: (query: { network: string; seconds: number }) => collectSuggestions(sources, query),
    tracePolicy: (query: ParsedTrace) => tracePolicy(sources, query),
  };
}

const state = createState(parts, []);

function check(name: string, value: unknown): void {
  assert.deepEqual(schemaErrors(schemaOf(name), value), []);
}

test('returns the labels of an identity, or the CIDR that it represents', () => {
  assert.deepEqual(labelsOfIdentity(parts, 1), ['reserved:host']);
  assert.deepEqual(labelsOfIdentity(parts, RANGE), ['cidr:192.0.2.0/24']);
  assert.deepEqual(labelsOfIdentity(parts, RANGE + 1), []);
  assert.deepEqual(labelsOfIdentity(parts, 999), []);
});

test('shows an endpoint with its identity and policy enforcement', async () => {
  const [endpoint] = await state.endpoints();
  check('Endpoint', endpoint);
  assert.deepEqual(endpoint?.identity, { id: 300, labels: LABELS.get(300) });
  assert.deepEqual(endpoint?.policy, { ingress: true, egress: false, revision: 4, audit: false });
});

test('shows networks with their MTU, and pools with their networks', async () => {
  const [app, inner] = await state.networks();
  check('Network', app);
  assert.deepEqual([app?.mtu, app?.endpoints, inner?.mtu, inner?.endpoints], [1500, 1, 1300, 0]);
  const [pool] = await state.ipam();
  check('Pool', pool);
  assert.deepEqual(pool?.networks, ['app']);
});

test('lists addresses of all endpoints before the other entries of the datapath', async () => {
  const addresses = await state.ips();
  check('Address', addresses[0]);
  assert.deepEqual(
    addresses.map(({ cidr, identity, labels, containerName }) => [
      cidr,
      identity,
      labels.length,
      containerName,
    ]),
    [
      ['10.210.0.9/32', 300, 2, 'web'],
      ['fd00::9/128', 300, 2, 'web'],
      ['10.210.0.8/32', 0, 0, ''],
      ['192.0.2.0/24', RANGE, 1, ''],
    ],
  );
});

test('refuses to suggest rules for an unknown network', async () => {
  assert.deepEqual(await state.suggestions({ network: 'inner', seconds: 60 }), []);
  await assert.rejects(async () => state.suggestions({ network: 'iner', seconds: 60 }), {
    message: 'weir has no network "iner"',
  });
});

test('a trace denies access to the world only for containers on internal networks', async () => {
  const verdictOf = async (...labels: string[]): Promise<string> => {
    const query = { source: { labels }, destination: { labels: ['reserved:world'] }, dports: [] };
    return (await state.tracePolicy(query)).verdict;
  };
  assert.equal(await verdictOf('container:id=web', 'weir:network=app'), 'allowed');
  assert.equal(await verdictOf('container:id=web', 'weir:network=inner'), 'denied');
  assert.equal(await verdictOf('container:id=web', 'weir:network=inner', 'weir:network=app'), 'allowed');
  assert.equal(await verdictOf('container:id=web'), 'allowed');
});

test('shows audit mode of one endpoint or of all in endpoints and traces', async () => {
  const settings: api.Setting[] = [{ name: 'policy-audit-mode', value: 'disable', source: 'default' }];
  const audited = createState(parts, settings);
  const query = {
    source: { labels: ['id=x', 'weir:network=app'] },
    destination: { identity: 1 },
    dports: [],
  };
  assert.equal((await audited.tracePolicy(query)).verdict, 'denied');
  assert.deepEqual(await audited.setConfig({ policyAuditMode: 'enable' }), [
    { name: 'policy-audit-mode', value: 'enable', source: 'runtime' },
  ]);
  const result = await audited.tracePolicy(query);
  check('TraceResult', result);
  assert.deepEqual([result.verdict, result.egress, result.ingress], ['audited', 'audited', 'none']);
  assert.match(result.reason, /no rule allows it \(Policy denied\); allowed because PolicyAuditMode is on/);
  assert.equal((await audited.endpoints())[0]?.policy.audit, true);
  assert.deepEqual(await audited.endpointOptions(['web']), { policyAuditMode: 'disable' });
  assert.deepEqual(await audited.setConfig({ policyAuditMode: 'disable' }), settings);
  const own = { ...parts, ...sketchOf<Sources>({ endpoints: { list: () => [{ ...view, audit: true }] } }) };
  const one = createState(own, settings);
  assert.deepEqual(await one.endpointOptions(['web']), { policyAuditMode: 'enable' });
  for (const source of [{ endpoint: 'web' }, { address: view.ipv4 }])
    assert.equal((await one.tracePolicy({ ...query, source })).verdict, 'audited');
  assert.equal((await one.tracePolicy(query)).verdict, 'denied');
});

test('returns the settings', async () => {
  assert.deepEqual(await state.config(), []);
});

const node = 'host1';

test('shows a published port with its container', async () => {
  const [published] = await state.services();
  check('Service', published);
  assert.deepEqual(published, {
    ...{
      id: 1,
      name: '',
      protocol: 'TCP',
      network: 'app',
      containerName: 'web',
      containerId: 'c'.repeat(64),
    },
    ...{ project: 'shop', service: 'web', endpoint: 7, origin: ['published'] },
    frontend: { address: '0.0.0.0', port: 8080, protocol: 'TCP' },
    backends: [{ address: '10.210.0.9', port: 80, container: 'web', node, state: 'healthy', weight: 1 }],
    ...{ addresses: ['0.0.0.0'], names: [], hostPorts: [8080], affinitySeconds: 0 },
  });
});

test('shows a service with the state of its backends', async () => {
  const [, named] = await state.services();
  check('Service', named);
  assert.deepEqual(named, {
    ...{ id: 65_536, name: 'shop', protocol: 'TCP', network: 'app', containerName: '', containerId: '' },
    ...{ project: 'shop', service: 'web', endpoint: 0, origin: ['labels'] },
    frontend: { address: '10.210.0.3', port: 80, protocol: 'TCP' },
    backends: [
      { address: '10.210.0.9', port: 8080, container: 'web', node, state: 'healthy', weight: 1 },
      { address: '192.0.2.10', port: 80, container: '', node: '', state: 'draining', weight: 0 },
    ],
    ...{ addresses: ['10.210.0.3'], names: ['shop.weir'], hostPorts: [8081], affinitySeconds: 60 },
  });
});
