/** Serves the plugin socket for dockerd. */
import { join } from 'node:path';
import { UnfinishedCalls } from '../../base/core/index.ts';
import {
  createNetworkDriver,
  createPluginApp,
  hasDescriptorStore,
  listenForDocker,
  removeInterrupted,
} from '../../driver/index.ts';
import { createIpamDriver } from '../../ipam/index.ts';
import { CALLS_FOLDER } from '../config/config.ts';
import { listening } from './sockets.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { dockerAddressesSubsystem } from './docker-addresses.ts';
import { dockerDnsSubsystem } from './docker-dns.ts';
import { dockerLabelsSubsystem } from './docker-labels.ts';
import { dockerSocketSubsystem } from './docker-socket.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { networksSubsystem } from './networks.ts';
import { ownNetworksSubsystem } from './own-networks.ts';
import { presetsSubsystem } from './presets.ts';
import { readySubsystem } from './ready.ts';

export const dockerPluginSubsystem = defineSubsystem({
  name: 'plugin',
  needs: [
    clusterSubsystem,
    networksSubsystem,
    presetsSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem, // it keeps a network that Docker removes for the containers of other runtimes
    readySubsystem,
    dockerDnsSubsystem,
    dockerLabelsSubsystem,
    dockerAddressesSubsystem,
    dockerSocketSubsystem, // dockerd creates a folder in place of a mounted socket that is missing
  ],
  open: ({
    config,
    log,
    cluster,
    networks,
    expectedNetworks,
    ipam,
    presets,
    endpoints,
    prepareDns: onStarting,
  }) => {
    const driverLog = log.child('driver');
    const folder = join(config.runDir, CALLS_FOLDER);
    // with a descriptor store, an interrupted call is not repeated
    const calls = hasDescriptorStore() ? undefined : new UnfinishedCalls({ folder, log: driverLog });
    const { scope } = config;
    const isClustered = cluster !== undefined;
    const hasPool = (subnet: string): boolean => ipam.list().some(({ cidr }) => cidr === subnet);
    const driver = { networks, endpoints, scope, isClustered, hasPool, onStarting, log: driverLog, calls };
    const app = createPluginApp({
      networkDriver: createNetworkDriver({
        ...driver,
        expected: expectedNetworks,
        presets: () => presets.refresh().then(() => presets.current),
      }),
      ipamDriver: createIpamDriver(ipam, { log: log.child('ipam'), calls }),
      onActivate: () => removeInterrupted({ ipam, endpoints, log: driverLog }),
      log: driverLog,
    });
    return listening(() => listenForDocker(app, config.pluginSocket, calls));
  },
});
