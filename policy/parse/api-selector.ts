/**
 * Parses the label selectors of policy objects that come from the API server of Kubernetes (api-object.ts). Labels in
 * weir have a source, written as a prefix: `k8s:` for a pod's labels, `container:` for a Docker container's. A selector
 * for pods gets the source `k8s:` and requires the namespace label, so that no container of another runtime matches it,
 * whatever its labels are.
 */
import {
  NAMESPACE_LABEL_PREFIX,
  NETWORK_LABEL,
  parseLabel,
  POD_NAMESPACE_KEY,
  POD_SOURCE,
} from '../../base/identity/index.ts';
import type { LabelSelector, ServiceSelector } from '../rule.ts';
import { type Field, quote } from './field.ts';
import { intersectSelectors } from './kubernetes-selector.ts';
import { readSelector } from './selector.ts';
import { members } from './shape.ts';

const SOURCE = `${POD_SOURCE}:`;
const NAMESPACE = SOURCE + POD_NAMESPACE_KEY;
const NAMESPACE_LABELS = SOURCE + NAMESPACE_LABEL_PREFIX;
const CLUSTER = 'io.cilium.k8s.policy.cluster';

export const ALL_PODS: LabelSelector = { matchExpressions: [{ key: NAMESPACE, operator: 'Exists' }] };
const ALL_CONTAINERS: LabelSelector = {
  matchExpressions: [
    { key: NAMESPACE, operator: 'DoesNotExist' },
    { key: NETWORK_LABEL, operator: 'Exists' },
  ],
};

/** Selects the pods of a namespace, or of all, that have these labels. */
export function podsIn(namespace: string | undefined, labels: Record<string, string> = {}): LabelSelector {
  const scope = namespace === undefined ? ALL_PODS : { matchLabels: { [NAMESPACE]: namespace } };
  return intersectSelectors(
    withKeys({ matchLabels: labels }, (key) => SOURCE + key),
    scope,
  );
}

/** Parses `podSelector` and `namespaceSelector` of a NetworkPolicy in a namespace. */
export function readPods(namespace: string | undefined, pods?: Field, namespaces?: Field): LabelSelector {
  const scope =
    namespaces === undefined
      ? podsIn(namespace)
      : intersectSelectors(readPlain(namespaces, NAMESPACE_LABELS), ALL_PODS);
  return intersectSelectors(pods === undefined ? {} : readPlain(pods, SOURCE), scope);
}

/** Parses the `endpointSelector` of Cilium's kinds. As in Cilium, the object's namespace overrides one in `matchLabels`. */
export function readCiliumSubject(field: Field, namespace: string | undefined): LabelSelector {
  const selector = readCilium(field);
  if (!selectorKeys(selector).every(isOfPods))
    field.fail('selects something other than pods', 'write such a rule for `weir policy import`');
  if (namespace !== undefined) delete selector.matchLabels?.[NAMESPACE];
  return intersectSelectors(selector, podsIn(namespace));
}

/** Parses a peer of Cilium's kinds. It is in the object's namespace unless it has a condition on namespaces. */
export function readCiliumPeer(field: Field, namespace: string | undefined): LabelSelector {
  const selector = readCilium(field);
  const keys = selectorKeys(selector);
  if (keys.every(isOfPods)) {
    const hasScope = keys.some((key) => key === NAMESPACE || key.startsWith(NAMESPACE_LABELS));
    return intersectSelectors(selector, podsIn(hasScope ? undefined : namespace));
  }
  if (!keys.every((key) => key.startsWith('container:') || key === NETWORK_LABEL))
    field.fail(
      'selects neither pods nor containers',
      `write only labels of pods, or only container: labels and ${NETWORK_LABEL}`,
    );
  if (namespace !== undefined)
    field.fail('selects containers outside of Kubernetes', 'write a CiliumClusterwideNetworkPolicy');
  return intersectSelectors(selector, ALL_CONTAINERS);
}

/** Parses an item of `toServices`. As in Cilium, an item without a namespace matches in all namespaces. */
export function readService(field: Field): ServiceSelector {
  const { k8sService, k8sServiceSelector } = members(field, { known: ['k8sService', 'k8sServiceSelector'] });
  const given = k8sService ?? k8sServiceSelector;
  if (given === undefined || (k8sService && k8sServiceSelector))
    return field.fail('needs one of k8sService and k8sServiceSelector', 'write one in each entry');
  const key = k8sService ? 'serviceName' : 'selector';
  const parts = members(given, { known: [key, 'namespace'] });
  const value = parts[key] ?? given.fail(`has no ${key}`, `write {${key}, namespace}`);
  const namespace = parts.namespace?.text() ?? '';
  return {
    ...(namespace !== '' && { namespace }),
    ...(k8sService ? { name: value.text() } : { labels: readCilium(value) }),
  };
}

/** Whether a selector of Cilium's kinds needs a label that no pod has. The rest of the selector may be invalid. */
export function excludesPods(field: Field): boolean {
  const labels = field.children().find(([name]) => name === 'matchLabels')?.[1];
  return labels?.names().some((key) => /^(reserved|container):/.test(key)) === true;
}

/** Parses a plain Kubernetes selector, and prefixes its keys. They have no source, even if they start with "reserved.". */
function readPlain(field: Field, prefix: string): LabelSelector {
  const selector = readSelector(field, (_, written) => written.replace(/^reserved:/, 'reserved.'));
  return withKeys(selector, (key) => prefix + key);
}

function readCilium(field: Field): LabelSelector {
  return readSelector(field, (value, written) => {
    const key = written.replace(/^(k8s|any):/, '');
    if (key === CLUSTER)
      value.fail(`${quote(written)} matches nothing: pods have no label of their cluster`, 'remove it');
    return key === written && key.includes(':') ? key : SOURCE + key;
  });
}

function isOfPods(key: string): boolean {
  return parseLabel(key).source === POD_SOURCE;
}

function selectorKeys({ matchLabels = {}, matchExpressions = [] }: LabelSelector): string[] {
  return [...Object.keys(matchLabels), ...matchExpressions.map(({ key }) => key)];
}

function withKeys(
  { matchLabels = {}, matchExpressions = [] }: LabelSelector,
  keyOf: (key: string) => string,
): LabelSelector {
  return {
    matchLabels: Object.fromEntries(Object.entries(matchLabels).map(([key, value]) => [keyOf(key), value])),
    matchExpressions: matchExpressions.map((each) => ({ ...each, key: keyOf(each.key) })),
  };
}
