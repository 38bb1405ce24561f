/**
 * The denials that go by the port which a client has used. The lookups are those of bpf/lib/policy/frontends.h.
 *
 * Other rules see a connection only after its translation: with `-p 2222:22`, one to port 2222 of the host is one to port 22
 * of a container. So `weir.egress-deny=host:2222` also has a policy entry for a peer that stands for all frontends of the host.
 * A service also has peers of its own, for its name and its addresses (service-peer.ts).
 *
 * The proxy must likewise read the names that are denied on the outer port, which is 80 with `-p 80:8080`. The request map
 * has a filter with these denials, for the peer PEER_FRONTEND. If the inner port has a filter too, the connection needs both,
 * and the datapath cannot combine filters. So outer ports with the same denials form a numbered "group", and each request
 * entry has a copy for each group, which includes that group's denials.
 *
 * For example, `a.io:80 PUT, b.io:8080 PUT` makes port 80 group 1, and port 8080 group 2. A connection through `-p 80:8080`
 * finds group 1 in the entry of PEER_FRONTEND for port 80. It then uses the copy of port 8080 for group 1, which has both.
 */
import { type Decision, longestMatch, type Query, type UsedFrontend } from './decide.ts';
import { entryMatch, FRONTEND_PEERS, type PolicyEntry } from './entry.ts';
import { servicePeer } from './service-peer.ts';

export interface FrontendDenial extends Decision {
  deniedAt: UsedFrontend;
}

/** Returns the denial of the query's frontend, if there is one. */
export function frontendDenial(entries: readonly PolicyEntry[], query: Query): FrontendDenial | undefined {
  const { frontend } = query;
  if (frontend === undefined) return undefined;
  const peers = [FRONTEND_PEERS[frontend.kind], ...(frontend.service ?? []).map(servicePeer)];
  const [entry] = peers.flatMap(
    (peer) => longestMatch(entries, peer, { ...query, port: frontend.port }) ?? [],
  );
  return (
    entry && { verdict: 'deny', reason: 181, rule: entry.rule, match: entryMatch(entry), deniedAt: frontend }
  );
}

/**
 * Each group multiplies a container's filters, of which the proxy can hold only so many.
 * @limit policy | ports with different denials in `weir.egress-deny`, counting 80, 443 and 8443, that weir tells apart at
 * published ports and services | The highest ports share their denials there, so a request that is denied on one of them may be denied on
 * another. Use the same denials for several ports.
 */
const MAX_GROUPS = 8;

export interface FrontendGroups<Denial> {
  /** The group of each outer port, counted from 1. */
  numbers: number[];
  /** The denials of each group. */
  denials: Map<number, Set<Denial>>;
}

/** Divides outer ports into groups. Each port is given as its denials, in a fixed order. */
export function frontendGroups<Denial>(ports: readonly (readonly Denial[])[]): FrontendGroups<Denial> {
  const isSame = (one: readonly Denial[], other: readonly Denial[]): boolean =>
    one.length === other.length && one.every((denial, at) => denial === other[at]);
  const distinct = ports.filter((port, at) => ports.findIndex((each) => isSame(each, port)) === at);
  const denials = new Map<number, Set<Denial>>();
  const numbers = ports.map((port) => {
    const group = Math.min(distinct.findIndex((each) => isSame(each, port)) + 1, MAX_GROUPS);
    denials.set(group, new Set([...(denials.get(group) ?? []), ...port]));
    return group;
  });
  return { numbers, denials };
}
