/** Whether this cluster is in a mesh, and with which others. `meshSettings` is undefined on a single host. */
import type { Subsystem, Task } from '../../base/core/index.ts';
import { MeshSettings } from '../../cluster/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { storeSubsystem } from './store.ts';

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
