/** Gives services what Docker knows: the states of their containers, and the virtual addresses of a swarm. */
import { backgroundTasks } from '../../base/core/index.ts';
import { ContainerStates, readSwarmServices } from '../../driver/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { dockerPluginSubsystem } from './docker-plugin.ts';
import { dockerSubsystem } from './docker.ts';
import { runtimeSubsystem } from './runtime.ts';
import { servicesSubsystem } from './services.ts';

export const dockerServicesSubsystem = defineSubsystem({
  name: 'states of services',
  needs: [
    dockerSubsystem,
    runtimeSubsystem,
    servicesSubsystem,
    dockerPluginSubsystem, // dockerd answers only after the plugin has answered its calls
  ],
  open: ({ config, supervisor, docker, files, services, attachmentTable }) => {
    const ofDocker = (ids: readonly string[]): string[] =>
      ids.filter((id) => !attachmentTable.hasContainer(id));
    const states = new ContainerStates({
      docker,
      isUsable: (id) => files.isUsable(id),
      hasEnded: (id) => files.hasEnded(id),
      containers: () => ofDocker(services.containers()),
      stateOf: (id) => services.containerState(id),
      onState: (id, state) => services.setContainerState(id, state),
    });
    services.onNewBackends.add((ids) => states.refresh(ofDocker(ids)));
    const tasks = [states.task()];
    // Docker has virtual addresses only on networks whose driver has global scope.
    if (config.scope === 'global')
      tasks.push(
        readSwarmServices({
          docker,
          networks: () => services.unreportedNetworks(),
          onServices: (networkId, found) => services.setVirtualServices(networkId, found),
        }),
      );
    return { states, restore: () => states.excludeEnded(), ...backgroundTasks(supervisor, tasks) };
  },
});
