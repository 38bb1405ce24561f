/**
 * Lets weir's rules select Kubernetes pods. Rules match a container's identity labels, and all containers with the same
 * ones share a number, their identity. This file converts a pod's labels to that form: `app=web` becomes `k8s:app=web`,
 * where `k8s` is called the source. It also names the labels that weir adds, such as the namespace. The keys are
 * Cilium's, so that policies written for Cilium apply.
 *
 * Constants that end in `_KEY` lack the source `k8s:`; those that end in `_LABEL` have it.
 */
import { formatLabel, isLabelKey } from './label.ts';

/** The label source for pods. No other container has labels of this source. */
export const POD_SOURCE = 'k8s';
/** The network of all pods. */
export const POD_NETWORK = 'kubernetes';

export const POD_NAMESPACE_KEY = 'io.kubernetes.pod.namespace';
export const SERVICE_ACCOUNT_KEY = 'io.cilium.k8s.policy.serviceaccount';
/** The prefix for the keys of labels that a pod inherits from its namespace. */
export const NAMESPACE_LABEL_PREFIX = 'io.cilium.k8s.namespace.labels.';
/** The prefix of the key for a named port, followed by PROTOCOL.NAME. The label's value is the port number. */
export const NAMED_PORT_PREFIX = 'weir.port.';

/** The keys for the name and the kind of the workload that created the pod, such as a Deployment. */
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

/**
 * Whether this key has another value for each pod, run or rollout. Each value would need its own identity, so such
 * labels are part of identities only while a rule names the key.
 */
export function isChangingPodKey(key: string): boolean {
  return CHANGING.has(key);
}

/** The keys for namespace and workload with their source in front, as they appear in identities and selectors. */
export const POD_NAMESPACE_LABEL = `${POD_SOURCE}:${POD_NAMESPACE_KEY}`;
export const WORKLOAD_LABEL = `${POD_SOURCE}:${WORKLOAD_KEY}`;

/** Returns whether a container's name is that of a pod: NAMESPACE/POD. No runtime allows a slash in other names. */
export function isPodName(containerName: string): boolean {
  return containerName.includes('/');
}

export function namedPortKey(protocol: string, name: string): string {
  return `${NAMED_PORT_PREFIX}${protocol.toLowerCase()}.${name}`;
}

/** Returns whether weir itself sets the labels with this key. If a pod has its own label with the key, that is dropped. */
export function isDerivedPodKey(key: string): boolean {
  const prefixes = [NAMESPACE_LABEL_PREFIX, NAMED_PORT_PREFIX, 'io.cilium.k8s.policy.'];
  return DERIVED.has(key) || prefixes.some((prefix) => key.startsWith(prefix));
}

/**
 * Converts a pod's labels to identity labels of the form `k8s:key=value`. A key that changes per pod is kept only if
 * `isNamed` reports that a rule uses it. `isNamed` gets the key with its source.
 */
export function podIdentityLabels(
  labels: Readonly<Record<string, string>>,
  isNamed: (key: string) => boolean = () => true,
): string[] {
  return Object.entries(labels)
    .filter(([key]) => isLabelKey(key) && (!isChangingPodKey(key) || isNamed(`${POD_SOURCE}:${key}`)))
    .map(([key, value]) => formatLabel({ source: POD_SOURCE, key, value }));
}
