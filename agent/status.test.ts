import assert from 'node:assert/strict';
import test from 'node:test';
import { type FailingTask, HostError, type Supervisor } from '../base/core/index.ts';
import { sketchOf } from '../base/core/sketch.test-support.ts';
import { collectStatus as collect } from '../base/feature/index.ts';
import { SIZABLE, type SizableMap } from '../bpf/index.ts';
import { type DockerClient, type DockerFiles, dockerStatus, unprotected } from '../driver/index.ts';
import { allowedProxies, type LearnedNames, refusedNames } from '../features/names/index.ts';
import { clusterChecks } from '../features/multi-host/index.ts';
import { type Ipam, ipamStatus } from '../ipam/index.ts';
import { datapathChecks, type Routing, type HostPath } from '../network/datapath/index.ts';
import { endpointsStatus, type EndpointState } from '../network/endpoint/index.ts';
import { Extensions, lostEvents, policyStatus } from '../network/index.ts';
import { type ServiceRegistry, servicesStatus } from '../network/service/index.ts';
import { type Monitor, monitorStatus } from '../observe/index.ts';
import type { AgentConfig } from './config/settings.ts';

type Sources = Parameters<typeof clusterChecks>[0] &
  Parameters<typeof policyStatus>[0] & {
    config: AgentConfig;
    supervisor: Supervisor;
    docker: DockerClient;
    files: DockerFiles;
    learnedNames: LearnedNames;
    ipam: Ipam;
    monitor: Monitor;
    services: ServiceRegistry;
    enlargedMaps?: SizableMap[];
  };

function statusOf(all: Sources) {
  const extensions = new Extensions();
  extensions.policyWarnings.push(() => [unprotected(all), refusedNames(all), ...allowedProxies(all)]);
  const checks = {
    ...clusterChecks(all),
    ...datapathChecks(all.datapath, all.enlargedMaps),
    docker: () => dockerStatus(all.docker, all.config.dockerSocket),
    endpoints: () => endpointsStatus(all.endpoints),
    ipam: () => ipamStatus(all.ipam),
    monitor: () => monitorStatus(all.monitor, lostEvents(all.datapath)),
    policy: () => policyStatus({ ...all, extensions }),
    services: () => servicesStatus(all.services, all.datapath),
  };
  return collect(checks, all.supervisor);
}

const UPLINK = { ifindex: 2, name: 'eth0', mtu: 1500, ipv4: '192.0.2.7', ipv6: '2001:db8::7' };
const POOL = { cidr: '10.210.0.0/24', allocated: 3, capacity: 254, isFull: false };
const POOL6 = { cidr: 'fd00:210::/64', allocated: 2, capacity: 2 ** 64, isFull: false };
const RULE = { endpointSelector: { matchLabels: { role: 'api' } } };
const HOST_PATH: HostPath = { address: '192.0.2.8', routing: 'vxlan', mtu: 1450 };
const NO_CONNECTIONS = { whose: 'of this host', open: 0, limit: 750 };
const CONFLICT = { subnet: '10.210.0.0/16', route: '10.0.0.0/8' };

/** Returns BPF maps with 1000 entries, of which `used` are in use. */
function fakeMaps(used: number): object {
  const map = { maxEntries: 1000, count: () => used };
  return Object.fromEntries(SIZABLE.map((name) => [name, { map }]));
}

/** Returns a healthy agent with some changes. */
function parts(change: Record<string, unknown> = {}): Sources {
  const healthy = {
    uplinks: [UPLINK],
    policy: { generation: 7, size: 100, capacity: 1000 },
    pools: [POOL, POOL6],
    conflicts: [] as { subnet: string; route: string }[],
    endpoints: [{ state: 'ready' as EndpointState }],
    docker: async () => [],
    services: [{}, {}, {}],
    socketsRefused: undefined,
    named: [{ protocol: 'any', hostPorts: [80, 81] }] as { protocol: 'tcp' | 'any'; hostPorts: number[] }[],
    unpublished: [] as { service: string; reason: string }[],
    used: 899,
    failing: [] as FailingTask[],
    rejections: 0,
    faults: [] as string[],
    problems: [] as string[],
    probe: async () => {},
    labels: '',
    enlarged: [] as SizableMap[],
    routing: 'vxlan' as Routing,
    hosts: {} as Record<string, HostPath>,
    unprotected: [] as string[],
    refused: [] as { name: string; container: string; reason: string }[],
    ...change,
  };
  return sketchOf<Sources>({
    config: {
      dockerSocket: '/run/docker.sock',
      policyMode: 'default',
      nodeName: 'host1',
      labels: healthy.labels,
      routing: healthy.routing,
    },
    policyLabels: { mistakes: [] },
    enlargedMaps: healthy.enlarged,
    files: { unprotected: () => healthy.unprotected, proxyVariables: () => new Map() },
    docker: { networks: healthy.docker, swarmSpecs: async () => [] },
    datapath: {
      uplinks: { current: healthy.uplinks, taken: () => [] },
      hostRouting: {
        update: () => ({ skipsStack: false, chains: [] }),
        unforwarded: () => [],
        usage: () => ({ tracked: 10, most: 100 }),
      },
      ports: { count: healthy.services.length },
      socketsRefused: healthy.socketsRefused,
      floating: { list: () => [] },
      policyMap: healthy.policy,
      localSegments: true,
      conntrack: { counts: new Map() },
      connectionLimits: { read: () => ({ table: NO_CONNECTIONS, shares: [] }), warning: () => undefined },
      hosts: { list: () => new Map(Object.entries(healthy.hosts)) },
      divertedRoutes: () => [],
      repairs: { differences: () => healthy.faults },
      problems: { list: () => [...healthy.problems] },
      endpoints: { list: () => healthy.endpoints.map(() => ({})) },
      object: { maps: { ...fakeMaps(healthy.used), metrics: { get: () => ({ packets: 4n, bytes: 0n }) } } },
    },
    services: { list: () => healthy.named, unpublished: () => healthy.unpublished },
    ipam: { list: () => healthy.pools, conflicts: () => healthy.conflicts },
    endpoints: { list: () => healthy.endpoints },
    policy: { revision: 12, rules: [RULE, RULE] },
    rollback: {},
    monitor: { readers: 1 },
    learnedNames: { refused: () => healthy.refused },
    store: { probe: healthy.probe },
    supervisor: { failing: healthy.failing, rejections: healthy.rejections },
  });
}

test('reports ok and the state of every component', async () => {
  const { state, components } = await statusOf(parts());
  assert.equal(state, 'ok');
  const messages = Object.fromEntries(
    Object.entries(components).map(([name, { message }]) => [name, message]),
  );
  assert.deepEqual(messages, {
    node: 'host1, 192.0.2.7',
    kvstore: 'embedded, this host only',
    docker: 'connected to /run/docker.sock',
    datapath: 'programs attached to 1 endpoints, large TCP segments between containers',
    maps: 'none is nearly full',
    uplink: 'eth0 (192.0.2.7, 2001:db8::7, MTU 1500)',
    firewall: "traffic to and from the world passes the host's stack",
    services: '5 ports published',
    ipam: '5 addresses of 2 subnets in use',
    endpoints: '1 endpoints',
    policy: 'revision 12, 2 rules, mode default',
    monitor: '1 subscribers, 4 events lost',
    tasks: 'all background tasks work',
  });
  assert.deepEqual(components['datapath']?.details, {
    generation: 7,
    policyEntries: 100,
    policyCapacity: 1000,
  });
});

for (const [what, change, name, message] of [
  [
    'Docker does not answer',
    { docker: () => Promise.reject(new Error('refused')) },
    'docker',
    /cannot connect to/,
  ],
  [
    'a host has another routing',
    {
      routing: 'native',
      hosts: { host2: HOST_PATH, host3: { ...HOST_PATH, reason: 'its --routing is vxlan' } },
    },
    'node',
    /^host1, 192\.0\.2\.7, native routing, VXLAN is used to host3 \(its --routing is vxlan\)$/,
  ],
  [
    'rules for labels that identities do not have',
    { labels: 'team' },
    'policy',
    /rules select by role, which --labels excludes/,
  ],
  ['no uplink', { uplinks: [] }, 'uplink', /none: .*--uplink/],
  [
    'an uplink without an address',
    { uplinks: [{ ifindex: 2, name: 'eth0', mtu: 1500 }] },
    'uplink',
    /no address/,
  ],
  [
    'a service without one of its host ports',
    { unpublished: [{ service: 'service web', reason: 'port 80/tcp is in use by nginx (pid 812)' }] },
    'services',
    /service web is not completely in force: port 80\/tcp is in use by nginx \(pid 812\)$/,
  ],
  ['a full pool', { pools: [{ ...POOL, isFull: true }] }, 'ipam', /10\.210\.0\.0\/24 is full/],
  [
    'a route of the host that overlaps a subnet',
    { conflicts: [CONFLICT] },
    'ipam',
    /10\.210\.0\.0\/16 overlaps the host's route to 10\.0\.0\.0\/8/,
  ],
  [
    'endpoints without labels',
    { endpoints: [{ state: 'waiting-for-identity' }] },
    'endpoints',
    /1 are waiting for their labels/,
  ],
  ['maps that are nearly full', { used: 900 }, 'maps', /^ct 900\/1000, .*--bpf-map-size/],
  [
    'a map that was enlarged',
    { enlarged: ['policy'] },
    'maps',
    /^policy is .*: set --bpf-map-size policy=1000$/,
  ],
  [
    'a policy map that is nearly full',
    { policy: { generation: 7, size: 801, capacity: 1000 } },
    'datapath',
    /801 of 1000/,
  ],
  [
    'a background task that fails',
    { failing: [{ name: 'sweep', reason: 'no', failures: 3 }] },
    'tasks',
    /^cannot sweep, trying again: no$/,
  ],
  [
    'a host setting that cannot be changed',
    { problems: ['cannot forward packets: EROFS'] },
    'datapath',
    /, cannot forward packets: EROFS$/,
  ],
  [
    'a repair that has failed once',
    { failing: [{ name: 'repair', reason: 'no', failures: 1, isVital: true }] },
    'tasks',
    /^cannot repair/,
  ],
  ['an unhandled rejection', { rejections: 2 }, 'tasks', /^2 unhandled rejections/],
] as const) {
  test(`${what} is a warning, also for the overall state`, async () => {
    const { state, components } = await statusOf(parts(change));
    assert.equal(state, 'warning');
    assert.equal(components[name]?.state, 'warning');
    assert.match(components[name]?.message ?? '', message);
  });
}

for (const [what, change, name, message] of [
  [
    'a repair that keeps failing',
    { failing: [{ name: 'repair', reason: 'no', failures: 3, isVital: true }] },
    'tasks',
    /^cannot repair, trying again: no$/,
  ],
  ['a fault of the datapath', { faults: ['device weirl7 is down'] }, 'datapath', /^device weirl7 is down$/],
  [
    'an endpoint that was not restored',
    { endpoints: [{ state: 'restoring', containerName: 'web', problem: 'cannot restore: no' }] },
    'endpoints',
    /restart web: cannot restore: no$/,
  ],
] as const)
  test(`${what} is a failure with its cause`, async () => {
    const { state, components } = await statusOf(parts(change));
    assert.deepEqual([state, components[name]?.state], ['failure', 'failure']);
    assert.match(components[name]?.message ?? '', message);
  });

test('a check that throws an error is a failure, and the others are still shown', async () => {
  const broken = parts();
  const { state, components } = await statusOf({ ...broken, monitor: undefined as never });
  assert.equal(state, 'failure');
  assert.match(components['monitor']?.message ?? '', /^cannot be checked: /);
  assert.equal(components['tasks']?.state, 'ok');
});

test('a disk that cannot be written is a failure, with a one-line reason and a hint', async () => {
  const cause = new Error('ENOSPC: no space left on device');
  const refusal = new HostError('STORE_WRITE', 'write store /state/store.json', { cause, hint: 'make room' });
  const { state, components } = await statusOf(parts({ probe: () => Promise.reject(refusal) }));
  assert.equal(state, 'failure');
  const message = 'write store /state/store.json: ENOSPC: no space left on device (make room)';
  assert.deepEqual(components['kvstore'], { state: 'failure', message });
});

test('waits at most four seconds for Docker', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const hang = (signal: AbortSignal): Promise<never> =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));
  const status = statusOf(parts({ docker: hang }));
  context.mock.timers.tick(4_000);
  assert.equal((await status).components['docker']?.state, 'warning');
});

test('warns while a limit keeps addresses of an allowed name unreachable', async () => {
  const endpoints = [{ state: 'ready', containerId: 'c1', containerName: 'bot' }];
  const refused = [{ name: 'bucket.example', container: 'c1', reason: 'the limit' }];
  const { policy } = (await statusOf(parts({ endpoints, refused }))).components;
  assert.equal(policy?.state, 'warning');
  assert.match(policy.message, /bot cannot reach new addresses of bucket.example: the limit/);
});
