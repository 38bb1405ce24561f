/**
 * Lets `weir policy import` apply policies that were written for Kubernetes to Docker containers, by translating their
 * label selectors. A pod's labels become a container's, and a namespace becomes the Docker network of the same name.
 * For example, `k8s:io.kubernetes.pod.namespace: shop` becomes `weir:network: shop`. Labels that no container can have
 * are refused, because the selector would silently match nothing.
 */
import { NETWORK_LABEL } from '../../base/identity/index.ts';
import { type Field, quote } from './field.ts';
import { readSelector } from './selector.ts';
import { DNS_NAMESPACES } from '../resolve/cluster-dns.ts';
import type { LabelSelector } from '../rule.ts';

/** The label that Kubernetes gives each namespace for its name. weir translates a namespace to the Docker network. */
const NAMESPACE_NAME = 'kubernetes.io/metadata.name';
/** Other labels in which administrators often repeat the name of a namespace. */
const NAME_COPIES = ['name', 'namespace', 'kubernetes.io/name'];
const POD_NAMESPACE = 'io.kubernetes.pod.namespace';
const NAMESPACE_LABELS = 'io.cilium.k8s.namespace.labels.';
/**
 * Labels that pods have on Kubernetes but containers do not have on Docker. A selector with them would match nothing.
 */
const NOT_ON_DOCKER: Readonly<Record<string, string>> = {
  'io.cilium.k8s.policy.serviceaccount': 'containers have no service account',
  'io.cilium.k8s.policy.cluster': 'containers have no label of their cluster',
  'io.kubernetes.pod.name': 'containers have no label of their name',
};

/** Parses a pod selector. Pod labels become container labels, and the namespace becomes the network. */
export function readPodSelector(field: Field): LabelSelector {
  return readSelector(field, (value, written) => {
    // The source k8s means labels of the pod, which are labels of the container here.
    const key = written.replace(/^(k8s|any):/, '');
    if (key === POD_NAMESPACE) return NETWORK_LABEL;
    if (key.startsWith(NAMESPACE_LABELS)) return namespaceKey(value, key.slice(NAMESPACE_LABELS.length));
    const missing = Object.hasOwn(NOT_ON_DOCKER, key) ? NOT_ON_DOCKER[key] : undefined;
    return missing === undefined
      ? key
      : value.fail(`${quote(written)} matches nothing: ${missing}`, 'remove it');
  });
}

/**
 * Parses the selector for the endpoints of a policy, limited to the network of its namespace. Endpoints without known
 * labels (`reserved:init`) have no network yet, so a selector for them is not limited.
 */
export function readSubjects(field: Field, network: string | undefined): LabelSelector {
  const selector = readPodSelector(field);
  const named = selector.matchLabels?.[NETWORK_LABEL];
  if (network === undefined || named === network || hasKey(selector, 'reserved:init')) return selector;
  if (named === undefined) return onNetwork(selector, network);
  return field.fail(
    `selects endpoints on network ${named}`,
    `the policy is in namespace ${network}; remove the network`,
  );
}

/** Parses a namespace selector. Only the name of a namespace can be selected. */
export function readNamespaceSelector(field: Field): LabelSelector {
  return readSelector(field, namespaceKey);
}

/**
 * Translates the key of a namespace label. Only the name is supported, and for the DNS server's namespace also the
 * labels in which administrators commonly repeat it.
 */
function namespaceKey(field: Field, key: string): string {
  if (key === NAMESPACE_NAME) return NETWORK_LABEL;
  if (NAME_COPIES.includes(key) && DNS_NAMESPACES.includes(field.text())) return NETWORK_LABEL;
  return field.fail(
    `${quote(key)} is a namespace label, which networks do not have`,
    `select networks by ${NAMESPACE_NAME}`,
  );
}

/** Whether a selector has a condition on the key. */
function hasKey({ matchLabels = {}, matchExpressions = [] }: LabelSelector, key: string): boolean {
  return Object.hasOwn(matchLabels, key) || matchExpressions.some((expression) => expression.key === key);
}

/** Whether a selector has a condition on the network, or selects endpoints that have no network yet. */
export function hasScope(selector: LabelSelector): boolean {
  return hasKey(selector, NETWORK_LABEL) || hasKey(selector, 'reserved:init');
}

export function onNetwork(selector: LabelSelector, network: string): LabelSelector {
  return intersectSelectors(selector, { matchLabels: { [NETWORK_LABEL]: network } });
}

export function onAnyNetwork(selector: LabelSelector): LabelSelector {
  return intersectSelectors(selector, { matchExpressions: [{ key: NETWORK_LABEL, operator: 'Exists' }] });
}

/** Returns a selector that matches what both selectors match. */
export function intersectSelectors(first: LabelSelector, second: LabelSelector): LabelSelector {
  const matchLabels = { ...first.matchLabels };
  const matchExpressions = [...(first.matchExpressions ?? [])];
  for (const [key, value] of Object.entries(second.matchLabels ?? {})) {
    if (!Object.hasOwn(matchLabels, key)) matchLabels[key] = value;
    else matchExpressions.push({ key, operator: 'In', values: [value] });
  }
  matchExpressions.push(...(second.matchExpressions ?? []));
  return {
    ...(Object.keys(matchLabels).length > 0 && { matchLabels }),
    ...(matchExpressions.length > 0 && { matchExpressions }),
  };
}
