/** The sockets that the agent serves for Docker and its clients. */
import { lstatSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isListening, listenOn, type Subsystem, UnfinishedCalls } from '../../base/core/index.ts';
import { defineSubsystem, listening } from '../../base/feature/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import { createIpamDriver } from '../../ipam/index.ts';
import {
  endpointsSubsystem,
  networksSubsystem,
  presetsSubsystem,
  readySubsystem,
} from '../../network/feature.ts';
import { createPluginApp } from '../plugin/app.ts';
import { removeInterrupted } from '../plugin/interrupted-calls.ts';
import { createNetworkDriver } from '../plugin/network-driver.ts';
import { hasDescriptorStore, listenForDocker } from '../plugin/plugin-socket.ts';
import { type DockerConfig, dockerSettings } from '../settings.ts';
import { DockerApiProxy } from '../socket/proxy.ts';
import { isSameSocket } from '../socket/shared-socket.ts';
import {
  dockerAddressesSubsystem,
  dockerLabelsSubsystem,
  dockerSubsystem,
  ownNetworksSubsystem,
} from './client.ts';

/** Name of the folder in the run folder that records unanswered calls from Docker. */
export const CALLS_FOLDER = 'calls';

/** Serves Docker's API with the ports of weir networks, unless the configuration turns it off. */
export const dockerSocketSubsystem = defineSubsystem({
  name: "Docker's API",
  needs: [dockerSettings, networksSubsystem, endpointsSubsystem],
  open: ({ config, supervisor, endpoints, networks }): Subsystem => {
    if (config.dockerApiProxy === 'off') return {};
    const proxy = new DockerApiProxy({
      path: dockerSocketPath(config),
      dockerSocket: config.dockerSocket,
      endpoints: () =>
        endpoints.list().filter(({ networkId }) => networks.find(networkId)?.internal === false),
      listen: listenOn,
      supervisor,
    });
    return { serve: () => proxy.start(), close: () => proxy.stop() };
  },
});

/** Removes the socket of an agent that was killed, or the empty folder that dockerd has created for a mount of it. */
export async function removeDockerSocket(config: DockerConfig): Promise<void> {
  const path = dockerSocketPath(config);
  if (isSameSocket(path, config.dockerSocket) || (await isListening(path))) return;
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true) rmdirSync(path);
  else rmSync(path, { force: true });
}

function dockerSocketPath({ runDir }: DockerConfig): string {
  return join(runDir, 'docker.sock');
}

/** Serves the plugin socket for dockerd. */
export const dockerPluginSubsystem = defineSubsystem({
  name: 'plugin',
  needs: [
    clusterSubsystem,
    networksSubsystem,
    presetsSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem, // it keeps a network that Docker removes for the containers of other runtimes
    readySubsystem,
    dockerSubsystem,
    dockerLabelsSubsystem,
    dockerAddressesSubsystem,
    dockerSocketSubsystem, // dockerd creates a folder in place of a mounted socket that is missing
  ],
  open: ({ config, log, cluster, networks, expectedNetworks, ipam, presets, endpoints, onStarting }) => {
    const driverLog = log.child('driver');
    const folder = join(config.runDir, CALLS_FOLDER);
    // with a descriptor store, an interrupted call is not repeated
    const calls = hasDescriptorStore() ? undefined : new UnfinishedCalls({ folder, log: driverLog });
    const { scope } = config;
    const isClustered = cluster !== undefined;
    const hasPool = (subnet: string): boolean => ipam.list().some(({ cidr }) => cidr === subnet);
    const driver = { networks, endpoints, scope, isClustered, hasPool, log: driverLog, calls };
    const app = createPluginApp({
      networkDriver: createNetworkDriver({
        ...driver,
        expected: expectedNetworks,
        onStarting: () => void onStarting.emit(),
        presets: () => presets.refresh().then(() => presets.current),
      }),
      ipamDriver: createIpamDriver(ipam, { log: log.child('ipam'), calls }),
      onActivate: () => removeInterrupted({ ipam, endpoints, log: driverLog }),
      log: driverLog,
    });
    return listening(() => listenForDocker(app, config.pluginSocket, calls));
  },
});
