/**
 * Finds the L7 rules, such as those on HTTP requests, that apply to a connection. `weir policy suggest` proposes rules
 * from the traffic that was allowed. If L7 rules apply, the connection alone does not show that, because the proxy may
 * have denied its requests.
 *
 * This file repeats the lookups that the datapath makes in its BPF map `request`. A "side" is the client's egress or
 * the server's ingress, and a "filter" is the set of L7 rules for one side. The map's key has the identities of that
 * side's container, `subject`, and of the other end, `peer`. Its value has the ID of a filter for each `distance`:
 * `near` if the ends share a network or one is another host of the cluster, else `far`.
 */
import { TCP } from '../../base/core/index.ts';
import { PolicyDirection } from '../../bpf/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { type Distance, lookupOrder, PEER_ANY, type RequestFilter } from '../../policy/index.ts';

/** The prefix length with which a lookup compares all bits of the key. */
const PREFIX_FULL = 128;

export type ConnectionFlow = Pick<
  FlowEvent,
  `${'source' | 'destination'}${'' | 'Endpoint' | 'Identity'}` | 'protocol' | 'destinationPort'
>;

/** Returns the filters of the sides on this host. */
export function findFilters(
  { object, enforcement }: Pick<Datapath, 'object' | 'enforcement'>,
  flow: ConnectionFlow,
  distance: Distance,
): RequestFilter[] {
  if (flow.protocol !== TCP || enforcement.requests.sets.size === 0) return [];
  // The map holds entries of several policy generations. Only those of the current one are in force.
  const generation = object.maps.config.get(0)?.generation ?? 0;
  const key = { prefixLength: PREFIX_FULL, generation, protocol: TCP, port: flow.destinationPort };
  const sides = [
    [PolicyDirection.DIRECTION_EGRESS, flow.sourceEndpoint, flow.sourceIdentity, flow.destinationIdentity],
    [
      PolicyDirection.DIRECTION_INGRESS,
      flow.destinationEndpoint,
      flow.destinationIdentity,
      flow.sourceIdentity,
    ],
  ] as const;
  return sides.flatMap(([direction, endpoint, subject, other]) => {
    const entryOf = (peer: number) => object.maps.request.get({ ...key, direction, subject, peer });
    // Endpoint 0 means no container of this host. A port without an entry for any peer has no L7 rules.
    if (endpoint === 0 || entryOf(PEER_ANY) === undefined) return [];
    const filterId = lookupOrder(other, distance).map(entryOf).find(Boolean)?.[distance] ?? 0;
    return enforcement.requests.sets.get(filterId) ?? [];
  });
}
