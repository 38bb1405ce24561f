/** The addresses and ports at which one port of a service is reached, and its backends at each. Pure functions. */
import { ipFamily } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import type { ServiceKey } from '../../../bpf/index.ts';
import { TUNNEL_PORTS } from '../stack/marks.ts';
import type { Backend, BalancedPort, PublicPort } from './balanced-port.ts';
import { ANY } from './port-table.ts';

export interface Place {
  key: ServiceKey;
  family: Family;
  kind: 'own' | 'host' | 'floating' | 'external';
  /** Whether it is a port of the host that cannot use all backends. */
  isLimited: boolean;
  sourceRanges: readonly string[] | undefined;
}

export const PROTOCOL = { tcp: 6, udp: 17, sctp: 132, any: 0 } as const;
const ICMP = { 4: 1, 6: 58 } as const;

function isRelayable({ isRemote, acceptsRelay }: Backend): boolean {
  return isRemote !== true || acceptsRelay === true;
}

export function listPlaces(balanced: BalancedPort, hasIpv6: boolean): Place[] {
  const { protocol, addresses, port, hostPorts, bound = [], floating = [], external = [] } = balanced;
  const isMixed = !balanced.backends.every(isRelayable);
  const everywhere = hasIpv6 ? [ANY[4], ANY[6]] : [ANY[4]];
  const placeOf = (kind: Place['kind'], at: PublicPort): Place => {
    const family = ipFamily(at.address);
    const number = protocol === 'icmp' ? ICMP[family] : PROTOCOL[protocol];
    const key = { address: at.address, port: at.port, protocol: number };
    return { key, family, kind, isLimited: isMixed && kind !== 'own', sourceRanges: at.sourceRanges };
  };
  return [
    ...addresses.map((address) => placeOf('own', { address, port })),
    ...hostPorts.flatMap((each) => everywhere.map((address) => placeOf('host', { address, port: each }))),
    ...bound.map((each) => placeOf('host', each)),
    ...floating.map((each) => placeOf('floating', each)),
    ...external.map((each) => placeOf('external', each)),
  ];
}

/** Returns the same text for places with the same backends. */
export function placeSet({ family, isLimited, kind }: Place): string {
  return `${family}${isLimited ? 'l' : ''}${kind === 'floating' ? 'f' : ''}`;
}

/** Returns those of the port's backends to which a place leads. */
export function backendsAt(
  place: Place,
  { backends: all, protocol, isKubernetes }: Pick<BalancedPort, 'backends' | 'protocol' | 'isKubernetes'>,
  isContainer: (address: string) => boolean,
): readonly Backend[] {
  const backends = place.isLimited ? all.filter(isRelayable) : all;
  const own = backends.filter(({ address }) => ipFamily(address) === place.family);
  // the client would get this host's address, by which other hosts accept packets on these ports
  const isTunnel = ({ address, port }: Backend): boolean =>
    protocol === 'udp' && port >= TUNNEL_PORTS.first && port <= TUNNEL_PORTS.last && !isContainer(address);
  if (isKubernetes) return own.filter((backend) => !isTunnel(backend));
  if (own.length > 0 || place.family === 4 || place.kind === 'floating') return own;
  // an IPv6 address leads to containers without IPv6 if there are no other backends
  return backends.filter(({ address, isRemote }) => isRemote !== true && isContainer(address));
}
