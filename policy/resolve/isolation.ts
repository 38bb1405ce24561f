/**
 * Defines what a container may reach when no policy rule applies to it. This "default isolation" resembles Docker's:
 * its own networks, the host and outbound connections are allowed, and other networks are not (`defaultEntries`). The
 * file also defines `Peer`, one end of a connection, and finds out whether two peers share a network.
 *
 * The datapath decides by numbers, not by addresses:
 * - Reserved identities stand for the host, other hosts (`remote-node`), the `world`, and containers whose labels are
 *   not known yet (`init`). A mesh identity belongs to a container of another, connected cluster.
 * - A "peer class" is a number that stands for many identities, so that one entry in the policy map covers them all.
 *   For example, PEER_NETWORK stands for all peers in the container's network groups (entry.ts).
 * - Each network is its own network group, except that all networks with the option `weir.isolation=none` form one.
 */
import { RESERVED, isCidrIdentity, isEndpointIdentity, isMeshIdentity } from '../../base/identity/index.ts';
import {
  CONNECTIONS,
  type Direction,
  PEER_ANY,
  PEER_NETWORK,
  PEER_WORLD,
  type PolicyEntry,
} from './entry.ts';
import type { Site } from './internet.ts';
import { LabelIndex } from './label-index.ts';

/** One end of a connection: an identity of endpoints, a reserved identity, or the identity of a CIDR (with `cidr`). */
export interface Peer {
  id: number;
  /** Canonical labels. Do not modify the array: matching caches its contents. */
  labels: readonly string[];
  cidr?: string;
  /**
   * Set if the peer is another host of the cluster, and a rule's CIDR (`cidr`) contains its address. It is the identity
   * of that CIDR. `id` is then `remote-node`, so this field lets the rules for the CIDR apply too.
   */
  range?: number;
  /**
   * Set for addresses from DNS answers: the selectors that match their names, and the policy's narrowest CIDR around
   * them.
   */
  named?: { selectors: readonly string[]; within: string | undefined };
}

/**
 * The setting `policy-mode`. Default deny is on where rules turn it on (`default`), everywhere (`always`), or nowhere
 * (`never`).
 */
export type PolicyMode = 'default' | 'always' | 'never';

export interface PolicyContext {
  mode: PolicyMode;
  /**
   * Returns the network group of a network, or 0 if it does not exist. All networks without isolation share one
   * group.
   */
  groupOf(network: string): number;
  /** Whether the network is closed (`enable_icc=false`): its containers reach each other only if rules allow it. */
  isClosed?(network: string): boolean;
  /** Whether the network connects containers of several hosts. */
  isSpanned?(network: string): boolean;
  /** Whether this cluster's network with this name is visible to other clusters. */
  isMesh?(network: string): boolean;
  /** Whether the network is one of Docker's own bridges. */
  isBridge?(network: string): boolean;
  /** Returns the name of this cluster in a mesh. */
  cluster?(): string | undefined;
  /** Returns the addresses of this host. */
  hostAddresses?(): readonly string[];
  /** Returns the IPv6 prefixes of this host's site. */
  site?(): Site;
}

/** Whether a peer is a container of this cluster, and so a subject of its rules. */
export function hasPolicy({ id }: Peer): boolean {
  return id === RESERVED.init || (isEndpointIdentity(id) && !isMeshIdentity(id));
}

/** Returns the network groups of a peer. Containers of other clusters have none. */
export function peerGroups(peer: Peer, context: PolicyContext): number[] {
  if (isMeshIdentity(peer.id)) return [];
  const networks = [...LabelIndex.of(peer.labels).networks];
  return networks.map((network) => context.groupOf(network)).filter((group) => group !== 0);
}

/** Returns the network groups in which a peer reaches others without a rule: `peerGroups` without closed networks. */
export function openGroups(peer: Peer, context: PolicyContext): number[] {
  if (isMeshIdentity(peer.id)) return [];
  const networks = [...LabelIndex.of(peer.labels).networks].filter((network) => !context.isClosed?.(network));
  return networks.map((network) => context.groupOf(network)).filter((group) => group !== 0);
}

/**
 * Whether the datapath assigns the class PEER_NETWORK to a client that connects to a container address on `network`.
 * Always false for closed networks.
 */
export function isOnNetwork(client: Peer, network: string, context: PolicyContext): boolean {
  const group = context.isClosed?.(network) === true ? 0 : context.groupOf(network);
  return group !== 0 && openGroups(client, context).includes(group);
}

/** Whether two peers have a network group in common, closed networks excluded. */
export function shareOpenNetwork(a: Peer, b: Peer, context: PolicyContext): boolean {
  const groups = openGroups(a, context);
  return openGroups(b, context).some((group) => groups.includes(group));
}

/** Returns the networks of a container of this cluster that other clusters see. */
export function peerMeshNetworks(subject: Peer, context: PolicyContext): string[] {
  return [...LabelIndex.of(subject.labels).networks].filter((network) => context.isMesh?.(network));
}

export function isOnAny(peer: Peer, networks: readonly string[]): boolean {
  const own = LabelIndex.of(peer.labels).networks;
  return networks.some((network) => own.has(network));
}

/** Whether an identity stands for external addresses: the world or a CIDR. */
export function isOutside(id: number): boolean {
  return (
    id === RESERVED.world ||
    id === RESERVED['world-ipv4'] ||
    id === RESERVED['world-ipv6'] ||
    isCidrIdentity(id)
  );
}

/** Whether an identity stands for other machines: external addresses, or other hosts of the cluster. */
export function isOtherMachine(id: number): boolean {
  return isOutside(id) || id === RESERVED['remote-node'];
}

/**
 * Returns the second number under which the datapath looks a peer up, after its identity; PEER_ANY if there is none.
 * That is the peer's class, or for another host the identity of the CIDR around its address.
 */
export function classifyPeer(peer: Peer, isSameNetwork: boolean): number {
  if (isOutside(peer.id)) return PEER_WORLD;
  if (peer.range !== undefined) return peer.range;
  return isSameNetwork && !isMeshIdentity(peer.id) ? PEER_NETWORK : PEER_ANY;
}

/**
 * Returns the policy map entries of the default isolation. They allow the endpoint's own networks and the host in both
 * directions, egress to other hosts and the world, and published ports for every client. For endpoints with only
 * `--internal` networks, the datapath drops traffic from and to the world before it looks up policy.
 *
 * `isOnSpanned` is true if the endpoint is on a cluster-wide network; other hosts can then connect to it too. `ofMesh`
 * are the identities of other clusters' containers that share a network with the endpoint, closed networks excluded.
 * PEER_NETWORK does not cover these containers, so each identity gets an entry.
 */
export function defaultEntries(
  direction: Direction,
  isOnSpanned: boolean,
  ofMesh: readonly number[] = [],
): PolicyEntry[] {
  const entry = (peer: number): PolicyEntry => {
    return { direction, peer, protocol: 0, port: 0, portBits: 0, verdict: 'allow', rule: 0 };
  };
  const peers = [PEER_NETWORK, RESERVED.host, ...ofMesh];
  if (direction === 'egress') peers.push(PEER_WORLD);
  if (direction === 'egress' || isOnSpanned) peers.push(RESERVED['remote-node']);
  return [...peers.map(entry), { ...entry(PEER_ANY), only: CONNECTIONS.published }];
}
