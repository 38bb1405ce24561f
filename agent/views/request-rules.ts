/** Finds out whether rules on requests apply to a connection, by the datapath's lookups in the request map. */
import { PolicyDirection } from '../../bpf/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { type Distance, lookupOrder, PEER_ANY, TCP } from '../../policy/index.ts';
import type { Parts } from '../parts.ts';

/** All bits of the key count. */
const PREFIX_FULL = 128;

export type ConnectionFlow = Pick<
  FlowEvent,
  `${'source' | 'destination'}${'' | 'Endpoint' | 'Identity'}` | 'protocol' | 'destinationPort'
>;

/** Whether a side on this host has HTTP or Kafka rules for the connection. A check of the server name is not one. */
export function hasRequestRules(
  { object, enforcement }: Parts['datapath'],
  flow: ConnectionFlow,
  distance: Distance,
): boolean {
  if (flow.protocol !== TCP) return false;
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
  return sides.some(([direction, endpoint, subject, other]) => {
    const entryOf = (peer: number) => object.maps.request.get({ ...key, direction, subject, peer });
    if (endpoint === 0 || entryOf(PEER_ANY) === undefined) return false;
    const set = lookupOrder(other, distance).map(entryOf).find(Boolean)?.[distance] ?? 0;
    return set !== 0 && enforcement.requests.sets.get(set)?.kind !== 'tls';
  });
}
