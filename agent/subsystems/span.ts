/** The other hosts and their containers. Without a cluster, removes leaked state of a former one. */
import type { Subsystem } from '../../base/core/index.ts';
import { disconnect, openTraffic, Questions } from '../../features/span/index.ts';
import type { ClusterContainers, ClusterHosts } from '../../features/span/index.ts';
import { spanOptions } from '../cluster/span-options.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { encryptionSubsystem } from './encryption.ts';
import { hostHealthSubsystem } from './host-health.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { runtimeSubsystem } from './runtime.ts';
import { servicesSubsystem } from './services.ts';
import { storeSubsystem } from './store.ts';

export interface Span {
  /** Undefined on a single host. */
  containers: ClusterContainers | undefined;
  /** Undefined on a single host. */
  hosts: ClusterHosts | undefined;
  questions: Questions;
}

export const spanSubsystem = defineSubsystem({
  name: 'containers of the cluster',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    policyLabelsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    hostHealthSubsystem,
    encryptionSubsystem, // or packets to restored hosts would be sent in the clear meanwhile
    runtimeSubsystem,
  ],
  open: (inputs): Subsystem & Span => {
    const { config, cluster, datapath, health, policy, policyLabels, runtime } = inputs;
    const traffic =
      cluster === undefined || health === undefined
        ? { containers: undefined, hosts: undefined, restore: () => disconnect(datapath) }
        : openTraffic({
            ...spanOptions(inputs, inputs, cluster),
            health,
            routing: config.routing,
            aliasesOf: (container, network) => runtime.aliasesOf(container, network),
            hasPolicy: () => policy.isCaughtUp,
            onLabels: (labels) => void policyLabels.follow(policyLabels.rulesOf(labels)),
          });
    return { ...traffic, questions: new Questions(traffic.hosts) };
  },
});
