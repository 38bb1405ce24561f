/**
 * Adds the mesh to the agent. A mesh connects several clusters, so that their containers reach each other
 * (`weir mesh`). This file defines the subsystems that run it and serve its commands, and builds its line of
 * `weir status` and its metrics. Most hosts use no mesh, so the rest of the code is loaded only when `weir mesh init`
 * gives this cluster a name.
 */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { KeyedLock, Listeners, type Subsystem, type Task } from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  storeSubsystem,
} from '../../base/feature/index.ts';
import { clusterSubsystem, meshSettingsSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import { removeMeshDevice } from '../../network/datapath/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  enforcementSubsystem,
  nameMapSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { addressOfNode } from '../../network/index.ts';
import { encryptionSubsystem, multiHostSubsystem } from '../multi-host/feature.ts';
import type { HostQuery } from './admission.ts';
import { meshNetworksSubsystem } from './follow-ranges.ts';
import type { Mesh } from './mesh.ts';
import type { MeshOptions } from './options.ts';
import {
  auditPeers,
  CHECK_QUESTION,
  checkHost,
  commandsOptions,
  meshRoutes,
  STATES_QUESTION,
} from './routes.ts';
import { meshAddressSettings } from './settings.ts';
import { type api, gauge, type Metric } from '../../base/core/index.ts';
import type { MeshMember } from '../../cluster/index.ts';
import type { PeerState } from './peer-view.ts';

/** Folder of the private key, in the state folder. */
const MESH_FOLDER = 'mesh';
/** The number of faults that the line of `weir status` lists. Further ones are only counted. */
const MAX_FAULTS = 3;

export interface MeshAccess {
  /** The running mesh. It is undefined until this cluster has a name in a mesh. */
  current: Mesh | undefined;
  /** Returns the mesh, and waits for its start if `meshSettings` has a name. */
  started(): Promise<Mesh | undefined>;
  /** Called with the restored mesh. The mesh starts to serve after all listeners have resolved. */
  readonly onStart: Listeners<[Mesh], Promise<void>>;
}

/** Runs the mesh on this host. Without a cluster, it only removes what a former mesh has left. */
export const meshSubsystem = defineSubsystem({
  name: 'other clusters',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    meshSettingsSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    nameMapSubsystem,
    servicesSubsystem,
    multiHostSubsystem,
    endpointsSubsystem, // so that the names of this host's containers are restored too
    meshAddressSettings,
  ],
  precedes: [enforcementSubsystem],
  open: (inputs): Subsystem & { mesh: MeshAccess } => {
    const { config, datapath, meshSettings: settings, cluster, containers, hosts } = inputs;
    const folder = join(config.stateDir, MESH_FOLDER);
    if (settings === undefined || cluster === undefined || containers === undefined || hosts === undefined)
      return {
        mesh: { current: undefined, started: async () => undefined, onStart: new Listeners() },
        restore: () => removeFormer({ datapath, folder }),
      };
    const address = (): string | undefined => config.meshAddress ?? addressOfNode({ config, datapath });
    return openMesh({
      ...inputs,
      settings,
      cluster,
      containers,
      hosts,
      folder,
      address,
      log: inputs.log.child('mesh'),
    });
  },
});

/** Removes the device and the key of a host that has left its cluster. */
async function removeFormer({ datapath, folder }: Pick<MeshOptions, 'datapath' | 'folder'>): Promise<void> {
  if (!existsSync(folder)) return;
  await removeMeshDevice(datapath.object);
  rmSync(folder, { recursive: true });
}

function openMesh(options: MeshOptions): Subsystem & { mesh: MeshAccess } {
  const { settings, supervisor } = options;
  const starts = new KeyedLock();
  let phase: 'restoring' | 'serving' | 'closed' = 'restoring';
  let task: Task | undefined;
  // Starts the mesh once, as soon as the cluster has a name in one. `starts` keeps calls from overlapping.
  const start = async (): Promise<Mesh | undefined> => {
    if (mesh.current !== undefined || settings.self === undefined || phase === 'closed') return mesh.current;
    const opened = await (await import('./index.ts')).Mesh.restore(options);
    await Promise.all(mesh.onStart.emit(opened));
    mesh.current = opened;
    if (phase === 'serving') opened.serve();
    return opened;
  };
  const mesh: MeshAccess = {
    current: undefined,
    started: () => starts.run('', start),
    onStart: new Listeners(),
  };
  settings.onChange.add(() => task?.wake());
  return {
    mesh,
    restore: async () => {
      if ((await mesh.started()) === undefined) await removeFormer(options);
    },
    serve: () => {
      phase = 'serving';
      mesh.current?.serve();
      task = supervisor.start({ name: 'start the mesh', run: async () => void (await mesh.started()) });
    },
    close: async () => {
      phase = 'closed';
      await task?.stop();
      await (await mesh.started())?.close();
    },
  };
}

/** The interval at which expired tokens are deleted. */
const EXPIRE_MS = 3_600_000;

/** Provides the commands and the status of the mesh, and accepts clusters that connect with a token. */
export const meshCommandsSubsystem = defineSubsystem({
  name: 'commands of the mesh',
  needs: [
    auditLogSubsystem,
    questionsSubsystem,
    clusterSubsystem,
    meshSettingsSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    encryptionSubsystem,
    multiHostSubsystem,
    meshSubsystem,
  ],
  open: (inputs) => {
    const { mesh, meshSettings, questions, supervisor } = inputs;
    let expiry: Task | undefined;
    questions.handle(CHECK_QUESTION, (query: HostQuery) => checkHost(inputs, query));
    questions.handle(STATES_QUESTION, () => mesh.current?.states() ?? []);
    mesh.onStart.add(async (started) => {
      const options = await commandsOptions(inputs);
      started.joining = new (await import('./index.ts')).Joining(options);
      expiry ??= supervisor.start({
        name: 'delete expired tokens of the mesh',
        afterMs: EXPIRE_MS,
        everyMs: EXPIRE_MS,
        // `validTokens` deletes the expired ones as a side effect.
        run: async () => void (await options.registry.validTokens()),
      });
    });
    return {
      routes: meshRoutes(inputs),
      metrics: () => meshMetrics(mesh.current?.states() ?? []),
      restore: () => meshSettings && auditPeers(meshSettings, inputs.auditLog),
      status: {
        mesh: () => meshStatus(meshSettings?.self, mesh.current?.states() ?? [], meshSettings?.lost),
      },
      close: () => expiry?.stop(),
    };
  },
});

// The line of `weir status` and the metrics of the connections with other clusters, as this host sees them.

/**
 * Returns the line `mesh` of `weir status`, or undefined without a mesh. `lost` names the clusters whose connection has
 * ended with `weir cluster recover`.
 */
export function meshStatus(
  self: MeshMember | undefined,
  states: readonly PeerState[],
  lost: readonly string[] = [],
): api.Component | undefined {
  if (self === undefined) return undefined;
  const details = Object.fromEntries(
    states.map(({ name, state, hosts, containers }) => [
      name,
      `${state}, ${hosts.length} hosts, ${containers} containers`,
    ]),
  );
  const faults = states.flatMap(({ name, state, faults: own }) =>
    own.length === 0 && state !== 'connected'
      ? `cluster ${name} is ${state}`
      : own.map(({ message }) => message),
  );
  for (const name of lost)
    faults.push(
      `the connection with cluster ${name} has ended with a recovery: run \`weir mesh disconnect ${self.name}\` there and connect again, or run \`weir mesh disconnect ${name}\` here`,
    );
  if (faults.length === 0) {
    const peers = states.map(({ name }) => name).join(', ') || 'no other cluster; see `weir mesh token`';
    return { state: 'ok', message: `${self.name}, connected with ${peers}`, details };
  }
  const more =
    faults.length > MAX_FAULTS ? [`${faults.length - MAX_FAULTS} more, see \`weir mesh status\``] : [];
  return { state: 'warning', message: [...faults.slice(0, MAX_FAULTS), ...more].join('; '), details };
}

export function meshMetrics(states: readonly PeerState[]): Metric[] {
  if (states.length === 0) return [];
  const ofClusters = (value: (state: PeerState) => number) =>
    states.map((state) => [{ cluster: state.name }, value(state)] as const);
  const hosts = states.flatMap(({ name: cluster, hosts: all }) =>
    all.map((host) => ({ ...host, labels: { cluster, host: host.name } })),
  );
  return [
    gauge(
      'weir_mesh_cluster_connected',
      'Whether all hosts of another cluster are reachable',
      ofClusters(({ state }) => Number(state === 'connected')),
    ),
    gauge(
      'weir_mesh_containers',
      'Containers of another cluster on mesh networks',
      ofClusters(({ containers }) => containers),
    ),
    gauge(
      'weir_mesh_host_reachable',
      'Whether a host of another cluster is reachable',
      hosts.map(({ labels, isReachable }) => [labels, Number(isReachable)]),
    ),
    gauge(
      'weir_mesh_host_latency_seconds',
      'Round trip to a host of another cluster',
      hosts.flatMap(({ labels, latencyMs }) =>
        latencyMs === undefined ? [] : [[labels, latencyMs / 1000] as const],
      ),
    ),
    gauge('weir_mesh_fault', 'A fault of the connection with another cluster', states.flatMap(faultSeries)),
  ];
}

/** Returns the faults of a cluster as series, each once: Prometheus rejects one that occurs twice. */
function faultSeries({ name: cluster, faults }: PeerState): [Record<string, string>, number][] {
  const labels = faults.map(({ host = '', port }) => ({
    cluster,
    host,
    port: String(port?.number ?? ''),
    protocol: port?.protocol ?? '',
  }));
  return [...new Map(labels.map((each) => [JSON.stringify(each), each])).values()].map((each) => [each, 1]);
}

export const meshFeature: Feature = {
  subsystems: [meshCommandsSubsystem, meshNetworksSubsystem],
  stateFiles: [MESH_FOLDER],
};
