/** Checks that this host can work as a part of Kubernetes. */
import type { Checks } from '../../base/core/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import type { HostFacts } from '../../features/kubernetes/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { cniFilesSubsystem } from './cni-files.ts';
import { kubernetesSubsystem } from './kubernetes.ts';
import { ownNetworksSubsystem } from './own-networks.ts';

export const kubernetesNodeSubsystem = defineSubsystem({
  name: 'node of Kubernetes',
  needs: [kubernetesSubsystem, clusterSubsystem, ownNetworksSubsystem, cniFilesSubsystem],
  open: ({ kubernetes, cluster, ownNetworks, cniInstaller }) => {
    const kubernetesFacts = (confDir?: string): HostFacts => ({
      hosts: cluster && (cluster.nodes.isKnown ? cluster.nodes.list() : 'unknown'),
      network: ownNetworks.named(POD_NETWORK),
      configuration:
        confDir === undefined ? undefined : (cniInstaller.defaultIn(confDir, POD_NETWORK) ?? 'none'),
    });
    const status: Checks = {};
    if (kubernetes !== undefined) {
      const { view, code, nodeName, confDir } = kubernetes;
      const watched = nodeName === undefined ? undefined : view.watch(code.NODES);
      status['kubernetes-node'] = () => {
        const nodes = watched?.isKnown === true ? [...watched.entries()].map(([, node]) => node) : undefined;
        return code.nodeStatus({
          ...kubernetesFacts(confDir),
          nodeName,
          nodes,
          kubeProxy: code.findKubeProxy(),
        });
      };
    }
    return { kubernetesFacts, status };
  },
});
