/**
 * Reads the Node objects of Kubernetes, and finds out which of them this host is. `weir kubernetes install` needs that
 * name, because the agent watches only the pods of its own node.
 */
import { UserError } from '../../../base/core/index.ts';
import type { Kind } from '../client/collection.ts';

export interface KubernetesNode {
  name: string;
  addresses: string[];
  isReady: boolean;
  /** Whether it is being deleted, so that load balancers should stop using it. */
  isLeaving?: true;
}

interface NodeObject {
  metadata: { name: string; deletionTimestamp?: string };
  spec?: { taints?: { key: string }[] };
  status?: {
    addresses?: { type: string; address: string }[];
    conditions?: { type: string; status: string }[];
  };
}

export const NODES: Kind<KubernetesNode> = {
  name: 'nodes',
  path: '/api/v1/nodes',
  reduce(object) {
    const { metadata, spec, status: { addresses = [], conditions = [] } = {} } = object as NodeObject;
    const isTainted = spec?.taints?.some(({ key }) => key === 'ToBeDeletedByClusterAutoscaler') === true;
    return {
      name: metadata.name,
      addresses: addresses.flatMap(({ type, address }) => (type.endsWith('IP') ? address : [])),
      isReady: conditions.some(({ type, status }) => type === 'Ready' && status === 'True'),
      ...((isTainted || metadata.deletionTimestamp !== undefined) && { isLeaving: true }),
    };
  },
};

const NODE_NAME = /^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$/;

/**
 * Returns the name of this host's node: `given`, else the node with one of its addresses, else the host's name. Any name
 * is possible while Kubernetes has no node. Throws UserError KUBERNETES_NODE_NAME.
 */
export function chooseNodeName(
  nodes: readonly KubernetesNode[],
  host: { name: string; addresses: readonly string[] },
  given: string | undefined,
): string {
  // The names of the nodes that have an address of this host.
  const own = nodes.flatMap(({ name, addresses }) =>
    addresses.some((each) => host.addresses.includes(each)) ? name : [],
  );
  const name = given ?? (own.length === 1 ? own[0] : undefined) ?? host.name.toLowerCase();
  const refuse = (message: string): UserError =>
    new UserError('KUBERNETES_NODE_NAME', message, {
      hint:
        own.length > 0
          ? `this host has the address of a node: write --node-name ${own.join(' or ')}`
          : 'start kubelet first, and give its name in `kubectl get nodes` with --node-name',
    });
  if (!NODE_NAME.test(name)) throw refuse(`${JSON.stringify(name)} is not possible as the name of a node`);
  if (nodes.length === 0 || own.includes(name)) return name;
  const node = nodes.find((each) => each.name === name);
  if (node === undefined) throw refuse(`Kubernetes has no node ${name}`);
  // kubelet reports no address until a cloud provider has initialized the node
  if (node.addresses.length === 0 && own.length === 0) return name;
  throw refuse(
    `node ${name} is another host${node.addresses.length > 0 ? `, at ${node.addresses.join(', ')}` : ''}`,
  );
}
