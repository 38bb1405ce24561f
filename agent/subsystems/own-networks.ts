/** Networks without Docker, and what the cluster needs to know about the networks of all runtimes. */
import { type Checks, describeError } from '../../base/core/index.ts';
import { isOfDocker, OwnNetworks, RuntimeNetworks } from '../../network/endpoint/index.ts';
import type { ConfiguredContainers } from '../../features/span/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { dockerAddressesSubsystem } from './docker-addresses.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { networksSubsystem } from './networks.ts';
import { presetsSubsystem } from './presets.ts';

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
