/**
 * Recognizes selectors for the DNS server of a Kubernetes cluster, so that policies written for Kubernetes work on
 * Docker. Such policies usually allow DNS by selecting the pods `k8s-app: kube-dns` in the namespace `kube-system`.
 * Docker has no such container, so the rule would block all name resolution. weir therefore takes this selector to mean
 * also the DNS servers that Docker has configured for the container.
 */
import { NETWORK_LABEL } from '../../base/identity/index.ts';
import type { EgressItem, LabelSelector } from '../rule.ts';
import { DNS_PORT, DNS_PROTOCOLS, entryCovers, type PortSet } from './entry.ts';
import { itemPortSets } from './item-ports.ts';
import { type Requirement, selectorRequirements } from './selector.ts';

export const DNS_NAMESPACES = ['kube-system', 'openshift-dns'];
export const DNS_NAMES = ['kube-dns', 'coredns', 'rke2-coredns', 'node-local-dns', 'nodelocaldns'];
/** The port of the DNS pods on OpenShift. Rules there name it instead of the service's port 53. */
export const DNS_POD_PORT = 5353;

/** The label keys for a pod's namespace. They are translated only in Kubernetes objects, so other rules still have them. */
const NAMESPACE_KEYS = [
  'io.kubernetes.pod.namespace',
  'io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name',
];
/** Labels that identify the DNS server in any namespace. */
const OWN_LABELS = new Map([
  ['k8s-app', DNS_NAMES],
  ['dns.operator.openshift.io/daemonset-dns', ['default']],
  ['eks.amazonaws.com/component', DNS_NAMES],
]);
/**
 * All labels of the DNS server. Other containers can have the added ones too, so these identify it only in its
 * namespace.
 */
const LABELS = new Map([
  ...OWN_LABELS,
  [NETWORK_LABEL, DNS_NAMESPACES],
  ...['app', 'app.kubernetes.io/name', 'app.kubernetes.io/instance'].map((key) => [key, DNS_NAMES] as const),
  ['kubernetes.io/name', ['CoreDNS', 'KubeDNS']],
]);

/** Returns the selectors of an item that stand for the DNS server. */
export function clusterDnsSelectors(item: EgressItem): LabelSelector[] {
  const { toEndpoints = [], toPorts = [] } = item;
  const hasDnsPort = toPorts.some(({ ports }) =>
    ports.some(({ port, endPort }) => port === '53' && !endPort),
  );
  const found = toEndpoints.filter((each) => isClusterDns(each) || (hasDnsPort && isEveryNamespace(each)));
  return found.length > 0 && itemDnsPorts(item).length > 0 ? found : [];
}

/** Returns port 53 of each protocol with which an item reaches the DNS server. */
export function itemDnsPorts(item: EgressItem): PortSet[] {
  const sets = itemPortSets(item);
  const covers = (protocol: number, port: number): boolean =>
    sets.length === 0 || sets.some((set) => entryCovers(set, { protocol, port, portBits: 16 }));
  const hasPodPort = (protocol: number): boolean =>
    sets.some((set) => set.protocol === protocol && set.port === DNS_POD_PORT && set.portBits === 16);
  return DNS_PROTOCOLS.filter((protocol) => covers(protocol, DNS_PORT) || hasPodPort(protocol)).map(
    (protocol) => ({ protocol, port: DNS_PORT, portBits: 16 }),
  );
}

/** Whether a selector names the DNS server or its namespace, and has no condition that excludes the server. */
export function isClusterDns(selector: LabelSelector): boolean {
  const all = selectorRequirements(selector);
  const isNamed = all.some(
    (each) => each.operator === 'In' && OWN_LABELS.has(requirementKey(each)) && isMet(each),
  );
  const isNamespace = (each: Requirement): boolean =>
    requirementKey(each) === NETWORK_LABEL && each.operator === 'In';
  // A selector without a namespace was given the namespace of its policy, so the namespace is not compared.
  return isNamed
    ? all.every((each) => isNamespace(each) || isMet(each))
    : all.some(isNamespace) && all.every(isMet);
}

function isEveryNamespace(selector: LabelSelector): boolean {
  const all = selectorRequirements(selector);
  return (
    all.length > 0 &&
    all.every((each) => requirementKey(each) === NETWORK_LABEL && each.operator === 'Exists')
  );
}

/** Whether the DNS server's labels satisfy a condition. */
function isMet(requirement: Requirement): boolean {
  const { operator, values } = requirement;
  const own = LABELS.get(requirementKey(requirement));
  if (operator === 'Exists' || operator === 'DoesNotExist')
    return (own !== undefined) === (operator === 'Exists');
  return (own ?? []).some((value) => values.has(value)) === (operator === 'In');
}

function requirementKey({ name }: Requirement): string {
  const key = name.replace(/^(any|k8s|container):/, '');
  return NAMESPACE_KEYS.includes(key) ? NETWORK_LABEL : key;
}
