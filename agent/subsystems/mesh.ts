/** The connections with other clusters. Their code is loaded as soon as this cluster has a name in a mesh. */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { KeyedLock, Listeners } from '../../base/core/index.ts';
import type { Subsystem, Task } from '../../base/core/index.ts';
import type { Mesh, MeshOptions } from '../../features/mesh/index.ts';
import { removeMeshDevice } from '../../network/datapath/index.ts';
import { addressOfNode } from '../../features/span/index.ts';
import { MESH_FOLDER } from '../config/mesh.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

export interface MeshAccess {
  /** Undefined until this cluster has a name in a mesh. */
  current: Mesh | undefined;
  /** The same, but waits for the start if `meshSettings` has a name. */
  started(): Promise<Mesh | undefined>;
  /** Called with the restored mesh, which serves when the listeners have resolved. */
  readonly onStart: Listeners<[Mesh], Promise<void>>;
}

export const meshSubsystem = defineSubsystem({
  name: 'other clusters',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    meshSettingsSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    servicesSubsystem,
    spanSubsystem,
    endpointsSubsystem, // the names of this host's containers are restored, too
  ],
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
  const start = async (): Promise<Mesh | undefined> => {
    if (mesh.current !== undefined || settings.self === undefined || phase === 'closed') return mesh.current;
    const opened = await (await import('../../features/mesh/index.ts')).Mesh.restore(options);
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
