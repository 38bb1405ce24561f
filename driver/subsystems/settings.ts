/**
 * An operator can configure defaults for bridge networks in dockerd, for example to bind published ports to 127.0.0.1.
 * weir applies them when it creates a network, so an older network can lack them and be more open than the operator
 * expects. This part of the agent registers the check with which `weir status` reports that. ../bridge-defaults.ts
 * makes the comparison.
 */
import { defineSubsystem } from '../../base/feature/index.ts';
import { isOfDocker } from '../../network/endpoint/index.ts';
import { networksSubsystem } from '../../network/feature.ts';
import { hasDefaults, unfollowedSettings } from '../bridge-defaults.ts';
import { driverName } from '../network-routes.ts';
import { dockerSubsystem } from './client.ts';

export const dockerdSettingsSubsystem = defineSubsystem({
  name: "dockerd's settings",
  needs: [networksSubsystem, dockerSubsystem],
  open: ({ config, networks, dockerd, docker }) => {
    const differences = async (signal: AbortSignal): Promise<string[]> => {
      if (config.scope === 'global' || !docker.isWatching) return [];
      const settings = dockerd.current();
      if (!hasDefaults(settings)) return [];
      const listed = (await docker.networks(signal)).flatMap(({ id, options = {} }) => {
        const network = networks.find(id);
        return network !== undefined && isOfDocker(network) ? { network, options } : [];
      });
      return unfollowedSettings(settings, listed, driverName());
    };
    return { comparisons: [{ name: "dockerd's settings", differences }] };
  },
});
