/**
 * Connects the setup of a Kubernetes node to the agent. It provides the API routes of `weir kubernetes install` and
 * `uninstall`, and collects the facts from which the line `kubernetes-node` of `weir status` shows why pods would not
 * work. It also describes the node to the Helm chart's pod (daemon-set/), which uses that to report its readiness and
 * to form or recover weir's cluster.
 *
 * `cluster` is always weir's own cluster, not Kubernetes'. `kubernetes` is undefined until weir is installed for
 * Kubernetes, and `kubernetes.code` has the exports of index.ts. The "runtime" is kubelet's container runtime, and
 * "remedies" are the texts that tell a user how to fix a problem.
 */
import { createHash } from 'node:crypto';
import type { api, Checks, Routes } from '../../base/core/index.ts';
import { defineSubsystem, type InputsOf } from '../../base/feature/index.ts';
import { POD_NETWORK } from '../../base/identity/index.ts';
import { clusterSubsystem } from '../../cluster/feature.ts';
import { addressIn, storedPolicyRevision } from '../../cluster/index.ts';
import { networkCommandsSubsystem, ownNetworksSubsystem } from '../../driver/feature.ts';
import { datapathSubsystem, endpointsSubsystem, policySubsystem } from '../../network/feature.ts';
import { cniFilesSubsystem } from '../cni/feature.ts';
import type { RuntimeFolders } from '../cni/index.ts';
import type { HostFacts, NodeFacts } from './index.ts';
import { CHART_REMEDIES, ownRemedies, type Remedies } from './remedies.ts';
import { kubernetesRoutes, loadCode } from './routes.ts';
import { type Kubernetes, kubernetesFolder, kubernetesSubsystem } from './view-subsystem.ts';

const ID_LENGTH = 16;
const NEEDS = [
  kubernetesSubsystem,
  clusterSubsystem,
  datapathSubsystem,
  endpointsSubsystem,
  policySubsystem,
  ownNetworksSubsystem,
  networkCommandsSubsystem,
  cniFilesSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const kubernetesNodeSubsystem = defineSubsystem({
  name: 'node of Kubernetes',
  needs: NEEDS,
  open: (inputs) => {
    const { config, kubernetes } = inputs;
    let lastFolders: RuntimeFolders | undefined;
    // keep the last result while the runtime does not answer, so that a reported failure does not flap
    const runtime = async (): Promise<RuntimeFolders | undefined> =>
      (lastFolders = (await (await loadCode()).findRuntimeFolders()) ?? lastFolders);
    const status: Checks = {};
    if (kubernetes !== undefined) status['kubernetes-node'] = nodeCheck(inputs, kubernetes, runtime);
    const routes: Routes = {
      ...kubernetesRoutes({
        ...inputs,
        folder: kubernetesFolder(config),
        kubernetesFacts: (confDir) => hostFacts(inputs, confDir, ownRemedies()),
      }),
      getKubernetesNode: async () => describeNode(inputs, await runtime()),
    };
    return { routes, status };
  },
});

function hostFacts(
  { cluster, ownNetworks, cniInstaller }: Inputs,
  confDir: string | undefined,
  remedies: Remedies,
): HostFacts {
  return {
    remedies,
    hosts: cluster && (cluster.nodes.isKnown ? cluster.nodes.list() : 'unknown'),
    network: ownNetworks.named(POD_NETWORK),
    configuration:
      confDir === undefined ? undefined : (cniInstaller.defaultIn(confDir, POD_NETWORK) ?? 'none'),
  };
}

function nodeFacts(
  inputs: Inputs,
  { code, nodeName, confDir }: Kubernetes,
  runtime: RuntimeFolders | undefined,
  remedies: Remedies,
): NodeFacts {
  const runtimeProblem = runtime && code.runtimeProblem(runtime, confDir, remedies);
  return {
    ...hostFacts(inputs, confDir, remedies),
    nodeName,
    runtimeProblem,
    nodes: undefined,
    kubeProxy: undefined,
  };
}

function nodeCheck(
  inputs: Inputs,
  kubernetes: Kubernetes,
  runtime: () => Promise<RuntimeFolders | undefined>,
): () => Promise<api.Component> {
  const { view, code, nodeName } = kubernetes;
  const watched = nodeName === undefined ? undefined : view.watch(code.NODES);
  const remedies = ownRemedies();
  return async () => {
    return code.nodeStatus({
      ...nodeFacts(inputs, kubernetes, nodeName === undefined ? undefined : await runtime(), remedies),
      nodes: watched?.isKnown === true ? [...watched.entries()].map(([, node]) => node) : undefined,
      kubeProxy: code.findKubeProxy(),
    });
  };
}

/** Describes the node for the chart's pod, so an obstacle always has the remedy for users of the chart. */
async function describeNode(
  inputs: Inputs,
  runtime: RuntimeFolders | undefined,
): Promise<api.KubernetesNodeState> {
  const { kubernetes } = inputs;
  const [binDir] = runtime?.binDirs ?? [];
  const obstacle =
    kubernetes?.nodeName === undefined
      ? undefined
      : kubernetes.code.podObstacle(nodeFacts(inputs, kubernetes, runtime, CHART_REMEDIES));
  const cluster = describeCluster(inputs);
  return {
    ...(binDir !== undefined && { binDir }),
    ...(obstacle !== undefined && { obstacle }),
    // etcd continues to receive changes while the agent is stopped
    policyRevision: Math.max(inputs.policy.revision, await storedPolicyRevision(inputs)),
    ...(cluster && { cluster }),
  };
}

/**
 * Describes the agent's cluster. Its ID is a hash of the cluster's CA certificate as of the agent's start, even while a
 * command changes the files. `voters` are the hosts that run etcd. Undefined without a cluster, or with an external
 * etcd.
 */
function describeCluster({
  config,
  cluster,
  managed,
  datapath,
}: Inputs): api.KubernetesNodeCluster | undefined {
  const authority = cluster?.access.certificates?.authority;
  if (cluster === undefined || authority === undefined || config.kvstore === 'etcd') return undefined;
  const { address, urls = [] } = managed.membership ?? {};
  const hosts = new Map([...datapath.hosts.list()].map(([name, path]) => [path.address, name]));
  if (address !== undefined) hosts.set(address, cluster.node);
  return {
    id: createHash('sha256').update(authority.toString().trim()).digest('hex').slice(0, ID_LENGTH),
    host: cluster.node,
    hosts: [cluster.node, ...datapath.hosts.list().keys()].toSorted(),
    // an address without a host is that of an evicted member
    voters: urls.flatMap((url) => hosts.get(addressIn(url)) ?? []),
  };
}
