/**
 * Decides which "party" the client or server of a flow belongs to. A party is what the page of `weir ui` shows as one
 * box on the map: a service with all its replicas, a container without a service, a host, or an external server. Flows,
 * the history and open connections describe their ends differently, and must all yield the same party.
 */
import type { api } from '../../base/core/index.ts';
// past the index: the index needs Node.js
import {
  type Container,
  hostEntity,
  isContainer,
  refusedName,
  SERVICE_KEYS,
  serviceSelector,
} from '../../policy/advice/peers.ts';

export interface Party {
  id: string;
  /** A `fold` stands for all members of a group. */
  kind: 'service' | 'container' | 'host' | 'outside' | 'fold';
  name: string;
  /** Its Compose project, Swarm stack or namespace. */
  project?: string;
  /** The name of its cluster, if that is another one. */
  cluster?: string;
}

/** Returns the party of a container by its name. A pod's name is NAMESPACE/POD. */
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

/** Returns the party of a container: its service if it has one, else the container itself. Undefined if it is unknown. */
export function containerParty(container: Container): Party | undefined {
  const selector = serviceSelector(container);
  if (selector === undefined) return undefined;
  const [full = '', project] = Object.values(selector);
  if ('weir:name' in selector) return namedParty(full);
  if (project === undefined) return { id: full, kind: 'service', name: full };
  // Swarm prefixes the name of a service with its stack, as in shop_web
  const name = SERVICE_KEYS[1][0] in selector ? full.replace(`${project}_`, '') : full;
  return { id: `${project}/${name}`, kind: 'service', name, project };
}

export const outside = (name: string): Party => ({ id: `outside:${name}`, kind: 'outside', name });

export const OTHER_SERVERS = 'other sites';

/** Converts an end of a history edge to the same party that its flows have. */
export function partyOfEnd({ kind, name, project, cluster }: api.EdgeEnd): Party {
  if (kind === 'host' || kind === 'outside') return { id: `${kind}:${name}`, kind, name };
  const party =
    project === undefined ? { id: name, kind, name } : { id: `${project}/${name}`, kind, name, project };
  return partyIn(party, cluster);
}

/** Returns the party of a host or container, or undefined for a peer outside. `node` names the host that saw the flow. */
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

/** Returns the name by which the client knows an outside destination. */
export function destinationName(flow: api.Flow): string | undefined {
  const serverName = flow.request?.kind === 'kafka' ? '' : (flow.request?.serverName ?? '');
  return refusedName(flow) ?? (serverName || flow.destination.dnsNames?.[0]);
}

export function flowParties(flow: api.Flow): [from: Party, to: Party] {
  const { source, destination, node } = flow;
  const known = refusedName(flow) === undefined ? knownParty(destination, node) : undefined;
  return [
    knownParty(source, node) ?? outside('world'),
    known ?? outside(destinationName(flow) ?? destination.ip),
  ];
}

/** Returns NAME@CLUSTER for a party of another cluster. */
export function partyName({ name, cluster }: Party): string {
  return cluster === undefined ? name : `${name}@${cluster}`;
}

export function partyTitle(party: Party): string {
  return party.project === undefined ? partyName(party) : `${party.project}/${partyName(party)}`;
}

/** Returns the title of the frame around it: its project, its other cluster, or both. */
export function frameTitle({ project, cluster }: Party): string | undefined {
  if (cluster === undefined) return project;
  return project === undefined ? `Cluster ${cluster}` : `${project}@${cluster}`;
}
