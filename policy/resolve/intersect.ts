import { isCidrIdentity, isMeshIdentity, RESERVED } from '../../base/identity/index.ts';
import {
  byPeer,
  CONNECTIONS,
  EntryTable,
  PEER_ANY,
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
  // other clusters can have thousands of identities, which are in no class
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
  /** The connections for which `peer` stands for both. */
  only: number;
}

/** Returns the identity or peer class that both stand for; undefined if they have no peer in common. */
function commonPeer(a: number, b: number, isOnNetwork: (id: number) => boolean): CommonPeer | undefined {
  if (a === b || b === PEER_ANY) return { peer: a, only: CONNECTIONS.all };
  if (a === PEER_ANY) return { peer: b, only: CONNECTIONS.all };
  return inClass(a, b, isOnNetwork) ?? inClass(b, a, isOnNetwork);
}

/**
 * Returns `peer` with the connections for which it belongs to a class. The identity of a CIDR stands for addresses
 * outside, and for other hosts of the cluster that have an address in this range.
 */
function inClass(
  peer: number,
  peerClass: number,
  isOnNetwork: (id: number) => boolean,
): CommonPeer | undefined {
  if (peerClass === PEER_WORLD) return isOutside(peer) ? { peer, only: CONNECTIONS.far } : undefined;
  if (peerClass === RESERVED['remote-node'])
    return isCidrIdentity(peer) ? { peer, only: CONNECTIONS.near } : undefined;
  return peerClass === PEER_NETWORK && isOnNetwork(peer) ? { peer, only: CONNECTIONS.near } : undefined;
}
