/**
 * Turns the open connections that a host reports into links for the map of `weir ui`, so that the map also shows
 * connections that are idle. A connection mostly has only addresses, while a link joins two "parties". A party is a box
 * of the map: a service, a container, a host or an external server (party.ts).
 */
import type { api } from '../../base/core/index.ts';
import { DNS_PORT, portText } from './flow-text.ts';
import { endpointParty } from './graph.ts';
import { knownParty, outside, type Party } from './party.ts';
import type { OpenLink } from './traffic.ts';

/**
 * Returns the links for the connections of the host `node`. Omits DNS queries, as the map does, and containers that are
 * not among the endpoints.
 */
export function openLinks(
  connections: readonly api.OpenConnection[],
  endpoints: readonly api.Endpoint[],
  node: string,
): OpenLink[] {
  // networks that do not span hosts can have the same addresses, so the host's own containers come last and win
  const sorted = endpoints.toSorted((a, b) => Number(a.node === node) - Number(b.node === node));
  const containers = new Map(
    sorted.flatMap((each) => [each.ipv4, each.ipv6].map((ip) => [ip, endpointParty(each)] as const)),
  );
  // an end without labels is looked up by its address; `outsideName` is the name for an end outside of the cluster
  const partyOf = (end: api.OpenEnd, outsideName: string): Party | undefined =>
    end.labels.length === 0 ? containers.get(end.ip) : (knownParty(end, node) ?? outside(outsideName));
  return connections.flatMap(({ source, destination, protocol, port }) => {
    const [from, to] = [partyOf(source, 'world'), partyOf(destination, destination.ip)];
    const isQuery = port === DNS_PORT && destination.labels.length > 0 && destination.cluster === undefined;
    return from === undefined || to === undefined || isQuery
      ? []
      : { from, to, port: portText(port, protocol) };
  });
}
