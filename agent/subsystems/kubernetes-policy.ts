/** The policy objects of Kubernetes, on a host that is a node. */
import type { Subsystem } from '../../base/core/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import type { Policies } from '../../features/kubernetes/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { kubernetesSubsystem } from './kubernetes.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';

export const kubernetesPolicySubsystem = defineSubsystem({
  name: 'policy of Kubernetes',
  needs: [
    kubernetesSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    policySubsystem, // imported rules have the first numbers
  ],
  open: (inputs): Subsystem & { kubernetesPolicy: Policies | undefined } => {
    const { kubernetes, supervisor, networks, datapath, policyLabels, proxyCheck } = inputs;
    if (kubernetes?.nodeName === undefined) return { kubernetesPolicy: undefined };
    const policies = new kubernetes.code.Policies({
      view: kubernetes.view,
      enforcement: datapath.enforcement,
      capacity: datapath.policyMap.capacity,
      podSubnets: () => networks.list().flatMap(({ name, pools }) => (name === POD_NETWORK ? pools : [])),
      hostAddresses: () => datapath.ipcache.sources.host,
      requireProxy: (rules) => proxyCheck.require(rules),
      useLabels: (rules) => policyLabels.follow(rules),
    });
    networks.onChange.add(() => policies.wake());
    datapath.ipcache.onHost.add(() => policies.wake());
    return {
      kubernetesPolicy: policies,
      status: { 'kubernetes-policy': () => policies.status() },
      restore: () => policies.update(),
      serve: () => policies.start(supervisor),
      close: () => policies.stop(),
    };
  },
});
