/**
 * Names the two ends of a connection, a DNS query or a request, so that `weir policy suggest` can later propose a rule
 * for it. The datapath's events have only addresses and numbers, which must be resolved while the containers still
 * exist.
 *
 * A result describes the connection from one container's point of view: `subject` is that container or its service, and
 * `peer` is the other end as the labels `weir.ingress` and `weir.egress` would name it, such as `db`, `host`, `world`
 * or an address. A connection between two containers gets one result for each.
 *
 * A "filter" is the set of L7 rules (on HTTP, Kafka or TLS) that applies to a connection.
 */
import { ipFamily, TCP } from '../../base/core/index.ts';
import { isEndpointIdentity, RESERVED } from '../../base/identity/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import {
  type ConnectionEnds,
  type FlowEvent,
  isWritable,
  type Named,
  namedBy,
  privateRangeAround,
  type RequestEvent,
  type SeenConnection,
} from '../../observe/index.ts';
import { type Distance, isOutside, type RequestFilter } from '../../policy/index.ts';
import type { ConnectionFlow } from './filters.ts';
import { shortPeer } from './peers.ts';
import { allowsHost } from './requests.ts';

const HOSTS: Record<number, string> = { [RESERVED.host]: 'host', [RESERVED['remote-node']]: 'remote-node' };

export interface EndNames {
  endpoints: () => readonly Endpoint[];
  /** Returns a container of another host. */
  remote: (address: string) => { name: string; labels: readonly string[] } | undefined;
  /** Whether an address is that of a host or a container, or one that no machine of the LAN can have. */
  isOwnAddress?: (address: string) => boolean;
  /** Whether an address is that of this host or of one of its containers. Docker hides clients behind these. */
  isLocalAddress?: (address: string) => boolean;
  /** Returns a DNS name that the container with this ID has resolved to an address. */
  nameOf: (address: string, container: string) => string | undefined;
}

export interface ConnectionSources extends EndNames {
  /** Returns the L7 rules that apply to a connection on this host (filters.ts). */
  filtersOf: (flow: ConnectionFlow, distance: Distance) => RequestFilter[];
}

type FlowEnds = Pick<FlowEvent, `${'source' | 'destination'}${'' | 'Endpoint' | 'Identity'}`>;

function bracketed(address: string): string {
  return ipFamily(address) === 6 ? `[${address}]` : address;
}

/** Returns the container that has an address, on this host or another one. */
function containerAt({ endpoints, remote }: EndNames, address: string): Named | undefined {
  const local = endpoints().find(({ addresses }) => addresses.includes(address))?.owner;
  if (local !== undefined) return namedBy(local.containerName, local.labels);
  const found = remote(address);
  const named = found && namedBy(found.name, found.labels);
  return named && isWritable(named) ? named : undefined;
}

/** Returns the container at one end, unless policy has taken it for the host or, at one of Docker's bridges, the world. */
function seenContainer(names: EndNames, flow: FlowEnds, end: 'source' | 'destination'): Named | undefined {
  const identity = flow[`${end}Identity`];
  const container = identity === RESERVED.host ? undefined : containerAt(names, flow[end]);
  const isBridgedEnd = ({ isBridged, addresses }: Endpoint): boolean =>
    isBridged === true && (addresses.includes(flow.source) || addresses.includes(flow.destination));
  if (container === undefined || !isOutside(identity) || !names.endpoints().some(isBridgedEnd))
    return container;
  // A server on the client's own bridge has counted as the world only because it was still starting.
  const client = end === 'destination' ? containerAt(names, flow.source) : undefined;
  return client?.networks.some((network) => container.networks.includes(network)) ? container : undefined;
}

/**
 * Returns the names of both ends of a connection, and whether L7 rules apply to it. `direction` chooses the subject:
 * the client for egress, and the server for ingress. Returns undefined if a container is not known yet.
 */
export function nameEnds(
  sources: ConnectionSources,
  flow: ConnectionFlow,
  direction: SeenConnection['direction'],
): ConnectionEnds | undefined {
  const ends = findNamedEnds(sources, flow, direction);
  const filters = ends === undefined ? [] : sources.filtersOf(flow, endDistance(sources, flow));
  if (ends === undefined || filters.length === 0) return ends;
  const tlsFilters = filters.filter((filter) => filter.kind === 'tls');
  return tlsFilters.length === filters.length ? { ...ends, tlsFilters } : { ...ends, hasRequestRules: true };
}

/**
 * Returns the "distance" between the ends, on which their L7 rules can depend. Other hosts of the cluster are near, and
 * so are containers that share a network. All others are far.
 */
function endDistance(names: EndNames, flow: FlowEnds): Distance {
  if ([flow.sourceIdentity, flow.destinationIdentity].includes(RESERVED['remote-node'])) return 'near';
  const [client, server] = [seenContainer(names, flow, 'source'), seenContainer(names, flow, 'destination')];
  return client?.networks.some((network) => server?.networks.includes(network)) ? 'near' : 'far';
}

function findNamedEnds(
  names: EndNames,
  event: FlowEnds,
  direction: SeenConnection['direction'],
): ConnectionEnds | undefined {
  const [subjectEndpointId, address, identity] =
    direction === 'egress'
      ? [event.sourceEndpoint, event.destination, event.destinationIdentity]
      : [event.destinationEndpoint, event.source, event.sourceIdentity];
  const { owner: subject, isBridged } =
    names.endpoints().find(({ endpointId }) => endpointId === subjectEndpointId) ?? {};
  if (subject === undefined || subject.containerName === '') return undefined;
  const own = namedBy(subject.containerName, subject.labels);
  const container = seenContainer(names, event, direction === 'egress' ? 'destination' : 'source');
  // The endpoint number 0 means that this end is not a container of this host.
  const isAway = event.sourceEndpoint === 0 || event.destinationEndpoint === 0;
  if (container !== undefined) return { ...withPeer(own, container), ...(isAway && { isAway }) };
  if (isEndpointIdentity(identity)) return undefined; // the container has ended
  if (direction === 'ingress')
    return { ...own, ...outsideClient(names, { address, identity }, isBridged === true) };
  return {
    ...own,
    ...outsidePeer(names, subject.containerId, { address, identity }),
  };
}

/** Returns the ends of a broadcast or multicast datagram, for its sender or for one receiver. */
export function endsOfCopy(
  names: EndNames,
  event: FlowEnds,
  direction: SeenConnection['direction'],
): ConnectionEnds | undefined {
  const number = direction === 'egress' ? event.sourceEndpoint : event.destinationEndpoint;
  const owner = names.endpoints().find(({ endpointId }) => endpointId === number)?.owner;
  return owner?.containerName
    ? { ...namedBy(owner.containerName, owner.labels), peer: 'broadcast' }
    : undefined;
}

/** Returns the ends of a DNS query that the agent forwards: for the client, and for the server if it is a container. */
export function endsOfQuery(
  names: EndNames,
  { owner }: Endpoint,
  { address, identity }: { address: string; identity: number },
): (ConnectionEnds & Pick<SeenConnection, 'direction'>)[] {
  if (owner === undefined || owner.containerName === '') return [];
  const [client, server] = [namedBy(owner.containerName, owner.labels), containerAt(names, address)];
  if (server !== undefined) return endsBetween(client, server);
  // Only the peer `world` allows a DNS server on the host's loopback address.
  if (/^(127\.|::1$)/.test(address)) return [{ ...client, direction: 'egress', peer: 'world' }];
  return [{ ...client, direction: 'egress', peer: identity === RESERVED.host ? 'host' : bracketed(address) }];
}

/**
 * Returns the ends of a request for the client and for the server, if they are containers. That includes one on another
 * host, because only a host with rules on requests sees them.
 */
export function endsOfRequest(
  names: ConnectionSources,
  event: RequestEvent,
): (ConnectionEnds & Pick<SeenConnection, 'direction'>)[] {
  const client = seenContainer(names, event, 'source');
  const server = seenContainer(names, event, 'destination');
  if (client !== undefined && server !== undefined) return endsBetween(client, server);
  return (['egress', 'ingress'] as const).flatMap((direction) => {
    const ends = findNamedEnds(names, event, direction);
    if (ends === undefined) return [];
    // Only `world` can have rules on the requests of a hidden client.
    if (ends.peer === 'hidden') return { ...ends, direction, peer: 'world' };
    const { request, serverName } = event;
    if (ends.resolved === undefined || request.kind !== 'http' || serverName !== undefined)
      return { ...ends, direction };
    const filters = names.filtersOf({ ...event, protocol: TCP }, 'far');
    const host = request.host.toLowerCase().replace(/\.?(:\d+)?$/, '');
    return { ...ends, direction, host, ...(allowsHost(filters, request) && { allowsHost: true }) };
  });
}

function endsBetween(client: Named, server: Named): (ConnectionEnds & Pick<SeenConnection, 'direction'>)[] {
  if (client.subject === '' || server.subject === '') return [];
  const both = [
    { ...withPeer(client, server), direction: 'egress' },
    { ...withPeer(server, client), direction: 'ingress' },
  ] as const;
  return both.filter(({ cluster }) => cluster === undefined);
}

/** Returns the peer for a client that is not a container. */
function outsideClient(
  names: EndNames,
  { address, identity }: { address: string; identity: number },
  isAtBridge: boolean,
): Pick<ConnectionEnds, 'peer' | 'lan'> {
  if (identity in HOSTS) return { peer: HOSTS[identity]! };
  if (isAtBridge && identity === RESERVED.world && names.isLocalAddress?.(address) === true)
    return { peer: 'hidden' };
  const lan = privateRangeAround(address);
  return { peer: 'world', ...(lan !== undefined && names.isOwnAddress?.(address) === false && { lan }) };
}

/** Returns the peer for a destination that is not a container. */
function outsidePeer(
  names: EndNames,
  container: string,
  { address, identity }: { address: string; identity: number },
): Pick<ConnectionEnds, 'peer' | 'resolved'> {
  const name = names.nameOf(address, container);
  return {
    peer: identity === RESERVED.host ? 'host' : bracketed(address),
    resolved: { container, address, isHost: identity in HOSTS, ...(name !== undefined && { name }) },
  };
}

function withPeer(own: Named, other: Named): ConnectionEnds {
  return { ...own, peer: shortPeer(other, own), other };
}
