/**
 * Connects Kubernetes support to the agent, with which weir is the network plugin of a node. This file lists the
 * feature's subsystems, and defines two of them: one enforces Kubernetes' policy objects, and one keeps the labels of
 * pods current. Both do nothing on a host that is not a node.
 *
 * Every agent loads this file, but the rest of the feature (index.ts) is loaded only on a host that uses Kubernetes.
 * There, `kubernetesSubsystem` provides its exports as `kubernetes.code`, so this file imports only types from it.
 */
import { rmSync } from 'node:fs';
import type { Subsystem, Task } from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  enforcementSubsystem,
  extensionsSubsystem,
  networksSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  presetsSubsystem,
} from '../../network/feature.ts';
import { attachmentsSubsystem } from '../cni/feature.ts';
import { kubernetesNodeSubsystem } from './node-subsystem.ts';
import { podNetworkSubsystem } from './pods/network.ts';
import type { Policies } from './policy/policies.ts';
import { kubernetesServicesSubsystem } from './services/subsystem.ts';
import { kubernetesFolder, kubernetesSubsystem } from './view-subsystem.ts';

export { kubernetesRoutes } from './routes.ts';

/** The policy objects of Kubernetes, on a host that is a node. */
export const kubernetesPolicySubsystem = defineSubsystem({
  name: 'policy of Kubernetes',
  needs: [
    kubernetesSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    extensionsSubsystem,
    policySubsystem, // imported rules have the first numbers
  ],
  precedes: [endpointsSubsystem],
  open: (inputs): Subsystem & { kubernetesPolicy: Policies | undefined } => {
    const { kubernetes, supervisor, networks, datapath, policyLabels, extensions } = inputs;
    if (kubernetes?.nodeName === undefined) return { kubernetesPolicy: undefined };
    const policies = new kubernetes.code.Policies({
      view: kubernetes.view,
      enforcement: datapath.enforcement,
      capacity: datapath.policyMap.capacity,
      podSubnets: () => networks.list().flatMap(({ name, pools }) => (name === POD_NETWORK ? pools : [])),
      hostAddresses: () => datapath.ipcache.sources.host,
      requireProxy: (rules) => extensions.requestProxy.value?.require(rules),
      declaredBy: (labels) => policyLabels.rulesOf(labels),
      useLabels: (rules) => policyLabels.follow(rules),
    });
    // A pod gets a label for each `ipBlock` that contains its address (policy/ip-blocks.ts).
    extensions.addressLabels.push((labels, addresses) => policies.addressLabels(labels, addresses));
    extensions.beforeCommit.push(() => policies.review());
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

const MAX_RETRY_MS = 5_000;

/** The pods of a Kubernetes node: their labels for the CNI plugin, and later changes of them. */
export const kubernetesPodsSubsystem = defineSubsystem({
  name: 'pods of Kubernetes',
  needs: [
    kubernetesSubsystem,
    kubernetesPolicySubsystem,
    presetsSubsystem,
    datapathSubsystem,
    endpointsSubsystem,
    enforcementSubsystem,
    attachmentsSubsystem,
  ],
  open: (inputs): Subsystem => {
    const { kubernetes, supervisor, datapath, endpoints, presets } = inputs;
    if (kubernetes?.nodeName === undefined) return {};
    const { code, view, nodeName } = kubernetes;
    const hasPolicy = (): boolean => inputs.kubernetesPolicy?.isKnown === true;
    const pods = new code.Pods({
      view,
      nodeName,
      endpoints,
      onEndpoint: datapath.endpoints.onChange,
      presets,
      hasPolicy,
      ignoresRules: inputs.config.policyLabels === 'off',
    });
    let task: Task | undefined;
    pods.onChange.add(() => task?.wake());
    // an object may change while its pod starts
    datapath.onActivated.add(async () => task?.wake());
    datapath.onRemoving.add(() => task?.wake());
    inputs.podSources.push(pods);
    return {
      restore: () => inputs.kubernetesPolicy?.onBlocks.add(() => updatePods(endpoints)),
      status: { 'kubernetes-pods': () => pods.status() },
      serve: () => {
        const run = (): Promise<void> => pods.update();
        task = supervisor.start({
          name: 'update the labels of pods',
          run,
          maxRetryMs: MAX_RETRY_MS,
          isVital: true,
        });
      },
      close: () => task?.stop(),
    };
  },
});

/**
 * Updates the identities of all pods, because their `ipBlock` labels may have changed. One that fails does not hold up
 * the others.
 */
async function updatePods(endpoints: Endpoints): Promise<void> {
  const pods = endpoints.list().filter(({ network }) => network === POD_NETWORK);
  const sandboxes = pods.flatMap(({ ipv4, ipv6 }) => endpoints.sandboxOf(ipv4 || ipv6) ?? []);
  await Promise.all(sandboxes.map((sandbox) => endpoints.updateSandbox(sandbox)));
}

export const kubernetesFeature: Feature = {
  subsystems: [
    kubernetesServicesSubsystem,
    kubernetesPodsSubsystem,
    podNetworkSubsystem,
    kubernetesNodeSubsystem,
  ],
  cleanUp: async (config) => rmSync(kubernetesFolder(config), { recursive: true, force: true }),
};
