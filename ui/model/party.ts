/** The ends of flows as the page shows them: services, containers, hosts and outside sites. */
import type { api } from '../../base/core/index.ts';

export interface Party {
  id: string;
  /** A `fold` stands for all members of a group. */
  kind: 'service' | 'container' | 'host' | 'outside' | 'fold';
  name: string;
  /** Its Compose project, Swarm stack or namespace. */
  project?: string;
  /** The other cluster that has it. */
  cluster?: string;
}

export type Container = Pick<api.FlowPeer, 'labels' | 'containerName'>;

const SERVICES = [
  ['container:com.docker.compose.service', 'container:com.docker.compose.project'],
  ['container:com.docker.swarm.service.name', 'container:com.docker.stack.namespace'],
  ['k8s:weir.workload', 'k8s:io.kubernetes.pod.namespace'],
] as const;

export function valuesOf(labels: readonly string[], key: string): string[] {
  return labels.filter((label) => label.startsWith(`${key}=`)).map((label) => label.slice(key.length + 1));
}

/** Returns the labels by which a rule selects a container: those of its service, or its name. */
export function selectorOf({ labels, containerName }: Container): Record<string, string> | undefined {
  for (const [serviceKey, projectKey] of SERVICES) {
    const [[service], [project]] = [valuesOf(labels, serviceKey), valuesOf(labels, projectKey)];
    if (service !== undefined)
      return { [serviceKey]: service, ...(project !== undefined && { [projectKey]: project }) };
  }
  return containerName ? { 'weir:name': containerName } : undefined;
}

/** A pod is called NAMESPACE/POD. */
function namedParty(id: string): Party {
  const slash = id.indexOf('/');
  return {
    id,
    kind: 'container',
    name: id.slice(slash + 1),
    ...(slash > 0 && { project: id.slice(0, slash) }),
  };
}

/** Returns the party of the same name in another cluster. */
function partyIn(party: Party, cluster: string | undefined): Party {
  return cluster === undefined ? party : { ...party, id: `${party.id}@${cluster}`, cluster };
}

export function isPod({ labels }: Container): boolean {
  return labels.some((label) => label.startsWith('k8s:'));
}

export function containerParty(container: Container): Party | undefined {
  const selector = selectorOf(container);
  if (selector === undefined) return undefined;
  const [full = '', project] = Object.values(selector);
  if ('weir:name' in selector) return namedParty(full);
  if (project === undefined) return { id: full, kind: 'service', name: full };
  const name = SERVICES[1][0] in selector ? full.replace(`${project}_`, '') : full;
  return { id: `${project}/${name}`, kind: 'service', name, project };
}

/** Returns `host` or `remote-node` for a host. */
export function hostEntity({ labels }: Container): string | undefined {
  return ['host', 'remote-node'].find((name) => labels.includes(`reserved:${name}`));
}

export const outside = (name: string): Party => ({ id: `outside:${name}`, kind: 'outside', name });

export const OTHER_SITES = 'other sites';

/** Returns the party that the flows of this end of an edge have. */
export function partyOfEnd({ kind, name, project, cluster }: api.EdgeEnd): Party {
  if (kind === 'host' || kind === 'outside') return { id: `${kind}:${name}`, kind, name };
  const party =
    project === undefined ? { id: name, kind, name } : { id: `${project}/${name}`, kind, name, project };
  return partyIn(party, cluster);
}

/** Whether it is a container, though its name may not be known. */
export function isContainer({ labels }: Container): boolean {
  return labels.some((label) => label.startsWith('weir:network=') || label === 'reserved:init');
}

export function knownParty(peer: Omit<api.FlowPeer, 'identity'>, node = 'host'): Party | undefined {
  const entity = hostEntity(peer);
  if (entity !== undefined) {
    const name = entity === 'host' ? node : peer.ip;
    return { id: `host:${name}`, kind: 'host', name };
  }
  const name = peer.containerName || peer.serviceName || peer.lastContainer?.name;
  const party = containerParty({
    labels: peer.labels,
    containerName: name ?? (isContainer(peer) ? peer.ip : ''),
  });
  return party && partyIn(party, peer.cluster);
}

/** Returns the name in a DNS query that was not allowed. */
export function refusedName(flow: api.Flow): string | undefined {
  return flow.dnsName ?? (flow.reasonCode === 0 ? undefined : flow.dns?.query);
}

/** Returns the name by which the client knows an outside destination. */
export function siteOf(flow: api.Flow): string | undefined {
  const serverName = flow.request?.kind === 'kafka' ? '' : (flow.request?.serverName ?? '');
  return refusedName(flow) ?? (serverName || flow.destination.dnsNames?.[0]);
}

export function partiesOf(flow: api.Flow): [from: Party, to: Party] {
  const { source, destination, node } = flow;
  const known = refusedName(flow) === undefined ? knownParty(destination, node) : undefined;
  return [knownParty(source, node) ?? outside('world'), known ?? outside(siteOf(flow) ?? destination.ip)];
}

/** Returns NAME@CLUSTER for a party of another cluster. */
export function nameOf({ name, cluster }: Party): string {
  return cluster === undefined ? name : `${name}@${cluster}`;
}

export function titleOf(party: Party): string {
  return party.project === undefined ? nameOf(party) : `${party.project}/${nameOf(party)}`;
}

/** Returns the title of the frame around it: its project, its other cluster, or both. */
export function projectOf({ project, cluster }: Party): string | undefined {
  if (cluster === undefined) return project;
  return project === undefined ? `Cluster ${cluster}` : `${project}@${cluster}`;
}
