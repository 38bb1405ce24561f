/**
 * Names the client or server of a recorded connection (a "peer" of a flow) for filters, metrics and the API of Hubble,
 * Cilium's tool for flows. Hubble's terms come from Kubernetes: pod, workload and cluster. For a real pod, weir's
 * `containerName` is NAMESPACE/NAME.
 *
 * The command line uses this file too, so it imports only types.
 */
import type { api } from '../base/core/index.ts';

const WORKLOAD_KIND = 'k8s:weir.workload-kind=';

/** Returns the name of a container; that of a pod without its namespace. */
export function barePodName({ containerName }: api.FlowPeer): string | undefined {
  return containerName?.slice(containerName.indexOf('/') + 1);
}

/** Returns what has created a pod, such as Deployment, or Service for a container. */
export function workloadKind({ labels }: api.FlowPeer): string {
  return labels.find((label) => label.startsWith(WORKLOAD_KIND))?.slice(WORKLOAD_KIND.length) ?? 'Service';
}

/** Returns NAME@CLUSTER for a name in another cluster. */
export function inCluster(name: string, cluster: string | undefined): string {
  return cluster === undefined ? name : `${name}@${cluster}`;
}

/** Returns the cluster of a container. A container of this cluster has one only if the flow was recorded in a mesh. */
export function peerClusterName(peer: api.FlowPeer, flow: api.Flow): string | undefined {
  return peer.cluster ?? (peer.containerName === undefined ? undefined : flow.cluster);
}
