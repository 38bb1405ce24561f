/**
 * Decides which containers may still use DNS (port 53) under the rules that `weir policy suggest` proposes from
 * recorded connections. A container that looks up external names must keep DNS. One that does not should lose it,
 * because queries for arbitrary names can carry data out. So the functions here add and remove DNS traffic in the
 * records, before these become rules.
 *
 * A record's `peer` is the other end as a rule would name it, and `other` is set if that end is a container. `own` are
 * the records of one container or service.
 */
import { type api, UDP } from '../../base/core/index.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';
import { isPeerName } from '../../policy/index.ts';
import { serviceId } from './peers.ts';

export const DNS_PORT = 53;
/**
 * The peer of a marker entry, which records that a container has received a useful DNS answer about an external name. It
 * is empty, so that it cannot be the peer of a rule.
 */
const ANSWERED = '';

/**
 * Whether a DNS answer shows that the container needs external DNS. Failed queries do not, because Docker also forwards
 * the names of containers that have not started yet.
 */
export function isOutsideAnswer(
  { rcode, type, addresses }: api.FlowDns,
  isInside: (address: string) => boolean,
): boolean {
  return rcode === 0 && (['A', 'AAAA'].includes(type) ? !addresses.every(isInside) : type !== 'PTR');
}

/** Returns the marker entry that records a useful answer for a client: see `ANSWERED`. */
export function answerEntry(client: Named, lastSeen: number): SeenConnection {
  return { ...client, peer: ANSWERED, direction: 'egress', protocol: UDP, port: DNS_PORT, lastSeen };
}

/**
 * Removes the DNS traffic of containers that have received no useful answer, and the marker entries. Suggesting DNS for
 * all names without need would let such a container leak data.
 */
export function withoutUnansweredLookups(seen: readonly SeenConnection[]): SeenConnection[] {
  const answered = new Set(seen.filter(({ peer }) => peer === ANSWERED).map(serviceId));
  const isQuery = ({ direction, other, protocol, port, isLookup: isName }: SeenConnection): boolean =>
    direction === 'egress' && isName !== true && other === undefined && protocol === UDP && port === DNS_PORT;
  return seen.filter((each) => each.peer !== ANSWERED && (!isQuery(each) || answered.has(serviceId(each))));
}

/** Whether the rules for these connections of one container list DNS names. The agent then forwards all its queries. */
export function listsNames(own: readonly SeenConnection[]): boolean {
  return own.some(
    ({ direction, peer, isLookup }) => direction === 'egress' && isLookup !== true && isPeerName(peer),
  );
}

/**
 * Adds the queries that a DNS server in a container will get from a host. The agent forwards the queries of a client whose
 * rules list names, so they no longer come from the client's address.
 */
export function withForwardedQueries(
  own: readonly SeenConnection[],
  isForwarded: (client: Named) => boolean,
): SeenConnection[] {
  const forwarded = own.flatMap(({ other, isAway, requests: _requests, ...server }) =>
    server.direction === 'ingress' && server.port === DNS_PORT && other !== undefined && isForwarded(other)
      ? { ...server, peer: isAway ? 'remote-node' : 'host' }
      : [],
  );
  return [...own, ...forwarded];
}
