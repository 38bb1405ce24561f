/**
 * Defines the entries of the "request map", and repeats the datapath's lookups in it, so that the agent and `weir
 * policy trace` find the same entry as the kernel. This BPF map tells which of a container's TCP connections go to a
 * proxy, and with which "filter": the HTTP, Kafka or TLS rules for that connection (requests/filter.ts).
 * resolve-requests.ts computes the entries.
 *
 * An entry is for a peer. The peer is an identity, or a "class" that stands for many identities, such as PEER_WORLD.
 */
import { TCP } from '../../base/core/index.ts';
import { isMeshIdentity, RESERVED } from '../../base/identity/index.ts';
import type { RequestFilter } from '../requests/filter.ts';
import { filterText } from '../requests/filter-text.ts';
import type { Query } from './decide.ts';
import { type Direction, PEER_ANY, PEER_NETWORK, PEER_FRONTEND, PEER_WORLD } from './entry.ts';
import { classifyPeer, isOutside } from './isolation.ts';
import { prefixCovers } from './port-prefix.ts';

/** "near" if the peer shares a network with the endpoint or is another host of the cluster; otherwise "far" (entry.ts). */
export type Distance = 'far' | 'near';
export const DISTANCES: readonly Distance[] = ['far', 'near'];

/** What the key of a copy for frontends (frontends.ts) adds to its protocol. */
export const COPY = 1;

/** A peer or peer class, and a prefix of TCP ports. */
export interface RequestKey {
  direction: Direction;
  peer: number;
  port: number;
  portBits: number;
  /** COPY in a copy, which includes the denials of frontends. */
  forGroup?: number | undefined;
}

/**
 * The filters for a peer's far and near connections. They already include the rules for its class and for any peer.
 * Without a filter, all requests pass.
 */
export interface RequestEntry extends RequestKey, Partial<Record<Distance, RequestFilter>> {
  /** COPY for PEER_FRONTEND. */
  group?: number;
}

/**
 * Returns the peers whose rules apply to an identity or class, in the order of the datapath's lookups. The identity of a
 * CIDR is near if it stands for another host of the cluster. Peers that can have only one distance get the same list for
 * both.
 */
export function lookupOrder(peer: number, distance: Distance): number[] {
  if (peer === PEER_ANY || peer === PEER_FRONTEND) return [peer];
  if (
    peer === PEER_NETWORK ||
    peer === PEER_WORLD ||
    peer === RESERVED['remote-node'] ||
    isMeshIdentity(peer)
  )
    return [peer, PEER_ANY];
  if (isOutside(peer)) return [peer, distance === 'near' ? RESERVED['remote-node'] : PEER_WORLD, PEER_ANY];
  return distance === 'near' ? [peer, PEER_NETWORK, PEER_ANY] : [peer, PEER_ANY];
}

/** Returns the entry that the datapath finds for the ports of a key. `entriesOf` returns the entries for a peer. */
export function lookUp<Entry extends RequestKey>(
  entriesOf: (peer: number) => readonly Entry[],
  key: RequestKey,
  distance: Distance,
): Entry | undefined {
  // Every port with L7 rules has an entry for any peer, so the datapath stops here for all other ports.
  if (longestMatch(entriesOf(PEER_ANY), key) === undefined) return undefined;
  for (const peer of lookupOrder(key.peer, distance)) {
    const hit = longestMatch(entriesOf(peer), key);
    if (hit !== undefined) return hit;
  }
  return undefined;
}

/** Returns the filter for the requests of a new connection, by the datapath's lookups; undefined if it has none. */
export function decideFilter(entries: readonly RequestEntry[], query: Query): RequestFilter | undefined {
  const { direction, peer, protocol, port } = query;
  if (protocol !== TCP) return undefined;
  const distance = distanceOf(query);
  const key = { direction, peer: peer.range ?? peer.id, port, portBits: 16 };
  const entriesOf = (id: number): RequestEntry[] => entries.filter((entry) => entry.peer === id);
  const filterAt = (forGroup?: number): RequestFilter | undefined =>
    lookUp(entriesOf, { ...key, forGroup }, distance)?.[distance];
  const inner = filterAt();
  const outer =
    query.frontend && longestMatch(entriesOf(PEER_FRONTEND), { ...key, port: query.frontend.port });
  return differ(inner, outer?.far) ? filterAt(outer?.group) : (inner ?? outer?.far);
}

function distanceOf({ peer, sameNetwork }: Query): Distance {
  return classifyPeer(peer, sameNetwork) === PEER_NETWORK || peer.id === RESERVED['remote-node']
    ? 'near'
    : 'far';
}

function differ(one: RequestFilter | undefined, other: RequestFilter | undefined): boolean {
  return one !== undefined && other !== undefined && filterText(one) !== filterText(other);
}

function longestMatch<Entry extends RequestKey>(
  entries: readonly Entry[],
  key: RequestKey,
): Entry | undefined {
  const wanted = { port: key.port, bits: key.portBits };
  let best: Entry | undefined;
  for (const entry of entries) {
    if (entry.direction !== key.direction || entry.forGroup !== key.forGroup) continue;
    if (entry.portBits <= (best?.portBits ?? -1)) continue;
    if (prefixCovers({ port: entry.port, bits: entry.portBits }, wanted)) best = entry;
  }
  return best;
}
