/**
 * The API routes behind `weir mesh`, and the mesh's lines in the audit log. It also has `checkHost`, which each host of
 * the cluster runs before the cluster gets a name or connects with another one. The code of the commands (commands.ts)
 * is loaded when the first one runs, or when the mesh starts.
 */
import {
  type api,
  type Call,
  cidrContains,
  describeError,
  type Log,
  parseCidr,
  type Routes,
} from '../../base/core/index.ts';
import type { AuditLog } from '../../base/feature/index.ts';
import {
  type Cluster,
  MESH_PORTS,
  meshRanges,
  type MeshSettings,
  type Questions,
} from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { DockerNetworkSpec, Networks, PolicyLabels } from '../../network/endpoint/index.ts';
import {
  addressOfNode,
  type AddressSources,
  findProjectClash,
  overlapWithoutHost,
} from '../../network/index.ts';
import { type Encryption, requireCluster } from '../multi-host/index.ts';
import type { HostAnswer, HostQuery } from './admission.ts';
import type { CommandsOptions, MeshCommands } from './commands.ts';
import type { Mesh } from './mesh.ts';

/**
 * The names of the remote calls to this cluster's other hosts: one runs `checkHost`, and one returns the states of the
 * peers.
 */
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

/**
 * Checks on this host that a new name and range cause no conflict, and that WireGuard works. They are those of `peer` for
 * `weir mesh connect`, and those of `self` for `weir mesh init`.
 */
export async function checkHost(
  sources: MeshSources,
  { self, peer: member = self }: HostQuery,
): Promise<HostAnswer> {
  const address = addressOfNode(sources);
  for (const range of meshRanges(member)) {
    const hasAddress = address !== undefined && cidrContains(parseCidr(range), address);
    const used = sources.meshOverlap(range) ?? (hasAddress ? `the address ${address}` : undefined);
    if (used !== undefined)
      return { overlap: { cluster: member.name, range, used: overlapWithoutHost(used) } };
  }
  // If a Compose project has the cluster's name, rules that name the project would also match that cluster.
  const clash = findProjectClash(sources, member.name);
  if (clash?.hasContainers === true && clash.hasRules)
    return { clash: { message: clash.message, hint: clash.hint } };
  try {
    await sources.encryption?.check();
    return {};
  } catch (error) {
    return { noWireguard: describeError(error) };
  }
}

/**
 * Returns the names of the mesh networks. It reads the shared store too, which also has those that this host has not
 * created yet.
 */
async function meshNetworks({ store }: Cluster, networks: Networks): Promise<string[]> {
  const specs = (await store.list('networks/')).map(
    ({ value }) => value as Partial<DockerNetworkSpec> | undefined,
  );
  const shared = specs.flatMap((spec) => (spec?.Options?.['weir.span'] === 'mesh' ? (spec.Name ?? []) : []));
  const own = networks.list().flatMap(({ isMesh, name, id }) => (isMesh === true ? (name ?? id) : []));
  return [...new Set([...shared, ...own])];
}

/** Returns what the mesh commands need. Throws UserError CLUSTER_NOT_FOUND on a single host. */
export async function commandsOptions(sources: MeshSources): Promise<CommandsOptions> {
  const { mesh, questions, networks } = sources;
  const cluster = requireCluster(sources);
  const settings = sources.meshSettings!;
  const { Registry } = await import('./index.ts');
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

async function meshStatus({ cluster, meshSettings, mesh, questions }: MeshSources): Promise<api.MeshStatus> {
  if (cluster === undefined || meshSettings?.self === undefined)
    return { healthy: true, clusters: [], unchecked: [] };
  const { name, cidr } = meshSettings.self;
  const { meshReport } = await import('./index.ts');
  const report = await meshReport({
    node: cluster.node,
    peers: [...meshSettings.peers.values()],
    states: () => mesh.current?.states() ?? [],
    questions,
    statesQuestion: STATES_QUESTION,
  });
  return { self: { name, cidr }, ...report };
}

/**
 * Returns the API routes of the mesh. All but `getMesh` throw UserError CLUSTER_NOT_FOUND on a single host. Tokens and
 * secrets are never logged.
 */
export function meshRoutes(sources: MeshSources): Routes {
  const commands = async (): Promise<MeshCommands> => {
    const options = await commandsOptions(sources);
    return new (await import('./index.ts')).MeshCommands(options);
  };
  const logged = async <Result extends { name: string; cidr?: string }>(
    { audit, query }: Pick<Call<'createMeshToken'>, 'audit' | 'query'>,
    event: string,
    run: (mesh: MeshCommands) => Promise<Result>,
  ): Promise<Result> => {
    const result = await run(await commands());
    audit({ event, cluster: result.name, cidr: result.cidr, rotate: query.rotate });
    return result;
  };
  return {
    getMesh: () => meshStatus(sources),
    initMesh: (call) => logged(call, 'mesh.init', (mesh) => mesh.init(call.body())),
    createMeshToken: (call) =>
      logged(call, 'mesh.token', (mesh) => mesh.token({ rotate: call.query.rotate === true })),
    connectCluster: (call) => logged(call, 'mesh.connect', (mesh) => mesh.connect(call.body().token)),
    disconnectCluster: (call) => logged(call, 'mesh.disconnect', (mesh) => mesh.disconnect(call.id)),
  };
}

/**
 * Logs when clusters are connected and disconnected. It watches the settings, because another host or the other cluster
 * can change the peers too.
 */
export function auditPeers(settings: MeshSettings, log: AuditLog): void {
  let before = settings.peers;
  // Logs each cluster of `peers` that `others` lacks, or has with another secret.
  const logMissing = (event: string, peers: MeshSettings['peers'], others: MeshSettings['peers']): void => {
    for (const { name, cidr, secret } of peers.values())
      if (others.get(name)?.secret !== secret)
        log.write({ origin: 'cluster' }, { event, cluster: name, cidr });
  };
  settings.onChange.add(() => {
    logMissing('mesh.peer-removed', before, settings.peers);
    logMissing('mesh.peer-added', settings.peers, before);
    before = settings.peers;
  });
}
