/** The identity labels of a pod of Kubernetes. Keys are those of Cilium, and are given without their source. */
import { formatLabel, isLabelKey } from './label.ts';

/** Only pods have labels of this source. */
export const POD_SOURCE = 'k8s';
/** The network of all pods. */
export const POD_NETWORK = 'kubernetes';

export const POD_NAMESPACE_KEY = 'io.kubernetes.pod.namespace';
export const SERVICE_ACCOUNT_KEY = 'io.cilium.k8s.policy.serviceaccount';
/** Precedes the key of each label of the pod's namespace. */
export const NAMESPACE_LABEL_PREFIX = 'io.cilium.k8s.namespace.labels.';
/** Precedes PROTOCOL.NAME of a named port. The label's value is the number. */
export const NAMED_PORT_PREFIX = 'weir.port.';

/** The name and the kind of what has created the pod, such as a Deployment. */
export const WORKLOAD_KEY = 'weir.workload';
export const WORKLOAD_KIND_KEY = 'weir.workload-kind';

const DERIVED = new Set([POD_NAMESPACE_KEY, WORKLOAD_KEY, WORKLOAD_KIND_KEY]);

/** Controllers give these labels another value for each pod, run or rollout. */
const CHANGING = new Set([
  'apps.kubernetes.io/pod-index',
  'batch.kubernetes.io/controller-uid',
  'batch.kubernetes.io/job-completion-index',
  'batch.kubernetes.io/job-name',
  'controller-revision-hash',
  'controller-uid',
  'job-name',
  'pod-template-generation',
  'pod-template-hash',
  'statefulset.kubernetes.io/pod-name',
]);

/** Whether labels with this key are part of identities only while a rule names the key. */
export function isChangingPodKey(key: string): boolean {
  return CHANGING.has(key);
}

/** The same with their source, as identities and selectors have them. */
export const POD_NAMESPACE_LABEL = `${POD_SOURCE}:${POD_NAMESPACE_KEY}`;
export const WORKLOAD_LABEL = `${POD_SOURCE}:${WORKLOAD_KEY}`;

/** Whether a container is a pod, whose name is NAMESPACE/POD. No runtime allows a slash in the name of another one. */
export function isPodName(containerName: string): boolean {
  return containerName.includes('/');
}

export function namedPortKey(protocol: string, name: string): string {
  return `${NAMED_PORT_PREFIX}${protocol.toLowerCase()}.${name}`;
}

/** Whether weir sets the labels with this key. A pod's own label with it is dropped. */
export function isDerivedPodKey(key: string): boolean {
  const prefixes = [NAMESPACE_LABEL_PREFIX, NAMED_PORT_PREFIX, 'io.cilium.k8s.policy.'];
  return DERIVED.has(key) || prefixes.some((prefix) => key.startsWith(prefix));
}

/** Returns labels by key as `k8s:key=value`. `isNamed` tells whether a rule names a changing key, given with its source. */
export function podIdentityLabels(
  labels: Readonly<Record<string, string>>,
  isNamed: (key: string) => boolean = () => true,
): string[] {
  return Object.entries(labels)
    .filter(([key]) => isLabelKey(key) && (!isChangingPodKey(key) || isNamed(`${POD_SOURCE}:${key}`)))
    .map(([key, value]) => formatLabel({ source: POD_SOURCE, key, value }));
}
