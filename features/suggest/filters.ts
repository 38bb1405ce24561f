/** Finds the rules on requests that apply to a connection, by the datapath's lookups in the request map. */
import { PolicyDirection } from '../../bpf/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { type Distance, lookupOrder, PEER_ANY, type RequestFilter, TCP } from '../../policy/index.ts';

/** All bits of the key count. */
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
    if (endpoint === 0 || entryOf(PEER_ANY) === undefined) return [];
    const set = lookupOrder(other, distance).map(entryOf).find(Boolean)?.[distance] ?? 0;
    return enforcement.requests.sets.get(set) ?? [];
  });
}
