/** Connects the commands of the mesh with the agent. Their code is loaded by the first one, or when the mesh starts. */
import { cidrContains, describeError, parseCidr } from '../../base/core/index.ts';
import type { api, Log } from '../../base/core/index.ts';
import { type Cluster, MESH_PORTS, meshRanges, type MeshSettings } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { DockerNetworkSpec, Networks, PolicyLabels } from '../../network/endpoint/index.ts';
import type {
  CommandsOptions,
  HostAnswer,
  HostQuery,
  Mesh,
  MeshCommands,
} from '../../features/mesh/index.ts';
import {
  addressOfNode,
  type AddressSources,
  type Encryption,
  type Questions,
} from '../../features/span/index.ts';
import type { MeshCalls } from '../api/mesh.ts';
import { projectClashOf } from '../policy/project-clashes.ts';
import { requireCluster } from './cluster-view.ts';

export const CHECK_QUESTION = 'mesh-check';
export const STATES_QUESTION = 'mesh-states';
const CONNECT_WAIT_MS = 8_000;

export interface MeshSources extends AddressSources {
  datapath: Datapath;
  policyLabels: PolicyLabels;
  cluster: Cluster | undefined;
  meshSettings: MeshSettings | undefined;
  mesh: { current: Mesh | undefined; started(): Promise<Mesh | undefined> };
  encryption: Encryption | undefined;
  networks: Networks;
  /** Returns what uses a part of a range on this host. */
  meshOverlap: (range: string) => string | undefined;
  questions: Questions;
  log: Log;
}

/** Checks the name and the range that are new to this cluster, and WireGuard. */
export async function checkHost(
  sources: MeshSources,
  { self, peer: member = self }: HostQuery,
): Promise<HostAnswer> {
  const address = addressOfNode(sources);
  for (const range of meshRanges(member)) {
    const hasAddress = address !== undefined && cidrContains(parseCidr(range), address);
    const used = sources.meshOverlap(range) ?? (hasAddress ? `the address ${address}` : undefined);
    if (used !== undefined)
      return { overlap: { cluster: member.name, range, used: used.replace(/ of this host$/, '') } };
  }
  const clash = projectClashOf(sources, member.name);
  if (clash?.hasContainers === true && clash.hasRules)
    return { clash: { message: clash.message, hint: clash.hint } };
  try {
    await sources.encryption?.check();
    return {};
  } catch (error) {
    return { noWireguard: describeError(error) };
  }
}

/** The store also has those that this host has not created yet. */
async function meshNetworks({ store }: Cluster, networks: Networks): Promise<string[]> {
  const specs = (await store.list('networks/')).map(
    ({ value }) => value as Partial<DockerNetworkSpec> | undefined,
  );
  const shared = specs.flatMap((spec) => (spec?.Options?.['weir.span'] === 'mesh' ? (spec.Name ?? []) : []));
  const own = networks.list().flatMap(({ isMesh, name, id }) => (isMesh === true ? (name ?? id) : []));
  return [...new Set([...shared, ...own])];
}

/** Throws UserError CLUSTER_NOT_FOUND. */
export async function commandsOptions(sources: MeshSources): Promise<CommandsOptions> {
  const { mesh, questions, networks } = sources;
  const cluster = requireCluster(sources);
  const settings = sources.meshSettings!;
  const { Registry } = await import('../../features/mesh/index.ts');
  return {
    settings,
    registry: new Registry(cluster.store, settings),
    hosts: {
      node: cluster.node,
      questions,
      checkQuestion: CHECK_QUESTION,
      check: (query) => checkHost(sources, query),
    },
    addresses: () => mesh.current?.addresses() ?? [],
    started: () => mesh.started(),
    meshNetworks: () => meshNetworks(cluster, networks),
    port: MESH_PORTS.tcp,
    connectWaitMs: CONNECT_WAIT_MS,
    log: sources.log.child('mesh'),
  };
}

async function statusOf({ cluster, meshSettings, mesh, questions }: MeshSources): Promise<api.MeshStatus> {
  if (cluster === undefined || meshSettings?.self === undefined)
    return { healthy: true, clusters: [], unchecked: [] };
  const { name, cidr } = meshSettings.self;
  const { reportOf } = await import('../../features/mesh/index.ts');
  const report = await reportOf({
    node: cluster.node,
    peers: [...meshSettings.peers.values()],
    states: () => mesh.current?.states() ?? [],
    questions,
    statesQuestion: STATES_QUESTION,
  });
  return { self: { name, cidr }, ...report };
}

export function meshCalls(sources: MeshSources): MeshCalls {
  const commands = async (): Promise<MeshCommands> => {
    const options = await commandsOptions(sources);
    return new (await import('../../features/mesh/index.ts')).MeshCommands(options);
  };
  return {
    status: () => statusOf(sources),
    init: async (self) => (await commands()).init(self),
    token: async (options) => (await commands()).token(options),
    connect: async (token) => (await commands()).connect(token),
    disconnect: async (name) => (await commands()).disconnect(name),
  };
}
