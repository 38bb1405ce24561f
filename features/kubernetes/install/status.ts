/** Reports what keeps this host from working as a part of Kubernetes. */
import type { api } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { KubernetesNode } from './nodes.ts';

const JOIN = 'run `weir cluster init` on one node, and `weir cluster join` on all others';
const INSTALL = 'run `weir kubernetes install` again';
const MAX_NAMED = 5;

export interface HostFacts {
  /** The running hosts of weir's cluster; undefined without one. */
  hosts: readonly { name: string; address: string }[] | 'unknown' | undefined;
  network: { pools: readonly string[]; isSpanned?: true } | undefined;
  /** The configuration that containerd uses in the folder of the installation; undefined if that folder is unknown. */
  configuration: { path: string; isOfWeir: boolean } | 'none' | undefined;
}

export interface NodeFacts extends HostFacts {
  /** Undefined on a host that only serves Services. */
  nodeName: string | undefined;
  /** Undefined until they are known. */
  nodes: readonly KubernetesNode[] | undefined;
  kubeProxy: string | undefined;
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
  const checks = nodeName === undefined ? [wayToPods] : [network, configuration, ownNode, otherNodes];
  const problems = [
    kubeProxy === undefined ? undefined : failure(kubeProxy),
    ...checks.map((check) => check(facts)),
  ];
  return problems.filter((problem) => problem !== undefined);
}

function failure(message: string): Problem {
  return ['failure', message];
}

function wayToPods(facts: NodeFacts): Problem | undefined {
  if (facts.hosts !== undefined && facts.network?.isSpanned === true) return undefined;
  return failure(
    "this host cannot reach pods: run `weir cluster join` with a token of a node's `weir cluster token`",
  );
}

function network(facts: NodeFacts): Problem | undefined {
  if (facts.network === undefined)
    return failure(`no pod can start without the network ${POD_NETWORK}: ${INSTALL}`);
  if (facts.network.isSpanned === true || (facts.nodes?.length ?? 0) < 2) return undefined;
  return failure(
    `the network ${POD_NETWORK} does not span the cluster: drain this node, run \`weir network delete ${POD_NETWORK}\`, and ${INSTALL}`,
  );
}

function configuration({ configuration: first }: NodeFacts): Problem | undefined {
  if (first === 'none') return failure(`no pod can start without the CNI configuration: ${INSTALL}`);
  if (first === undefined || first.isOfWeir) return undefined;
  return failure(`new pods get no policy, because containerd uses ${first.path}: remove it, and ${INSTALL}`);
}

function ownNode({ nodes, nodeName }: NodeFacts): Problem | undefined {
  if (nodes === undefined || nodes.some(({ name }) => name === nodeName)) return undefined;
  return ['warning', `Kubernetes has no node ${nodeName}: start kubelet, or ${INSTALL} with its --node-name`];
}

/** A node is a host of weir's cluster if it has its address or its name. */
function otherNodes({ nodes = [], nodeName, hosts }: NodeFacts): Problem | undefined {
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
      `${what} cannot be reached, because this host is in no cluster of weir: ${JOIN}`,
    ];
  return [
    'warning',
    `${what} may not be reachable, because no agent of weir's cluster runs there: start it, or run \`weir cluster join\` there`,
  ];
}
