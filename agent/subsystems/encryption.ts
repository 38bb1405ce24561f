/** The encryption between hosts. Without a cluster, removes the devices and keys of a former one. */
import { join } from 'node:path';
import type { Subsystem } from '../../base/core/index.ts';
import { compareWireguardPrograms, Encryption, removeEncryption } from '../../features/span/index.ts';
import { KEY_FOLDER } from '../config/config.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { hostHealthSubsystem } from './host-health.ts';
import { storeSubsystem } from './store.ts';

export const encryptionSubsystem = defineSubsystem({
  name: 'encryption',
  needs: [storeSubsystem, clusterSubsystem, datapathSubsystem, hostHealthSubsystem],
  open: (inputs): Subsystem & { encryption: Encryption | undefined } => {
    const { config, supervisor, log, cluster, store, datapath, health } = inputs;
    const folder = join(config.stateDir, KEY_FOLDER);
    const comparisons = [compareWireguardPrograms()]; // a mesh needs no cluster
    if (cluster === undefined || health === undefined)
      return { encryption: undefined, comparisons, restore: () => removeEncryption(datapath, folder) };
    const encryption = new Encryption({
      cluster,
      store,
      datapath,
      folder,
      isDown: (host) => health.isUnreachable(host),
      supervisor,
      log: log.child('cluster'),
    });
    return {
      encryption,
      comparisons,
      restore: () => encryption.restore(),
      serve: () => encryption.serve(),
      close: () => encryption.close(),
    };
  },
});
