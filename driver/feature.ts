/**
 * The entry point through which the agent loads its support for Docker. It lists the subsystems, and the steps with
 * which `weir cleanup` removes weir's socket and networks from Docker. It also registers the API routes of
 * `weir network create` and `delete`, because these create and remove networks in Docker too.
 */
import { defineSubsystem, type Feature } from '../base/feature/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  networksSubsystem,
} from '../network/feature.ts';
import { NetworkCommands } from './network-routes.ts';
import { removeDockerNetworks } from './remove-networks.ts';
import type { DockerConfig } from './settings.ts';
import { ownNetworksSubsystem } from './subsystems/client.ts';
import { dockerEventsSubsystem } from './subsystems/events.ts';
import { dockerdSettingsSubsystem } from './subsystems/settings.ts';
import { CALLS_FOLDER, removeDockerSocket } from './subsystems/sockets.ts';

export { ownNetworksSubsystem, dockerSubsystem } from './subsystems/client.ts';
export { dockerPluginSubsystem } from './subsystems/sockets.ts';

export const networkCommandsSubsystem = defineSubsystem({
  name: 'commands on networks',
  needs: [
    extensionsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    endpointsSubsystem,
    ownNetworksSubsystem,
  ],
  open: (inputs) => {
    const networkCommands = new NetworkCommands(inputs);
    return { networkCommands, routes: networkCommands.routes() };
  },
});

export const dockerFeature: Feature<DockerConfig> = {
  subsystems: [networkCommandsSubsystem, dockerEventsSubsystem, dockerdSettingsSubsystem],
  async *cleanUp(config) {
    await removeDockerSocket(config);
    yield* removeDockerNetworks(config);
  },
  runFiles: [CALLS_FOLDER],
};
