/**
 * Finds what keeps this host from working as a part of Kubernetes, such as a missing CNI configuration or a running
 * kube-proxy. Each problem is a message with its remedy, for the line `kubernetes-node` of `weir status` and for the
 * warnings of `weir kubernetes install`. The caller collects the facts.
 *
 * "Cluster" here means weir's own cluster of agents, which is separate from Kubernetes'. A node must be in it too, or
 * pods on different nodes cannot reach each other.
 */
import type { api } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { Remedies } from '../remedies.ts';
import type { KubernetesNode } from './nodes.ts';

const MAX_NAMED = 5;

export interface HostFacts {
  /** The running hosts of weir's cluster; undefined without a cluster, and 'unknown' until the agent has read them. */
  hosts: readonly { name: string; address: string }[] | 'unknown' | undefined;
  /** The pods' network, if it exists. `isSpanned` means that it is cluster-wide. */
  network: { pools: readonly string[]; isSpanned?: true } | undefined;
  /**
   * The first CNI configuration in the installation's folder, which is the one that containerd uses. It is 'none' if
   * the folder has none, and undefined if the folder is unknown.
   */
  configuration: { path: string; isOfWeir: boolean } | 'none' | undefined;
  remedies: Remedies;
}

export interface NodeFacts extends HostFacts {
  /** Undefined on a host that only serves Services. */
  nodeName: string | undefined;
  /** The nodes of Kubernetes; undefined until they are known. */
  nodes: readonly KubernetesNode[] | undefined;
  /** The message about a kube-proxy that runs or has left rules; undefined if there is none. */
  kubeProxy: string | undefined;
  /** Why the runtime cannot call weir, if that is known. */
  runtimeProblem?: string | undefined;
}

type Problem = [state: 'warning' | 'failure', message: string];

export function nodeStatus(facts: NodeFacts): api.Component {
  const problems = findNodeProblems(facts);
  if (problems.length === 0) {
    const { nodeName, network } = facts;
    const role = nodeName === undefined ? 'no node, only Services' : `node ${nodeName}`;
    return { state: 'ok', message: `${role}; pods are in ${network?.pools.join(', ')}` };
  }
  return {
    state: problems.some(([state]) => state === 'failure') ? 'failure' : 'warning',
    message: problems.map(([, message]) => message).join('; '),
  };
}

export function findNodeProblems(facts: NodeFacts): Problem[] {
  const { kubeProxy, nodeName } = facts;
  const checks =
    nodeName === undefined ? [pathToPods] : [network, configuration, runtime, ownNode, otherNodes];
  const problems = [
    kubeProxy === undefined ? undefined : failure(kubeProxy),
    ...checks.map((check) => check(facts)),
  ];
  return problems.filter((problem) => problem !== undefined);
}

/** Returns why new pods cannot start with weir, with the remedy. */
export function podObstacle(facts: NodeFacts): string | undefined {
  return (
    (facts.network === undefined ? network(facts) : undefined) ??
    configuration(facts) ??
    runtime(facts)
  )?.[1];
}

function failure(message: string): Problem {
  return ['failure', message];
}

/** Checks a host that is not a node. It reaches pods only if it is in weir's cluster and has their network. */
function pathToPods(facts: NodeFacts): Problem | undefined {
  if (facts.hosts !== undefined && facts.network?.isSpanned === true) return undefined;
  return failure(
    "this host cannot reach pods: run `weir cluster join` with a token of a node's `weir cluster token`",
  );
}

function network(facts: NodeFacts): Problem | undefined {
  const { installAgain } = facts.remedies;
  if (facts.network === undefined)
    return failure(`no pod can start without the network ${POD_NETWORK}: ${installAgain}`);
  if (facts.network.isSpanned === true || (facts.nodes?.length ?? 0) < 2) return undefined;
  return failure(
    `the network ${POD_NETWORK} does not span the cluster: drain this node, run \`weir network delete ${POD_NETWORK}\`, and ${installAgain}`,
  );
}

function configuration({ configuration: first, remedies: { installAgain } }: NodeFacts): Problem | undefined {
  if (first === 'none') return failure(`no pod can start without the CNI configuration: ${installAgain}`);
  if (first === undefined || first.isOfWeir) return undefined;
  return failure(
    `new pods get no policy, because containerd uses ${first.path}: remove it, and ${installAgain}`,
  );
}

function runtime({ runtimeProblem }: NodeFacts): Problem | undefined {
  return runtimeProblem === undefined ? undefined : failure(runtimeProblem);
}

function ownNode({ nodes, nodeName, remedies }: NodeFacts): Problem | undefined {
  if (nodes === undefined || nodes.some(({ name }) => name === nodeName)) return undefined;
  return ['warning', `Kubernetes has no node ${nodeName}: start kubelet, or ${remedies.installWithNodeName}`];
}

/** Reports nodes that are not in weir's cluster. A node matches a host that has its address or its name. */
function otherNodes({ nodes = [], nodeName, hosts, remedies }: NodeFacts): Problem | undefined {
  if (hosts === 'unknown') return undefined; // the line `kvstore` reports if that lasts
  const known = new Set(hosts?.flatMap(({ name, address }) => [name, address]));
  const missing = nodes.filter(
    ({ name, addresses }) => name !== nodeName && ![name, ...addresses].some((each) => known.has(each)),
  );
  if (missing.length === 0) return undefined;
  const names = missing.slice(0, MAX_NAMED).map(({ name }) => name);
  const what = `pods on ${names.join(', ')}${missing.length > MAX_NAMED ? ', …' : ''}`;
  if (hosts === undefined)
    return [
      missing.some(({ isReady }) => isReady) ? 'failure' : 'warning',
      `${what} cannot be reached, because this host is in no cluster of weir: ${remedies.createCluster}`,
    ];
  return [
    'warning',
    `${what} may not be reachable, because no agent of weir's cluster runs there: ${remedies.startOrJoin}`,
  ];
}
