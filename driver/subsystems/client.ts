/**
 * Creates and wires the objects with which the agent reads from Docker. Each `defineSubsystem` is a part that the agent
 * starts and stops, and gets the results of the parts in its `needs`. The four here:
 * - provide the clients for Docker's API and for its files on disk;
 * - restore which Docker labels are a container's own, and not inherited from its image;
 * - tell weir's address management (IPAM) which container requests an address, so that it gets its previous one;
 * - manage the networks of other container runtimes, such as Podman, beside those of Docker.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Checks, describeError, Listeners } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import type { AddressClaims } from '../../ipam/index.ts';
import {
  type ConfiguredContainers,
  isOfDocker,
  type Networks,
  OwnNetworks,
  RuntimeNetworks,
} from '../../network/endpoint/index.ts';
import {
  endpointsSubsystem,
  extensionsSubsystem,
  networksSubsystem,
  presetsSubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import { DockerClient } from '../client/docker-client.ts';
import { withinMs } from '../client/time-limit.ts';
import { AddressClaimants } from '../files/address-claimants.ts';
import { DockerFiles } from '../files/docker-files.ts';
import { containerdFolder, dockerFolder } from '../files/find-folders.ts';
import { DockerImageFiles } from '../files/image-files.ts';
import { OwnLabels } from '../labels/own-labels.ts';
import { DockerRuntime } from '../runtime.ts';
import { DOCKER_SOCKET, dockerSettings } from '../settings.ts';
import { dockerStatus } from '../status.ts';

/** Docker's API and Docker's files. */
export const dockerSubsystem = defineSubsystem({
  name: "Docker's API and files",
  needs: [storeSubsystem, dockerSettings, extensionsSubsystem, networksSubsystem],
  precedes: [runtimeSubsystem],
  open: ({ config, log, store, extensions, networks }) => {
    const images = new DockerImageFiles({ folder: dockerFolder, containerdFolder });
    const labels = new OwnLabels({
      records: store,
      files: images,
      mode: config.imageLabels,
      log: log.child('driver'),
    });
    const docker = new DockerClient({ socketPath: config.dockerSocket, labels });
    const files = new DockerFiles({ folder: dockerFolder, labels });
    const { dockerSocket } = config;
    const namespaces = join(dirname(dockerSocket), 'docker/netns');
    extensions.defaultRuntime.set(new DockerRuntime({ docker, files, namespaces }));
    extensions.policyWarnings.push(() => [unprotected({ files, networks, config })]);
    /** Called while a container starts, before Docker gets its endpoint, and after `weir cut` has cut one off. */
    const onStarting = new Listeners();
    // Docker is expected if the user has configured its socket, if it owns a network, or if its socket exists
    const hasDocker = (): boolean =>
      dockerSocket !== DOCKER_SOCKET || networks.list().some(isOfDocker) || existsSync(dockerSocket);
    const status: Checks = {
      docker: () =>
        hasDocker()
          ? dockerStatus(docker, dockerSocket)
          : { state: 'ok', message: `not in use: ${dockerSocket} does not exist` },
    };
    return { docker, files, hasDocker, onStarting, status };
  },
});

/** Restores which labels of Docker's containers are their own, and which are those of their images. */
export const dockerLabelsSubsystem = defineSubsystem({
  name: "labels of Docker's containers",
  needs: [dockerSubsystem, endpointsSubsystem],
  open: ({ docker, endpoints }) => ({ restore: () => docker.labels.load(endpoints.containers()) }),
});

const VERSION_MS = 5_000;
/** The answer to IPAM on a host without Docker: no container exists, and none has a fixed address. */
const NO_CLAIMS: AddressClaims = { existing: new Set(), configured: new Set() };

/** Tells IPAM for which container Docker requests an address. */
export const dockerAddressesSubsystem = defineSubsystem({
  name: "addresses of Docker's containers",
  needs: [networksSubsystem, dockerSubsystem, endpointsSubsystem],
  open: ({ networks, addressEvents, docker, hasDocker, endpoints }) => {
    const claimants = new AddressClaimants({
      docker,
      folder: dockerFolder,
      networks,
      endpoints,
    });
    addressEvents.onRequest.add(async (subnet, containerName) =>
      hasDocker() ? claimants.find(subnet, containerName) : NO_CLAIMS,
    );
    // IPAM needs dockerd's version when a subnet is requested by its size.
    addressEvents.onSizedSubnet.add(() => withinMs(VERSION_MS, (signal) => docker.majorVersion(signal)));
    return { claimants, close: () => claimants.close() };
  },
});

/**
 * Provides weir's "own" networks, which exist without Docker (`ownNetworks`). For the networks of all runtimes, it also
 * provides their creation and removal (`networkSpecs`), and which of them have containers (`networkUsers`).
 */
export const ownNetworksSubsystem = defineSubsystem({
  name: 'own networks',
  needs: [
    clusterSubsystem,
    networksSubsystem,
    presetsSubsystem,
    dockerSubsystem,
    dockerAddressesSubsystem,
    endpointsSubsystem,
  ],
  open: ({
    log,
    cluster,
    networks,
    expectedNetworks,
    ipam,
    addressEvents,
    presets,
    docker,
    hasDocker,
    claimants,
    endpoints,
  }) => {
    const own = new OwnNetworks({
      networks,
      endpoints,
      ipam,
      isClustered: cluster !== undefined,
      presets: () => presets.refresh().then(() => presets.current),
      log: log.child('driver'),
    });
    // When Docker releases a pool, IPAM keeps it if another runtime still needs it.
    addressEvents.onRelease.add((subnet) => own.keeps(subnet));
    const isDockerRunning = (): boolean => docker.isWatching;
    const networkSpecs = new RuntimeNetworks({
      networks,
      own,
      docker: docker.networkSpecs,
      expected: expectedNetworks,
      hasDocker,
      isDockerRunning,
    });
    const networkUsers: ConfiguredContainers = {
      onRemoved: claimants.onRemoved,
      networks: () => {
        const ofDocker = hasDocker() ? claimants.networks() : [];
        const others = endpoints.list().filter((endpoint) => !isOfDocker(endpoint));
        return ofDocker && new Set([...ofDocker, ...others.map(({ networkId }) => networkId)]);
      },
    };
    const status: Checks = {
      networks: () => {
        const message = networks.nameConflicts().map(describeError).join('; ');
        return message === '' ? undefined : { state: 'warning', message };
      },
    };
    return { ownNetworks: own, networkSpecs, networkUsers, status };
  },
});

/** Warns about rules in labels of containers that can bypass them through another network. */
export function unprotected({
  files,
  networks,
  config,
}: {
  files: DockerFiles;
  networks: Networks;
  config: NetworkConfig;
}): string | undefined {
  if (config.policyLabels === 'off') return undefined;
  const names = files.unprotected((id) => networks.findAny(id) !== undefined);
  if (names.length === 0) return undefined;
  return `rules in labels do not apply on networks of other drivers: disconnect ${names.join(', ')} from them, or for a bridge run \`weir bridges on\``;
}
