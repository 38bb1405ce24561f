/**
 * Finds the labels by which a rule can select the client or server of a flow, such as its Compose service and project.
 * The web page and `weir run` use this to advise which rule would allow a denied flow. They load this folder without
 * policy/index.ts, so it imports nothing that needs Node.js.
 */
import type { api } from '../../base/core/index.ts';

export interface Container {
  labels: readonly string[];
  containerName?: string;
}

/** The keys of a service's name and of its project: in Compose, Swarm and Kubernetes. */
export const SERVICE_KEYS = [
  ['container:com.docker.compose.service', 'container:com.docker.compose.project'],
  ['container:com.docker.swarm.service.name', 'container:com.docker.stack.namespace'],
  ['k8s:weir.workload', 'k8s:io.kubernetes.pod.namespace'],
] as const;

const BARE_NAME =
  /^(?!(\d+|world|internet|hidden|broadcast|host|remote-node|cluster|all|none)$)[a-zA-Z\d][-\w]*$/;

/** Whether a label reads a word as the name of a container, and not as an entity, an address or a DNS name. */
export function isBareName(name: string): boolean {
  return BARE_NAME.test(name);
}

export function labelValues(labels: readonly string[], key: string): string[] {
  return labels
    .filter((label) => label[key.length] === '=' && label.startsWith(key))
    .map((label) => label.slice(key.length + 1));
}

/** Returns the label that selects one container. */
export function nameSelector({ containerName }: Container): Record<string, string> | undefined {
  return containerName ? { 'weir:name': containerName } : undefined;
}

/** Returns the labels that select a container's service, with its name first; without one, those of the container. */
export function serviceSelector(container: Container): Record<string, string> | undefined {
  for (const [serviceKey, projectKey] of SERVICE_KEYS) {
    const [service] = labelValues(container.labels, serviceKey);
    if (service === undefined) continue;
    const [project] = labelValues(container.labels, projectKey);
    return { [serviceKey]: service, ...(project !== undefined && { [projectKey]: project }) };
  }
  return nameSelector(container);
}

export function hasPodLabels({ labels }: Container): boolean {
  return labels.some((label) => label.startsWith('k8s:'));
}

/** Whether the source or destination of a flow is a container, though its name may not be known. */
export function isContainer({ labels }: Container): boolean {
  return labels.some((label) => label.startsWith('weir:network=') || label === 'reserved:init');
}

/** Returns `host` or `remote-node` for a host. */
export function hostEntity({ labels }: Container): string | undefined {
  return ['host', 'remote-node'].find((name) => labels.includes(`reserved:${name}`));
}

/** Whether both ends are containers, and share no network. */
export function crossesNetworks({ source, destination }: api.Flow): boolean {
  const [from, to] = [
    labelValues(source.labels, 'weir:network'),
    labelValues(destination.labels, 'weir:network'),
  ];
  return from.length > 0 && to.length > 0 && !from.some((each) => to.includes(each));
}

/** Returns the name in a DNS query that was not allowed. A reason code of 0 means that the flow was not dropped. */
export function refusedName(flow: api.Flow): string | undefined {
  return flow.dnsName ?? (flow.reasonCode === 0 ? undefined : flow.dns?.query);
}

/** Returns the name whose lookup the client's rules have refused. A DNS server that refuses a query lacks a rule for its port. */
export function refusedLookup(flow: api.Flow): string | undefined {
  return flow.direction === 'ingress' ? undefined : refusedName(flow);
}
