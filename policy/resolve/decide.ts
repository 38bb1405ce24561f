/**
 * Decides whether policy allows a new connection. It repeats in TypeScript the datapath's lookups in the BPF policy map
 * (bpf/lib/policy/), so that `weir policy trace` and the DNS proxy reach the same verdict as the kernel.
 *
 * The map has entries for each container. An entry allows or denies a peer on some ports. It names the peer by its
 * identity, by a "class" that stands for many identities, such as the world, or as any peer. An entry can also carry a
 * "claim": a number that encodes whether the peer must be authenticated, and of which the highest decides
 * (authentication.ts).
 */
import { UDP } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { FrontendKind } from '../rule.ts';
import { highest, claimRequirement, satisfies } from './authentication.ts';
import {
  CONNECTIONS,
  type Direction,
  type Match,
  type PolicyEntry,
  PEER_ANY,
  PEER_BROADCAST,
  PEER_DNS,
  DNS_PORT,
  DNS_PROTOCOLS,
  PEER_HIDDEN,
  PEER_NETWORK,
  PEER_OPEN,
  entryConnections,
  entryCovers,
  entryMatch,
  portPrefixLength,
} from './entry.ts';
import { type Peer, classifyPeer, isOtherMachine } from './isolation.ts';

/** A new connection from or to the endpoint whose policy entries are looked up. */
export interface Query {
  direction: Direction;
  peer: Peer;
  /** Whether the client is on the network of the destination address. */
  sameNetwork: boolean;
  /** The IANA protocol number. */
  protocol: number;
  /** Destination port; 0 where the protocol has none. */
  port: number;
  /** Whether the connection uses a published port of the host. */
  published?: boolean;
  /** Whether the endpoint uses one of Docker's own bridges for it. The entries must then include those for PEER_OPEN. */
  bridged?: boolean;
  /** With `bridged`: whether Docker hides the client. `peer` is then the world, and the entries for PEER_HIDDEN count too. */
  hidden?: boolean;
  /** Whether it is a copy of a broadcast or multicast datagram. The entries for PEER_BROADCAST then count too. */
  isCopy?: boolean | undefined;
  /** Whether the peer is on this host or on an encrypted path. Default: containers and the host are on this host. */
  isAuthenticated?: boolean | undefined;
  /** Where the client has connected to, if weir forwards that to `port`. `decide` ignores it: see `frontendDenial`. */
  frontend?: UsedFrontend | undefined;
}

/** A published port of the client's own host, or a port of a service. */
export interface UsedFrontend {
  kind: FrontendKind;
  port: number;
  /** The name of the service, and its addresses. */
  service?: readonly string[];
}

export interface Decision {
  verdict: 'allow' | 'deny';
  /** Drop reason: 0 (allowed), 133 (no entry allows it), 181 (an entry denies it) or 189 (not authenticated). */
  reason: 0 | 133 | 181 | 189;
  /** Set if entries allow the connection, and a rule requires authentication for it. */
  authentication?: 'required' | 'test-always-fail';
  /** 1-based position of the matching rule; 0 for the default isolation, or if no entry matched. */
  rule: number;
  /** Which of peer, protocol and port the deciding entry specifies. */
  match: Match;
  /** Allowed only because the connection uses a published port. */
  published?: true;
  /** The agent answers or forwards the connection, by the DNS rules. */
  redirected?: true;
}

/**
 * Returns the datapath's verdict, using the same three lookups: the most specific entry for the peer's identity, for its
 * class, and for any peer. The first deny among these wins. Otherwise the first allow wins, provided that the peer has
 * the required authentication.
 */
export function decide(entries: readonly PolicyEntry[], query: Query): Decision {
  if (isRedirected(entries, query))
    return { verdict: 'allow', reason: 0, rule: 0, match: 'none', redirected: true };
  const decision = lookUp(entries, query);
  const isOpen = query.bridged === true && longestMatch(entries, PEER_OPEN, query) !== undefined;
  // weir's own default denials hold on a bridge only beside other rules (bridges.ts).
  return isOpen && decision.verdict === 'deny'
    ? { verdict: 'allow', reason: 0, rule: 0, match: 'all' }
    : decision;
}

function lookUp(entries: readonly PolicyEntry[], query: Query): Decision {
  const peerClass = classifyPeer(query.peer, query.sameNetwork);
  const connection = connectionBit(query, peerClass);
  const peers = [
    ...new Set([query.peer.id, peerClass, PEER_ANY]),
    ...(query.isCopy === true ? [PEER_BROADCAST] : []),
    ...(query.hidden === true ? [PEER_HIDDEN] : []),
  ];
  const found = peers.flatMap((peer) => longestMatch(entries, peer, query) ?? []);
  const hits = found.filter((hit) => (entryConnections(hit) & connection) !== 0);
  const deny = hits.find((entry) => entry.verdict === 'deny');
  if (deny !== undefined) return { verdict: 'deny', reason: 181, rule: deny.rule, match: entryMatch(deny) };
  const [allow] = hits;
  if (allow === undefined) return { verdict: 'deny', reason: 133, rule: 0, match: 'none' };
  const isPublished = (entryConnections(allow) & ~CONNECTIONS.published) === 0;
  const published = isPublished && query.bridged !== true ? { published: true as const } : {};
  const allowed = { verdict: 'allow', reason: 0, rule: allow.rule, match: entryMatch(allow) } as const;
  return authenticate({ ...allowed, ...published }, highest(found), query);
}

/** Turns an allow into a denial if the peer lacks the authentication that `claim` requires (authentication.ts). */
function authenticate(allowed: Decision, claim: PolicyEntry | undefined, query: Query): Decision {
  const authentication = claimRequirement(claim?.authentication);
  if (claim === undefined || authentication === undefined) return allowed;
  const { isAuthenticated = !isOtherMachine(query.peer.id) } = query;
  if (satisfies(claim.authentication, isAuthenticated)) return { ...allowed, authentication };
  return { verdict: 'deny', reason: 189, rule: claim.rule, match: allowed.match, authentication };
}

/**
 * Whether an endpoint may send DNS queries for all names to external servers. `entriesFor` returns its policy entries for
 * some peers.
 */
export function allowsDns(entriesFor: (peers: readonly number[]) => readonly PolicyEntry[]): boolean {
  const peer = { id: RESERVED.world, labels: [] };
  const query = { direction: 'egress', peer, sameNetwork: false, protocol: UDP, port: DNS_PORT } as const;
  const { verdict, redirected } = decide(entriesFor([peer.id, PEER_ANY, PEER_DNS]), query);
  return verdict === 'allow' && redirected !== true;
}

/** Returns the one bit of `CONNECTIONS` that describes this connection. On Docker's bridges, all count as published. */
function connectionBit({ peer, published, bridged }: Query, peerClass: number): number {
  const isNear = peerClass === PEER_NETWORK || peer.id === RESERVED['remote-node'];
  const among = isNear ? CONNECTIONS.near : CONNECTIONS.far;
  return among & (published === true || bridged === true ? CONNECTIONS.published : ~CONNECTIONS.published);
}

/** Whether the agent handles the query, because rules for the endpoint contain DNS names. */
function isRedirected(entries: readonly PolicyEntry[], { direction, protocol, port }: Query): boolean {
  return (
    direction === 'egress' &&
    port === DNS_PORT &&
    DNS_PROTOCOLS.includes(protocol) &&
    entries.some(({ peer }) => peer === PEER_DNS)
  );
}

export function longestMatch(
  entries: readonly PolicyEntry[],
  peer: number,
  { direction, protocol, port }: Query,
): PolicyEntry | undefined {
  let best: PolicyEntry | undefined;
  for (const entry of entries) {
    if (entry.peer !== peer || entry.direction !== direction) continue;
    if (!entryCovers(entry, { protocol, port, portBits: 16 })) continue;
    if (best === undefined || portPrefixLength(entry) > portPrefixLength(best)) best = entry;
  }
  return best;
}
