/** Watches Docker for container names, missing labels, and endpoints that were removed without a call to the driver. */
import { backgroundTasks } from '../../base/core/index.ts';
import {
  checkDockerFiles,
  compareDockerPorts,
  compareDockerRules,
  GuestSync,
  LabelSync,
  Reconciler,
  releaseLostAddresses,
} from '../../driver/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerAddressesSubsystem } from './docker-addresses.ts';
import { dockerLabelsSubsystem } from './docker-labels.ts';
import { dockerServicesSubsystem } from './docker-services.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { guestsSubsystem } from './guests.ts';
import { networksSubsystem } from './networks.ts';
import { readySubsystem } from './ready.ts';
import { runtimeSubsystem } from './runtime.ts';

export const dockerEventsSubsystem = defineSubsystem({
  name: 'Docker events',
  needs: [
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
      onConnect: () => {
        states.handleConnect();
        labels.handleConnect();
        guests.handleConnect();
      },
      onContainerEvent: (event) => {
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
    return { serve, close, comparisons: [...rules, compareDockerPorts(inputs)] };
  },
});
