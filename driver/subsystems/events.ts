/**
 * Defines the two subsystems (parts that the agent starts and stops) that follow Docker's events. The calls to a
 * network driver do not say whether a container is healthy or paused, and the agent can miss calls while it is down. So
 * one subsystem tracks which containers can be backends of services, and the other keeps weir's endpoints and labels in
 * line with Docker's.
 */
import { backgroundTasks } from '../../base/core/index.ts';
import { defineSubsystem } from '../../base/feature/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  guestsSubsystem,
  networksSubsystem,
  readySubsystem,
  runtimeSubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { ContainerStates } from '../client/container-states.ts';
import { GuestSync } from '../client/guest-sync.ts';
import { LabelSync } from '../client/label-sync.ts';
import { releaseLostAddresses } from '../client/lost-addresses.ts';
import { Reconciler } from '../client/reconciler.ts';
import { readSwarmServices } from '../client/swarm-services.ts';
import {
  compareDockerPorts,
  compareDockerRules,
  compareInterfaceNames,
  compareRestarts,
} from '../comparisons.ts';
import { checkDockerFiles } from '../files/docker-files-check.ts';
import { dockerAddressesSubsystem, dockerLabelsSubsystem, dockerSubsystem } from './client.ts';
import { dockerPluginSubsystem } from './sockets.ts';

/** The events of a container after which Docker's DNS server can have other names. */
const NAMING = new Set(['create', 'start', 'die', 'rename', 'destroy']);

/**
 * Gives weir's services (load balancers) what Docker knows: the states of their containers, and the virtual addresses
 * of a swarm.
 */
export const dockerServicesSubsystem = defineSubsystem({
  name: 'states of services',
  needs: [
    dockerSubsystem,
    extensionsSubsystem,
    servicesSubsystem,
    dockerPluginSubsystem, // dockerd answers only after the plugin has answered its calls
  ],
  open: ({ config, supervisor, docker, files, services, extensions }) => {
    const ofDocker = (ids: readonly string[]): string[] =>
      ids.filter((id) => extensions.otherRuntime.value?.hasContainer(id) !== true);
    const states = new ContainerStates({
      docker,
      runsWithoutHealthCheck: (id) => files.runsWithoutHealthCheck(id),
      hasEnded: (id) => files.hasEnded(id),
      containers: () => ofDocker(services.containers()),
      isChanging: () => services.isChanging,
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

/** Watches Docker for container names, missing labels, and endpoints that were removed without a call to the driver. */
export const dockerEventsSubsystem = defineSubsystem({
  name: 'Docker events',
  needs: [
    extensionsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    guestsSubsystem,
    dockerLabelsSubsystem,
    dockerAddressesSubsystem,
    dockerServicesSubsystem,
    readySubsystem, // it starts and removes endpoints as the plugin does
  ],
  open: (inputs) => {
    const { log, supervisor, docker, hasDocker, files, claimants, networks, endpoints, ipam, states } =
      inputs;
    const guests = new GuestSync(inputs);
    const labels = new LabelSync({ docker, labels: docker.labels, supervisor, log: log.child('driver') });
    const reconciler = new Reconciler({
      docker,
      hasDocker,
      networks,
      endpoints,
      isBridged: (id) => inputs.extensions.isBridged.value?.(id) === true,
      onConnect: () => {
        files.noteChange();
        states.handleConnect();
        labels.handleConnect();
        guests.handleConnect();
      },
      onNetworkEvent: () => files.noteChange(),
      onContainerEvent: (event) => {
        if (NAMING.has(event.action)) files.noteChange();
        void guests.handleEvent(event);
        states.handleEvent(event);
        claimants.handleEvent(event);
        void labels.handleEvent(event);
      },
      isGuest: (id) => inputs.guests.all().some(({ guest }) => guest.id === id),
      onEndpointLost: ({ ipv4, ipv6 }) => ipam.releaseLost([ipv4, ipv6]),
      log: log.child('driver'),
      supervisor,
    });
    const tasks = backgroundTasks(supervisor, [
      checkDockerFiles({ docker, files }),
      releaseLostAddresses({ docker, hasDocker, ipam, endpoints, log: log.child('ipam') }),
    ]);
    const serve = (): void => {
      reconciler.start();
      void tasks.serve();
    };
    const close = async (): Promise<void> => {
      await tasks.close();
      await reconciler.stop();
      await Promise.all([labels.stop(), guests.stop()]);
    };
    const rules =
      inputs.config.policyLabels === 'off' ? [] : [compareDockerRules(inputs, () => guests.sync())];
    return {
      serve,
      close,
      comparisons: [
        ...rules,
        compareDockerPorts(inputs),
        compareInterfaceNames(inputs),
        compareRestarts(inputs),
      ],
    };
  },
});
