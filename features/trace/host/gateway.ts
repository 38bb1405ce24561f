/** The effect of gateway modes on a trace. */
import { type api, ipFamily } from '../../../base/core/index.ts';
import type { GatewayMode } from '../../../network/datapath/index.ts';
import type { TraceQuery } from '../../../policy/index.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { partyEndpoints } from './party.ts';

type GatewayFacts = Pick<TraceQuery, 'isIsolated' | 'isUnprotected' | 'isRouted'>;

/** A container that is given by name is isolated if all its addresses are, and open if one of them is. */
export function findGatewayFacts(
  { networks }: Pick<TraceSources, 'networks'>,
  { source, destination }: Pick<ParsedTrace, 'source' | 'destination'>,
  endpoints: readonly api.Endpoint[],
): GatewayFacts {
  const modesOf = (party: api.TraceParty): GatewayMode[] =>
    partyEndpoints(party, endpoints).flatMap(({ network, ipv4, ipv6 }) => {
      const modes = networks.list().find(({ name }) => name === network)?.gatewayModes;
      const addresses = party.address === undefined ? [ipv4, ipv6].filter(Boolean) : [party.address];
      return addresses.map((address) => modes?.[ipFamily(address)] ?? 'nat');
    });
  const [from, to] = [modesOf(source), modesOf(destination)];
  return {
    isIsolated: [from, to].some((modes) => modes.length > 0 && modes.every((mode) => mode === 'isolated')),
    isUnprotected: to.includes('nat-unprotected'),
    isRouted: to.includes('routed'),
  };
}
