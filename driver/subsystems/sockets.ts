/**
 * Defines the subsystems (parts that the agent starts and stops) for two sockets. On the plugin socket, dockerd calls
 * weir's network driver and IPAM driver. On `docker.sock` in weir's run folder, clients get Docker's API with the
 * published ports of weir networks added, which Docker itself does not list (../socket/).
 */
import { lstatSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import {
  describeError,
  isListening,
  listenOn,
  type Log,
  type Subsystem,
  UnfinishedCalls,
} from '../../base/core/index.ts';
import { defineSubsystem, listening } from '../../base/feature/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import { createIpamDriver } from '../../ipam/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import {
  endpointsSubsystem,
  networksSubsystem,
  presetsSubsystem,
  readySubsystem,
} from '../../network/feature.ts';
import { dockerFolder } from '../files/find-folders.ts';
import { editHostsFile, withoutOwnLine, withOwnLine } from '../files/hosts-file.ts';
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

/**
 * Edits the /etc/hosts of an endpoint's container. A failure does not stop the container, which keeps the line that
 * Docker wrote (files/hosts-file.ts).
 */
function editHosts(
  { endpoints, log }: { endpoints: Endpoints; log: Log },
  endpointId: string,
  edit: typeof withOwnLine,
): void {
  const { container, ipv4 } = endpoints.find(endpointId) ?? {};
  const folder = container && dockerFolder()?.path;
  if (container === undefined || ipv4 === undefined || folder === undefined) return;
  try {
    editHostsFile(folder, { containerId: container.id, ipv4 }, edit);
  } catch (error) {
    log.warn("cannot correct a container's /etc/hosts", {
      container: container.name,
      reason: describeError(error),
    });
  }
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
  open: (inputs) => {
    const { config, log, cluster, networks, expectedNetworks, ipam, presets, endpoints, onStarting } = inputs;
    const driverLog = log.child('driver');
    const folder = join(config.runDir, CALLS_FOLDER);
    // Unanswered calls are recorded because dockerd repeats them without their bodies. If systemd keeps the connections
    // (plugin/kept-calls.ts), no call is repeated.
    const calls = hasDescriptorStore() ? undefined : new UnfinishedCalls({ folder, log: driverLog });
    const { scope } = config;
    const isClustered = cluster !== undefined;
    const hasPool = (subnet: string): boolean => ipam.list().some(({ cidr }) => cidr === subnet);
    const driver = { networks, endpoints, scope, isClustered, hasPool, log: driverLog, calls };
    const app = createPluginApp({
      networkDriver: createNetworkDriver({
        ...driver,
        expected: expectedNetworks,
        dockerd: () => inputs.dockerd.current(),
        onStarting: (endpointId) => {
          editHosts(inputs, endpointId, withOwnLine);
          onStarting.emit();
        },
        onLeaving: (endpointId) => editHosts(inputs, endpointId, withoutOwnLine),
        presets: () => presets.refresh().then(() => presets.current),
      }),
      ipamDriver: createIpamDriver(ipam, { log: log.child('ipam'), calls }),
      onActivate: () => removeInterrupted({ ipam, endpoints, log: driverLog }),
      log: driverLog,
    });
    return listening(() => listenForDocker(app, config.pluginSocket, calls));
  },
});
