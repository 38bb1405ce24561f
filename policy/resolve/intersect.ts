/**
 * Applies rules that can only restrict, such as a network's option `weir.egress`, to what a container's other rules
 * allow. The datapath has only one list of policy map entries for each subject, so resolve.ts computes a list for each
 * source of rules, and this file intersects them. For example, "the world on all ports" and "any peer on TCP port 443"
 * yield "the world on TCP port 443".
 *
 * An entry's peer is an identity, or a "class" that stands for many identities, such as PEER_WORLD. Its mask `only`
 * limits it to some kinds of connections: "near" ones, over a shared network or with another host of the cluster, or
 * "far" ones (entry.ts).
 */
import { isCidrIdentity, isMeshIdentity, RESERVED } from '../../base/identity/index.ts';
import {
  byPeer,
  CONNECTIONS,
  EntryTable,
  PEER_ANY,
  PEER_BROADCAST,
  PEER_HIDDEN,
  PEER_NETWORK,
  PEER_WORLD,
  type PolicyEntry,
  entryConnections,
  entryCovers,
  limitedTo,
} from './entry.ts';
import { isOutside } from './isolation.ts';

/**
 * Returns entries that allow what both lists allow, and deny what one of them denies. An allowed connection keeps the
 * rule of the first list. `isOnNetwork` returns whether endpoints with an identity can be on a network of the subject.
 */
export function intersect(
  entries: readonly PolicyEntry[],
  restricting: readonly PolicyEntry[],
  isOnNetwork: (id: number) => boolean,
): PolicyEntry[] {
  const isDeny = ({ verdict }: PolicyEntry): boolean => verdict === 'deny';
  const table = new EntryTable([...entries, ...restricting].filter(isDeny));
  const limits = restricting.filter((entry) => !isDeny(entry));
  const limitsFor = byPeer(limits);
  // Other clusters can have thousands of identities. They belong to no class, so only two lists can match each.
  const candidatesOf = (peer: number): PolicyEntry[] =>
    isMeshIdentity(peer) ? [peer, PEER_ANY].flatMap((each) => limitsFor.get(each) ?? []) : limits;
  for (const entry of entries) {
    if (isDeny(entry)) continue;
    for (const limit of candidatesOf(entry.peer)) {
      const common = commonPeer(entry.peer, limit.peer, isOnNetwork);
      const ports = entryCovers(limit, entry) ? entry : entryCovers(entry, limit) ? limit : undefined;
      if (common === undefined || ports === undefined) continue;
      const only = common.only & entryConnections(entry) & entryConnections(limit);
      if (only === 0) continue;
      const { protocol, port, portBits } = ports;
      const rule = entry.rule || limit.rule;
      table.add(limitedTo({ ...entry, peer: common.peer, protocol, port, portBits, rule }, only));
    }
  }
  return table.list();
}

interface CommonPeer {
  peer: number;
  /** The kinds of connections for which `peer` matches both entries. */
  only: number;
}

/** Returns the identity or peer class that both stand for; undefined if they have no peer in common. */
function commonPeer(a: number, b: number, isOnNetwork: (id: number) => boolean): CommonPeer | undefined {
  if (a === b || b === PEER_ANY) return { peer: a, only: CONNECTIONS.all };
  if (a === PEER_ANY) return { peer: b, only: CONNECTIONS.all };
  return inClass(a, b, isOnNetwork) ?? inClass(b, a, isOnNetwork);
}

/**
 * Returns `peer` and the kinds of connections for which it belongs to a class; undefined if it never does. The identity
 * of a CIDR stands for external addresses (far), and for other hosts of the cluster with an address in the range (near).
 */
function inClass(
  peer: number,
  peerClass: number,
  isOnNetwork: (id: number) => boolean,
): CommonPeer | undefined {
  // A copy counts as near or far, as the connection to its receiver would.
  if (peer === PEER_BROADCAST && peerClass === PEER_NETWORK) return { peer, only: CONNECTIONS.near };
  if (peerClass === PEER_WORLD)
    return peer === PEER_HIDDEN || isOutside(peer) ? { peer, only: CONNECTIONS.far } : undefined;
  if (peerClass === RESERVED['remote-node'])
    return isCidrIdentity(peer) ? { peer, only: CONNECTIONS.near } : undefined;
  return peerClass === PEER_NETWORK && isOnNetwork(peer) ? { peer, only: CONNECTIONS.near } : undefined;
}
