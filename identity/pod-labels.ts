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

export function namedPortKey(protocol: string, name: string): string {
  return `${NAMED_PORT_PREFIX}${protocol.toLowerCase()}.${name}`;
}

/** Whether weir sets the labels with this key. A pod's own label with it is dropped. */
export function isDerivedPodKey(key: string): boolean {
  const prefixes = [NAMESPACE_LABEL_PREFIX, NAMED_PORT_PREFIX, 'io.cilium.k8s.policy.'];
  return key === POD_NAMESPACE_KEY || prefixes.some((prefix) => key.startsWith(prefix));
}

/** Returns labels by key as `k8s:key=value`. Ignores invalid keys. */
export function podIdentityLabels(labels: Readonly<Record<string, string>>): string[] {
  return Object.entries(labels)
    .filter(([key]) => isLabelKey(key))
    .map(([key, value]) => formatLabel({ source: POD_SOURCE, key, value }));
}
