/**
 * Registers the cluster code with the agent. The agent is assembled from subsystems, which list each other in `needs`.
 * This file defines three:
 * - the connection to etcd, the store that the hosts of a cluster share;
 * - the settings of the mesh;
 * - remote calls to the agents of other hosts ("questions").
 *
 * It also has the API behind `weir kvstore`, and the step of `weir cleanup` that deletes this host's cluster files.
 */
import { createLog, type Subsystem, type Task } from '../base/core/index.ts';
import { defineSubsystem, type Feature, storeSubsystem } from '../base/feature/index.ts';
import { ManagedCluster } from './managed/managed-cluster.ts';
import { MeshSettings } from './mesh-settings.ts';
import { openCluster } from './open-cluster.ts';
import { Questions } from './questions.ts';
import { JOURNAL_FOLDER } from './record-journal.ts';
import { type ClusterConfig, clusterSettings } from './settings.ts';
import { type api, beginStream, type Routes } from '../base/core/index.ts';
import type { Entry, Store, WatchEvent } from '../base/kvstore/index.ts';

/**
 * Matches the keys whose values the API hides: private keys and tokens of the cluster, and the secrets of a mesh. These
 * values would allow a reader to admit hosts and clusters.
 */
const SECRET = /^(cluster\/)?(trust\/|mesh\/(peers\/|tokens\/|settings$))/;
/** Maximum number of unsent bytes. A client that reads too slowly is disconnected. */
const MAX_BACKLOG = 16 * 1024 * 1024;

/** The shared store of the cluster. `cluster` is undefined on a single host. */
export const clusterSubsystem = defineSubsystem({
  name: 'store of the cluster',
  needs: [storeSubsystem, clusterSettings],
  open: (inputs) => openCluster(inputs, inputs.store),
});

/** Whether this cluster is in a mesh, and with which others. `meshSettings` is undefined on a single host. */
export const meshSettingsSubsystem = defineSubsystem({
  name: 'settings of the mesh',
  needs: [storeSubsystem, clusterSubsystem],
  open: async (inputs): Promise<Subsystem & { meshSettings: MeshSettings | undefined }> => {
    const { supervisor, store, cluster } = inputs;
    if (cluster === undefined) return { meshSettings: undefined };
    const meshSettings = new MeshSettings({ shared: cluster.store, local: store });
    await meshSettings.load();
    let copying: Task | undefined;
    meshSettings.onChange.add(() => copying?.wake());
    const serve = (): void => {
      copying = supervisor.start({
        name: 'store the settings of the mesh',
        run: () => meshSettings.keepCopy(),
      });
      meshSettings.open();
    };
    const close = async (): Promise<void> => {
      meshSettings.close();
      await copying?.stop();
    };
    return { meshSettings, serve, close };
  },
});

/** Requests to the agents of other hosts, and the routes of the stores. The routes are the API behind `weir kvstore`. */
export const questionsSubsystem = defineSubsystem({
  name: 'questions to other hosts',
  needs: [storeSubsystem, clusterSubsystem],
  open: ({ store, cluster }) => ({ questions: new Questions(), routes: storeRoutes(store, cluster?.store) }),
});

/**
 * Stops etcd on this host, and removes its data and certificates. The other hosts are not notified, so the user must
 * evict this host there. This is the feature's part of `weir cleanup`, and returns the lines that the command prints.
 */
async function leaveCluster({
  stateDir,
  nodeName: node,
  logLevel,
  logFormat,
}: ClusterConfig): Promise<string[]> {
  const log = createLog({ level: logLevel, format: logFormat });
  const managed = new ManagedCluster({ stateDir, node, log });
  const { membership } = managed;
  if (membership === undefined) return [];
  await managed.leave();
  return [
    `${managed.folder.path} removed: run \`weir cluster evict ${membership.node}\` on another host of cluster ${membership.cluster}`,
  ];
}

/** Returns an entry as the API shows it: with null in place of a secret value. */
function withoutSecret({ key, revision, value }: Entry): api.StoreEntry {
  return { key, revision, value: SECRET.test(key) ? null : (value ?? null) };
}

function toStoreChanges(event: WatchEvent): api.StoreChange[] {
  if (event.type === 'delete') return [{ ...event, value: null }];
  const entries = event.type === 'put' ? [event.entry] : event.entries;
  return entries.map((entry) => ({ type: 'put', ...withoutSecret(entry) }));
}

type ReadStore = Pick<Store, 'list' | 'watch' | 'probe'>;

/** GET /v1/kvstore: the entries of the store, and a stream of their changes. `shared` is undefined on a single host. */
export function storeRoutes(own: ReadStore, shared: ReadStore | undefined): Routes {
  const select = (local: boolean | undefined): ReadStore => (local === true ? own : (shared ?? own));
  return {
    listKeys: async ({ query: { local, prefix = '' } }) =>
      (await select(local).list(prefix)).map(withoutSecret),
    watchKeys: async ({ query: { local, prefix = '' }, response }) => {
      await select(local).probe();
      beginStream(response);
      const watch = select(local).watch(prefix, (event) => {
        for (const change of toStoreChanges(event)) response.write(`${JSON.stringify(change)}\n`);
        if (response.writableLength > MAX_BACKLOG) response.destroy();
      });
      response.on('close', () => watch.close());
    },
  };
}

export const clusterFeature: Feature<ClusterConfig> = {
  subsystems: [clusterSubsystem, meshSettingsSubsystem, questionsSubsystem],
  cleanUp: leaveCluster,
  runFiles: [JOURNAL_FOLDER],
};
