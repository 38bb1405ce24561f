/** Implements the state that the API serves, in the format of openapi.yaml. */
import { release } from 'node:os';
import { addressBits, familyOf } from '../../base/core/index.ts';
import type { api, Checks, Log, Supervisor } from '../../base/core/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { clusterOf as otherClusterOf, type IdentityAllocator } from '../../base/identity/index.ts';
import { compile, selectRules } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';
import type { ServiceView, ServiceCommands, ServiceRegistry } from '../../network/service/index.ts';
import type { AgentState } from '../api/state.ts';
import { bpfViews } from './bpf.ts';
import { healthOf } from '../cluster/health.ts';
import { withNode, withNodes } from './container-hosts.ts';
import { clusterOf } from '../cluster/cluster-view.ts';
import {
  clusterEndpoints,
  endpointViews,
  type ClusterContainers,
  type ClusterHosts,
  type Encryption,
  type Questions,
} from '../../features/span/index.ts';
import { clusterConnections } from './open-connections.ts';
import { optionsOf, setAudit } from './endpoint-options.ts';
import type { Cluster, ManagedCluster } from '../../cluster/index.ts';
import type { DockerClient, DockerFiles } from '../../driver/index.ts';
import type {
  Endpoints,
  Networks,
  NetworkSpecs,
  PolicyLabels,
  Runtime,
} from '../../network/endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { Requests } from '../../features/l7/index.ts';
import type { BlockLists } from '../../features/block/index.ts';
import {
  type ClientRecorder,
  type HostFirewall,
  openHostConnections,
} from '../../features/firewall/index.ts';
import type { LearnedNames } from '../../features/names/index.ts';
import type { ConnectionLog, History, Monitor } from '../../observe/index.ts';
import type { Authority, Renewals, Secrets } from '../../features/secrets/index.ts';
import type { AgentConfig } from '../config/config.ts';
import type { Lockout } from '../firewall/lockout.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import type { HostPresets } from '../presets/host-presets.ts';
import type { PolicyFile } from '../policy/large-files.ts';
import { type MeshTraceSources, previewOf, reportInSteps, tracePolicy } from '../../features/trace/index.ts';
import { waitForPolicy } from './policy-wait.ts';
import { secretCalls } from './secrets.ts';
import { namedService, serviceViews } from './services.ts';
import { historyCalls } from './history.ts';
import { networkView } from './networks.ts';
import { presetCalls } from './presets.ts';
import { statusOf } from './status.ts';
import { ClusterCommands } from '../cluster/commands.ts';
import { encryptionCalls } from '../cluster/encryption.ts';
import { nodeFacts } from '../cluster/node.ts';
import { planSandbox } from '../sandbox/plan.ts';
import { BUILD } from '../version.ts';

const AUDIT_SETTING = 'policy-audit-mode';

interface Sources {
  config: AgentConfig;
  log: Log;
  supervisor: Supervisor;
  restart?: () => void;
  store: Store;
  secrets: Secrets;
  renewals: Renewals;
  authority: Authority;
  identities: IdentityAllocator;
  ipam: Ipam;
  datapath: Datapath;
  policy: PolicyRepository;
  lockout: Lockout;
  mesh: MeshTraceSources['mesh'];
  meshSettings: MeshTraceSources['meshSettings'];
  networks: Networks;
  policyLabels: PolicyLabels;
  presets: HostPresets;
  learnedNames: LearnedNames;
  services: ServiceRegistry;
  serviceCommands: ServiceCommands;
  endpoints: Endpoints;
  runtime: Runtime;
  docker: DockerClient;
  networkSpecs: NetworkSpecs;
  files: DockerFiles;
  requests: Requests;
  questions: Questions;
  monitor: Monitor;
  connections: ConnectionLog;
  history: History;
  hostFirewall: HostFirewall;
  hostClients: ClientRecorder;
  blockLists: BlockLists;
  labelsOf: (identity: number) => string[];
  cluster: Cluster | undefined;
  managed: ManagedCluster;
  containers: ClusterContainers | undefined;
  hosts: ClusterHosts | undefined;
  encryption: Encryption | undefined;
}

type OfOtherViews =
  | 'floating'
  | 'installCni'
  | 'kubernetes'
  | 'mesh'
  | 'createNetwork'
  | 'deleteNetwork'
  | 'deleteService'
  | 'flowSource'
  | 'metrics'
  | 'allows'
  | 'blockLists'
  | 'rollback'
  | 'firewall';

/** Returns the API's view of a running agent. Every call reads the current state. */
export function createState(
  parts: Sources,
  settings: api.Setting[],
  checks: Checks = {},
): Omit<AgentState, OfOtherViews> {
  const { policy, monitor, labelsOf } = parts;
  const hostConnections = (): ReturnType<typeof openHostConnections> => openHostConnections(parts.datapath);
  const named = (view: ServiceView): api.Service => namedService(view, parts.config.nodeName);
  return {
    status: () => statusOf(checks, parts.supervisor),
    version: () => ({ ...BUILD, api: 'v1', node: process.version, kernel: release() }),
    config: () => currentSettings(parts, settings),
    setConfig: ({ policyAuditMode }) => {
      parts.datapath.audit = policyAuditMode === 'enable';
      return currentSettings(parts, settings);
    },
    endpoints: () => endpointViews(parts),
    clusterEndpoints: () => clusterEndpoints(parts),
    openConnections: () => clusterConnections(parts),
    endpointOptions: (keys) => optionsOf(parts.endpoints, keys),
    setEndpointOptions: async (keys, { policyAuditMode }) => {
      await setAudit(parts.endpoints, keys, policyAuditMode === 'enable');
      return optionsOf(parts.endpoints, keys);
    },
    identities: () => withNodes(parts, identityViews(parts)),
    policy: (labels) => ({
      revision: policy.revision,
      rules: [...policy.select(labels), ...selectRules(shownRules(parts), labels)].map(
        ({ layer: _layer, ...rule }) => rule,
      ),
    }),
    importPolicy: (files, options) => importPolicy(parts, files, options),
    deletePolicy: (which, options) => policy.delete(which, options),
    validatePolicy: (files) => validatePolicy(parts, files),
    previewPolicy: (files, options) => previewOf({ ...parts, hostConnections }, policy.plan(files, options)),
    ...historyCalls(parts),
    tracePolicy: (query) => tracePolicy(parts, query),
    waitRevision: (revision, ...limits) => waitForPolicy(parts, revision, ...limits),
    networks: () => parts.networks.list().map((network) => networkView(parts, network)),
    ipam: () => poolViews(parts),
    nodes: () => nodeViews(parts),
    health: () => healthOf(parts),
    ips: () => withNode(parts, addressViews(parts)),
    names: () => nameViews(parts),
    services: () => serviceViews(parts),
    cluster: () => clusterOf(parts),
    ...clusterCalls(new ClusterCommands(parts)),
    ...encryptionCalls(parts),
    kvstore: ({ local }) => (local ? parts.store : (parts.cluster?.store ?? parts.store)),
    createService: async (spec) => (await parts.serviceCommands.create(spec)).map(named),
    updateService: async (spec) => (await parts.serviceCommands.update(spec)).map(named),
    bpf: bpfViews(parts.datapath, labelsOf),
    authority: parts.authority,
    secrets: secretCalls(parts),
    planSandbox: (spec) => planSandbox(parts, spec),
    presets: presetCalls(parts),
    flows: (filter, sink) => monitor.subscribe(filter, sink),
  };
}

function clusterCalls(
  commands: ClusterCommands,
): Pick<
  AgentState,
  | 'createCluster'
  | 'recoverCluster'
  | 'joinCluster'
  | 'leaveCluster'
  | 'evictMember'
  | 'backUpCluster'
  | 'createToken'
> {
  return {
    createCluster: (options) => commands.init(options),
    recoverCluster: (options) => commands.recover(options),
    joinCluster: (request) => commands.join(request),
    leaveCluster: (options) => commands.leave(options),
    evictMember: (name) => commands.evict(name),
    backUpCluster: () => commands.backUp(),
    createToken: (options) => commands.token(options),
  };
}

async function importPolicy(parts: Sources, ...request: Parameters<AgentState['importPolicy']>) {
  const { revision, imported } = await parts.policy.import(...request);
  await parts.policyLabels.follow(imported); // the report needs the identities with container names
  return {
    revision,
    count: imported.length,
    rules: await reportInSteps(parts, parts.datapath.enforcement.compiled, imported),
  };
}

async function validatePolicy(parts: Sources, files: PolicyFile[]): Promise<api.Validation> {
  const { after, imported } = parts.policy.plan(files, { replaceAll: false });
  const policy = compile(after, parts.datapath.enforcement.context.cluster?.());
  return { valid: true, count: imported.length, rules: await reportInSteps(parts, policy, imported) };
}

/** Returns the settings as loaded at the start, with later changes at run time. */
function currentSettings({ datapath }: Sources, settings: api.Setting[]): api.Setting[] {
  const value = modeOf(datapath.audit);
  return settings.map((setting) =>
    setting.name === AUDIT_SETTING && setting.value !== value
      ? { ...setting, value, source: 'runtime' }
      : setting,
  );
}

function modeOf(audit: boolean): api.Options['policyAuditMode'] {
  return audit ? 'enable' : 'disable';
}

async function nodeViews(parts: Sources): Promise<api.Node[]> {
  const { cluster, config, datapath, hosts, policy } = parts;
  const stateOf = (name: string): api.Node['state'] =>
    hosts?.health.isReady(name) ? 'ready' : 'unreachable';
  const ways = datapath.hosts.list();
  const nodes = cluster?.nodes.list() ?? [{ name: config.nodeName, isLocal: true, ...nodeFacts(parts) }];
  const applied = await cluster?.confirmations.read();
  const present = nodes.map(
    ({ isLocal: local, subnets: prefixes, canStore: _canStore, ...node }): api.Node => ({
      ...node,
      prefixes,
      local,
      state: local ? 'ready' : stateOf(node.name),
      revision: local ? policy.revision : (applied?.get(node.name)?.policy ?? 0),
      routing: local ? config.routing : (ways.get(node.name)?.routing ?? 'vxlan'),
    }),
  );
  const absent = [...ways]
    .filter(([name]) => cluster?.nodes.isPresent(name) === false)
    .map(([name, { address, routing }]): api.Node => ({
      name,
      address,
      routing,
      prefixes: [],
      version: '',
      revision: 0,
      local: false,
      state: stateOf(name),
    }));
  return [...present, ...absent];
}

/** Returns the identities of this host, and those of containers on other hosts. */
function identityViews({ identities, datapath }: Sources): api.Identity[] {
  const remote = new Map<number, { labels: string[]; endpoints: Set<string> }>();
  for (const { identity, labels, name, network, host } of datapath.overlay.list().values()) {
    const found = remote.get(identity) ?? { labels: [...labels], endpoints: new Set() };
    found.endpoints.add(`${host} ${name} ${network}`);
    remote.set(identity, found);
  }
  const all = new Map<number, api.Identity>(identities.list().map((identity) => [identity.id, identity]));
  for (const [id, { labels, endpoints }] of remote) {
    const [count, cluster] = [endpoints.size + (all.get(id)?.endpoints ?? 0), otherClusterOf(labels)];
    all.set(id, { id, labels, endpoints: count, ...(cluster !== undefined && { cluster }) });
  }
  return [...all.values()].toSorted((a, b) => a.id - b.id);
}

function poolViews({ ipam, networks }: Sources): api.Pool[] {
  return ipam.list().map((pool) => ({
    id: pool.id,
    cidr: pool.cidr,
    range: pool.range,
    gateway: pool.gateway,
    networks: networks
      .list()
      .filter((network) => network.pools.includes(pool.subnet))
      .map((network) => network.name ?? network.id),
    capacity: pool.capacity,
    allocated: pool.allocated,
    resting: pool.quarantined,
  }));
}

/** Returns the rules that containers and networks declare. Those of the agent's own settings and of secrets are not shown. */
function shownRules({ datapath }: Sources): Rule[] {
  return datapath.enforcement.declared.filter(
    ({ isDefault, secret, inspect, onlyLabels }) => !(isDefault ?? secret ?? inspect ?? onlyLabels),
  );
}

function nameViews({ datapath, learnedNames }: Sources): api.ResolvedName[] {
  return learnedNames.list().map((entry) => ({
    ...entry,
    expires: new Date(entry.expires).toISOString(),
    ...(datapath.enforcement.namesOf(entry.address).length === 0 && { isIgnored: true }),
  }));
}

function addressViews({ datapath, labelsOf }: Sources): api.Address[] {
  const local = datapath.endpoints.list().flatMap(({ addresses, owner, endpointId }) =>
    addresses.map((address) => ({
      cidr: `${address}/${addressBits(familyOf(address))}`,
      identity: owner?.identity ?? 0,
      labels: owner === undefined ? [] : labelsOf(owner.identity),
      containerName: owner?.containerName ?? '',
      endpoint: endpointId,
    })),
  );
  const others = bpfViews(datapath, labelsOf)
    .ipcache()
    .map(({ cidr, identity, cluster }) => ({
      cidr,
      identity,
      labels: labelsOf(identity),
      containerName: datapath.overlay.list().get(cidr.replace(/\/.*/, ''))?.name ?? '',
      endpoint: 0,
      ...(cluster !== undefined && { cluster }),
    }));
  return [...local, ...others];
}
