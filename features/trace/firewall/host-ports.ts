/**
 * Helpers with which `weir policy trace` finds out whether a connection goes to a published port of this host, because
 * the policy of the containers behind that port then applies. A "party" is the trace's source or destination, as the
 * user gave it.
 */
import { type api, type Cidr, type Family, ipFamily, parseCidr } from '../../../base/core/index.ts';
import type { Frontend } from '../../../network/datapath/index.ts';
import { PROTOCOLS } from '../../../policy/index.ts';
import type { TraceSources } from '../sources.ts';

export const isWildcard = (address: string): boolean => address === '0.0.0.0' || address === '::';
export const isLoopback = (address: string): boolean => /^(127\.|::1$)/.test(address);

export interface HostFrontend extends Frontend {
  /** Set if Docker publishes the port, for a container on one of its bridges. */
  isOfDocker?: true;
}

/** The map also has an entry for the container's end of each port, which is left out. */
export function dockerFrontends({ datapath }: Pick<TraceSources, 'datapath'>): HostFrontend[] {
  const bridged = new Set(
    datapath.endpoints.list().flatMap(({ isBridged, addresses }) => (isBridged ? addresses : [])),
  );
  if (bridged.size === 0) return [];
  return [...datapath.object.maps.published.entries()]
    .filter(([, target]) => bridged.has(target.address))
    .map(([key, { address, port }]) => ({
      ...key,
      targets: [{ address, port, weight: 1 }],
      isOfDocker: true,
    }));
}

export function listFrontends({ datapath }: Pick<TraceSources, 'datapath'>): HostFrontend[] {
  return [
    ...datapath.ports.frontends(),
    ...datapath.balancer.frontends(),
    ...datapath.balancer.nodePorts(),
    ...dockerFrontends({ datapath }),
  ];
}

export function hasPort(
  own: Pick<Frontend, 'port' | 'protocol'>,
  { port, protocol }: api.TracePort,
): boolean {
  return own.port === port && PROTOCOLS[protocol].includes(own.protocol);
}

export function toTracePort({ protocol }: Pick<Frontend, 'protocol'>, port: number): api.TracePort {
  const name = (['TCP', 'SCTP'] as const).find((each) => PROTOCOLS[each].includes(protocol));
  return { port, protocol: name ?? 'UDP' };
}

/** Returns the CIDR of a party that is given as an address or a range. */
export function partyRange({ address, labels = [] }: api.TraceParty): Cidr | undefined {
  const text = address ?? labels.find((label) => label.startsWith('cidr:'))?.slice('cidr:'.length);
  return text === undefined ? undefined : parseCidr(text);
}

/** Returns the address of a party that is a single address, and undefined for a range or any other party. */
export function partyAddress(party: api.TraceParty): string | undefined {
  const range = partyRange(party);
  return range && range.length === (range.family === 4 ? 32 : 128) ? range.address : undefined;
}

/** Returns whether a client of this address family can use the frontend. Returns true if the family is not known. */
export function fitsFamily({ address }: Frontend, family: Family | undefined): boolean {
  return family === undefined || ipFamily(address) === family;
}
