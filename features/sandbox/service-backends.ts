/**
 * Describes the backends of a service as rules see them: with the labels that a trace needs, and with the peer that an
 * entry has to name. denied-services.ts checks with these whether a client's denials cover a service.
 */
import { parseCidr } from '../../base/core/index.ts';
import {
  CLUSTER_LABEL,
  labelledCluster,
  NAME_LABEL,
  NETWORK_LABEL,
  networkLabel,
} from '../../base/identity/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';
import type { ServiceView } from '../../network/service/index.ts';
import { labelValues, SERVICE_LABELS } from '../../policy/index.ts';
import type { ClusterContainers } from '../multi-host/index.ts';
import type { MeshTraceSources } from '../trace/index.ts';

export interface BackendSources {
  endpoints: { list(): readonly EndpointView[] };
  /** Undefined on a single host. */
  containers: Pick<ClusterContainers, 'others'> | undefined;
  mesh: MeshTraceSources['mesh'];
  datapath: Pick<Datapath, 'enforcement' | 'ipcache'>;
}

/** A container, a host or an external server. */
export interface Peer {
  /** What an entry calls it on its own network and in its own cluster. */
  name: string;
  labels: readonly string[];
}

export interface Backend extends Peer {
  /** 0 if each connection keeps its port, as with a service of Swarm. */
  port: number;
}

/** Returns all backends. Those of other clusters count also while they stand by: the service may fail over at any time. */
export function backendsOf(sources: BackendSources, { backends, peers = [] }: ServiceView): Backend[] {
  const own = backends.map(({ address, port }) => ({ ...peerAt(sources, address), port }));
  const others = peers.map(({ address, port, cluster, container: name }) => {
    const labels = sources.mesh.current?.view.containers.get(address)?.labels;
    return { ...containerPeer({ name, labels: labels ?? [`${CLUSTER_LABEL}=${cluster}`] }), port };
  });
  return [...own, ...others];
}

/** Returns this cluster's containers on these networks. */
export function containersOn({ endpoints, containers }: BackendSources, networks: readonly string[]): Peer[] {
  const own = endpoints.list().map(({ containerName: name, labels }) => ({ name, labels }));
  return [...own, ...(containers?.others.values() ?? [])]
    .filter(({ labels }) => isOnAny(labels, networks))
    .map(containerPeer);
}

/** Whether an entry with this name selects the peer, as a container or as a replica of a Compose or Swarm service. */
export function hasName({ labels }: Peer, name: string): boolean {
  return [...SERVICE_LABELS, NAME_LABEL].some((key) => labels.includes(`${key}=${name}`));
}

/** Returns the peer as an entry of a client on these networks must name it, such as `api`, `api@us` or `host`. */
export function peerText({ name, labels }: Peer, networks: readonly string[]): string {
  const [cluster, home] = [labelledCluster(labels), labelValues(labels, NETWORK_LABEL)[0]];
  if (home !== undefined && !isOnAny(labels, networks))
    return `${networkLabel(home)}+${name}@${cluster ?? '*'}`;
  return cluster === undefined ? name : `${name}@${cluster}`;
}

function isOnAny(labels: readonly string[], networks: readonly string[]): boolean {
  return networks.some((network) => labels.includes(networkLabel(network)));
}

/** A rule for an address matches neither a container nor this host, so these get their own names and labels. */
function peerAt({ endpoints, containers, datapath }: BackendSources, address: string): Peer {
  const own = endpoints.list().find(({ ipv4, ipv6 }) => address === ipv4 || address === ipv6);
  if (own !== undefined) return containerPeer({ name: own.containerName, labels: own.labels });
  for (const [key, other] of containers?.others ?? [])
    if (key.endsWith(`/${address}`)) return containerPeer(other);
  const { host, floating, nodes } = datapath.ipcache.sources;
  if ([...host, ...floating].includes(address)) return { name: 'host', labels: ['reserved:host'] };
  const ofNode = nodes.some((node) => node.address === address) ? ['reserved:remote-node'] : [];
  return { name: address.replace(/.*:.*/, '[$&]'), labels: [...ofNode, `cidr:${parseCidr(address).text}`] };
}

/**
 * Prefers the name of a container's service, which lasts longer than its own. The identity has the container's name only
 * once a rule uses it, so it is added.
 */
function containerPeer({ name, labels }: Peer): Peer {
  const [service = name] = SERVICE_LABELS.flatMap((key) => labelValues(labels, key));
  return { name: service, labels: [...labels, `${NAME_LABEL}=${name}`] };
}
