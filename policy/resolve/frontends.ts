/**
 * The denials that go by the port which a client has used. The lookups are those of bpf/lib/policy/frontends.h.
 *
 * Other rules see a connection only after its translation: with `-p 2222:22`, one to port 2222 of the host is one to port 22
 * of a container. So `weir.egress-deny=host:2222` also has a policy entry for a peer that stands for all frontends of the host.
 * A service also has peers of its own, for its name and its addresses (service-peer.ts).
 *
 * The proxy must likewise read the names that are denied on the outer port, which is 80 with `-p 80:8080`. The request map
 * has a filter with these denials, for the peer PEER_FRONTEND. If the inner port has a filter too, the connection needs both,
 * and the datapath cannot combine filters. So each request entry has a copy that includes the denials of all outer ports.
 *
 * For example, take `a.io:80 PUT, b.io:8080 PUT, c.io:3000 PUT`. A connection through `-p 80:3001` gets only the first denial.
 * One through `-p 80:8080` has two different filters, and gets the copy of port 8080, which has all three.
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
