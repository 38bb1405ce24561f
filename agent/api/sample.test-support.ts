/** An agent with constant data for tests of the API: three endpoints, two identities, one rule. */
import { rootCertificates } from 'node:tls';
import { UserError, type api } from '../../base/core/index.ts';
import { ClusterFlows, FlowLog } from '../../observe/index.ts';
import { Questions } from '../../features/span/index.ts';
import type { Entry, Store } from '../../base/kvstore/index.ts';
import type { FlowSink } from '../../observe/index.ts';
import { firewallSamples } from './firewall.test-support.ts';
import { SAMPLE_FLOATING } from './floating.test-support.ts';
import { SAMPLE_KUBERNETES } from './kubernetes.test-support.ts';
import { SAMPLE_MESH } from './mesh.test-support.ts';
import { SAMPLE_NETWORKS } from './networks.test-support.ts';
import type { AgentState } from './state.ts';

function endpoint(change: Pick<api.Endpoint, 'id'> & Partial<api.Endpoint>): api.Endpoint {
  return {
    network: 'app-net',
    containerId: `c0ffee${change.id}`.padEnd(64, '0'),
    containerName: `app${change.id}`,
    endpointId: `e${change.id}`.padEnd(64, '0'),
    ipv4: `10.210.0.${change.id}`,
    ipv6: '',
    mac: `02:42:0a:d2:00:0${change.id}`,
    identity: { id: 256 + change.id, labels: [`container:id=app${change.id}`, 'weir:network=app-net'] },
    state: 'ready',
    policy: { ingress: true, egress: false, revision: 1, audit: false },
    interface: `weir${change.id}`,
    ...change,
  };
}

const BOTH_NETWORKS: api.IdentityRef = {
  id: 258,
  labels: ['container:id=app2', 'weir:network=app-net', 'weir:network=back'],
};

export const sampleEndpoints: api.Endpoint[] = [
  endpoint({ id: 1 }),
  endpoint({ id: 2, identity: BOTH_NETWORKS }),
  endpoint({
    ...{ id: 3, containerName: 'app2', containerId: 'c0ffee2'.padEnd(64, '0') },
    ...{ network: 'back', ipv6: 'fd00::3', identity: BOTH_NETWORKS },
  }),
];

const KEYS: Entry[] = [
  { key: 'networks/shop', revision: 4, value: { Name: 'shop' } },
  { key: 'trust/authority', revision: 3, value: { key: 'secret' } },
];

const sampleStore: Pick<Store, 'list' | 'watch' | 'probe'> = {
  probe: () => Promise.resolve(),
  list: (prefix) => Promise.resolve(KEYS.filter(({ key }) => key.startsWith(prefix))),
  watch: (prefix, onEvent) => {
    onEvent({ type: 'resync', entries: KEYS.filter(({ key }) => key.startsWith(prefix)), revision: 4 });
    onEvent({ type: 'delete', key: `${prefix}old`, revision: 5 });
    return { close: () => {} };
  },
};

export const sampleFlow: api.Flow = {
  time: '2026-01-02T03:04:05.000000006Z',
  type: 'drop',
  verdict: 'dropped',
  reason: 'Policy denied',
  reasonCode: 133,
  direction: 'ingress',
  source: {
    ip: '10.210.0.2',
    port: 4242,
    identity: 258,
    labels: ['container:id=app2'],
    endpointId: 2,
    containerName: 'app2',
  },
  destination: {
    ip: '10.210.0.1',
    port: 80,
    identity: 257,
    labels: [],
    endpointId: 1,
    containerName: 'app1',
  },
  protocol: 'TCP',
  tcpFlags: ['SYN'],
  ctState: 'new',
  rule: 0,
  ruleLabels: [],
  policyRevision: 1,
  length: 74,
  interface: 'weir1',
  summary: '10.210.0.2:4242 -> 10.210.0.1:80 tcp SYN',
};

const bpf: AgentState['bpf'] = {
  policy: (subjectIdentity = 257) => [
    {
      identity: subjectIdentity,
      direction: 'ingress',
      peer: 258,
      peerName: 'container:id=app2',
      protocol: 'TCP',
      port: '80',
      verdict: 'allow',
      rule: 1,
      generation: 1,
    },
  ],
  ct: () => [
    {
      protocol: 'TCP',
      source: '10.210.0.2',
      sourcePort: 4242,
      destination: '10.210.0.1',
      destinationPort: 80,
      sourceIdentity: 258,
      destinationIdentity: 257,
      state: 'established',
      generation: 1,
      expiresInSeconds: 21_600,
    },
  ],
  ipcache: () => [{ cidr: '10.210.0.1/32', identity: 257, tunnelEndpoint: '' }],
  endpoint: () => [
    {
      address: '10.210.0.1',
      endpoint: 1,
      identity: 257,
      interface: 'weir1',
      ifindex: 7,
      mac: '02:42:0a:d2:00:01',
      flags: [],
    },
  ],
  lb: () => [
    {
      id: 1,
      protocol: 'TCP',
      address: '0.0.0.0',
      port: 8080,
      backendAddress: '10.210.0.1',
      backendPort: 80,
    },
  ],
  metrics: () => [{ reason: 'Policy denied', reasonCode: 133, direction: 'ingress', packets: 3, bytes: 222 }],
};

const backend = { address: '10.210.0.1', port: 80, node: 'host1', state: 'healthy', weight: 1 } as const;
const published: api.Service = {
  ...{ id: 1, name: '', protocol: 'TCP', origin: ['published'] },
  frontend: { address: '0.0.0.0', port: 8080, protocol: 'TCP' },
  backends: [{ ...backend, container: 'app1' }],
  ...{ network: 'app-net', containerId: 'c0ffee1', containerName: 'app1' },
  ...{ project: 'shop', service: 'web', endpoint: 1 },
  ...{ addresses: ['0.0.0.0'], names: [], hostPorts: [8080], affinitySeconds: 0 },
};
const web: api.Service = {
  ...published,
  ...{ id: 65_536, name: 'web', origin: ['labels'], service: 'front' },
  frontend: { address: '10.210.0.9', port: 80, protocol: 'TCP' },
  ...{ containerId: '', containerName: '', endpoint: 0 },
  ...{ addresses: ['10.210.0.9'], names: ['web.weir', 'web'] },
};

const NO_USERS = { containers: [], rules: [] };
const BLOCK_ENTRY: api.BlockEntry = {
  list: 'manual',
  entry: '203.0.113.0/24',
  expiresAt: '2026-01-01T00:00:00.000Z',
};
const BLOCK_CHANGE: api.BlockChange = { list: 'manual', entries: 1, added: 1, removed: 0, warnings: [] };
const ALLOWS: api.ContainerAllows = { container: 'app1', containerId: 'c0ffee', allows: [], warnings: [] };
const PRESET: api.Preset = {
  ...{ name: 'npm', path: '/npm.txt', source: 'built-in', replacesBuiltIn: false, version: '01234567' },
  ...{ description: 'Packages', items: ['npm.example:443 GET'], containers: ['web'] },
  upgrade: { at: '2026-01-02T03:04:05.000Z', added: ['npm.example:443 GET'], removed: ['npm.example:443'] },
};
const SECRET: api.Secret = {
  name: 'openai',
  kind: 'value',
  names: [],
  setAt: '2026-01-01T00:00:00Z',
  ...NO_USERS,
};

const inspect: Omit<
  AgentState,
  'bpf' | 'flows' | 'flowSource' | `${string}Policy` | 'policy' | 'waitRevision'
> = {
  blockLists: {
    add: async () => BLOCK_CHANGE,
    delete: async () => BLOCK_CHANGE,
    import: async () => BLOCK_CHANGE,
    lists: () => [{ name: 'manual', entries: 1, addresses: 0, prefixes: 1 }],
    entries: () => [BLOCK_ENTRY],
    check: (address) => ({ address, blocked: true, entries: [BLOCK_ENTRY] }),
  },
  allows: { list: () => [ALLOWS], get: () => ALLOWS, add: async () => ALLOWS, remove: async () => ALLOWS },
  floating: SAMPLE_FLOATING,
  presets: { list: () => [PRESET], get: () => PRESET },
  ...firewallSamples,
  secrets: { list: () => [SECRET], set: () => ({ secret: SECRET, warnings: [] }), delete: () => NO_USERS },
  metrics: () => [{ name: 'weir_endpoint', labels: {}, value: 2 }],
  status: () => ({
    state: 'ok',
    components: { kvstore: { state: 'ok', message: 'embedded', details: { keys: 3 } } },
  }),
  version: () => ({ version: '0.1.0', api: 'v1', node: '20.20.2', kernel: '6.6.0' }),
  config: () => [{ name: 'policy-mode', value: 'default', source: 'default' }],
  setConfig: ({ policyAuditMode }) => [
    { name: 'policy-audit-mode', value: policyAuditMode, source: 'runtime' },
  ],
  endpointOptions: () => ({ policyAuditMode: 'disable' }),
  setEndpointOptions: (_keys, options) => options,
  endpoints: () => sampleEndpoints,
  history: () => ({
    edges: [],
    hosts: [{ node: 'one', seconds: 9, reason: 'started', gaps: [] }],
    unavailable: [],
  }),
  openConnections: () => ({ hosts: [{ node: 'one', connections: [] }], unavailable: [] }),
  clusterEndpoints: () => ({ endpoints: sampleEndpoints, unavailable: [] }),
  identities: () => [
    { id: 1, labels: ['reserved:host'], endpoints: 0 },
    { id: 257, labels: ['container:id=app1', 'weir:network=app-net'], endpoints: 1 },
  ],
  ...SAMPLE_NETWORKS,
  kubernetes: SAMPLE_KUBERNETES,
  mesh: SAMPLE_MESH,
  ipam: () => [
    {
      id: 'default',
      cidr: '10.210.0.0/16',
      range: '10.210.0.0/24',
      gateway: '',
      networks: ['app-net'],
      capacity: 254,
      allocated: 2,
      resting: 1,
    },
  ],
  services: () => [published, web],
  createService: (spec) => [{ ...web, name: spec.name }],
  updateService: (spec) => [{ ...web, name: spec.name }],
  deleteService: (name) => ({ count: name === 'web' ? 1 : 0, containers: [] }),
  cluster: () => ({
    ...{ name: 'shop', managed: true, hosts: 1, state: 'ok', message: '1 of 1 members of etcd work' },
    members: [
      { url: 'https://192.0.2.7:2479', role: 'leader', version: '3.4.23', bytes: 20480, message: '' },
    ],
  }),
  evictMember: (name) => ({ name, hasValidCertificate: false }),
  encryption: () => ({ state: 'off', hosts: [] }),
  changeEncryption: (command) => ({
    state: ({ on: 'starting', off: 'stopping', rotate: 'rotating' } as const)[command],
    hosts: [{ name: 'host1', local: true, ready: false, implementation: '', publicKey: '', message: '' }],
  }),
  backUpCluster: () => ({ cluster: 'shop', entries: [{ key: 'policy/rules', value: { revision: 2 } }] }),
  kvstore: () => sampleStore,
  authority: { certificate: () => rootCertificates[0] ?? '', rotate: () => Promise.resolve() },
  planSandbox: () => ({
    network: { name: 'n', driver: 'weir' },
    labels: {},
    mounts: [],
    variables: {},
    warnings: [],
  }),
  recoverCluster: () => ({ token: 'weir1-abc', address: '192.0.2.2', formerHosts: ['host1'] }),
  createCluster: () => ({ token: 'weir1-abc' }),
  joinCluster: () => ({ name: 'shop' }),
  leaveCluster: () => ({ name: 'shop' }),
  createToken: () => ({ token: 'weir1-abc' }),
  health: () => ({
    healthy: false,
    hosts: [
      {
        ...{ name: 'host2', address: '192.0.2.8', state: 'reachable' as const },
        ...{ latencyMs: 0.214, pathMtu: 1400, expectedMtu: 1500 },
        ports: [{ port: 8472, protocol: 'UDP', purpose: 'containers', state: 'open' }],
        problems: ['the path to host host2 (192.0.2.8) drops packets above 1400 bytes'],
      },
    ],
  }),
  nodes: () => [
    {
      name: 'host1',
      address: '192.0.2.7',
      prefixes: ['10.210.1.0/24'],
      version: '0.1.0',
      revision: 2,
      state: 'ready',
      routing: 'vxlan',
      local: true,
    },
  ],
  observedTimes: () => [{ node: 'node1', seconds: 60, reason: 'started' }],
  hostSuggestion: () => ({
    name: 'one',
    isService: false,
    ingress: ['world:443/tcp'],
    egress: [],
    rule: { nodeSelector: {} },
  }),
  suggestions: ({ network = '' }) => [
    { name: `web${network}`, isService: true, ingress: ['world:80'], egress: ['db:5432'], rule: {} },
  ],
  names: () => [{ name: 'api.example', address: '198.51.100.1', expires: '2026-12-24T08:00:00.000Z' }],
  ips: () => [
    {
      cidr: '10.210.0.1/32',
      identity: 257,
      labels: ['container:id=app1'],
      containerName: 'app1',
      endpoint: 1,
    },
  ],
};

const report: api.RuleReport = {
  ...{ rule: 1, labels: [], selector: 'id=app1', endpoints: 1, identities: 1 },
  warnings: [
    {
      ...{ kind: 'no-name-resolution', message: 'its containers cannot resolve external names' },
      fix: { endpointSelector: { matchLabels: { id: 'app1' } } },
    },
  ],
};

const preview: api.PolicyPreview = {
  ...{ revision: 1, count: 1, rules: [report], added: 1, removed: 0, moreChanges: 0, moreConnections: 2 },
  changes: [
    {
      source: { identity: 0, labels: ['cidr:192.0.2.0/24'], containers: [] },
      destination: { identity: 257, labels: ['container:id=app1'], containers: ['app1'] },
      ...{ protocol: 'TCP', except: [], ports: '80', after: 'allowed' },
    },
  ],
  connections: [
    {
      ...{ protocol: 'TCP', before: 'allowed', after: 'denied' },
      source: sampleFlow.source,
      destination: sampleFlow.destination,
    },
  ],
};

/** Returns the state with some changes. `calls` records the policy calls; `sinks` are the open monitor streams. */
export function sampleState(
  change: Partial<AgentState> = {},
): AgentState & { calls: unknown[]; sinks: Set<FlowSink> } {
  const calls: unknown[] = [];
  const sinks = new Set<FlowSink>();
  const record = (...call: unknown[]): number => calls.push(call);
  return {
    calls,
    sinks,
    ...inspect,
    bpf,
    policy: (labels) => ({
      revision: 1,
      rules: labels.length > 0 ? [] : [{ endpointSelector: {}, ingress: [{}] }],
    }),
    importPolicy: (files, options) => {
      record('import', files, options);
      if (files.some((file) => file.text.includes('wrong'))) {
        throw new UserError('POLICY_INVALID', `${files[0]!.name}: $[0].ingres: unknown field`, {
          hint: 'did you mean ingress?',
        });
      }
      return { revision: 2, count: files.length, rules: [report] };
    },
    deletePolicy: (which) => {
      record('delete', which);
      return { revision: 3, count: 1 };
    },
    previewPolicy: (files, options) => {
      record('preview', files, options);
      return preview;
    },
    validatePolicy: (files) => ({ valid: true, count: files.length, rules: [report] }),
    tracePolicy: (query) => {
      record('trace', query);
      const matched: api.TraceMatch[] = [{ direction: 'ingress', rule: 1, labels: [], verdict: 'allow' }];
      return {
        verdict: 'allowed',
        ingress: 'allowed',
        egress: 'none',
        matched,
        reason: 'rule 1 allows it',
        lines: ['rule 1'],
      };
    },
    waitRevision: (revision, timeoutMs) => {
      record('wait', revision, timeoutMs);
      return { revision: 1, reached: revision <= 1, missing: revision <= 1 ? [] : ['node1'] };
    },
    flowSource: new ClusterFlows({
      ...{ log: new FlowLog(), node: 'host1', version: '1.0.0', addressOf: () => undefined },
      questions: new Questions(undefined),
    }),
    flows: (_filter, sink) => {
      sinks.add(sink);
      return { resume: () => {}, close: () => void sinks.delete(sink) };
    },
    ...change,
  };
}
