/**
 * Lists the frontends of one port of a load-balanced service, and the backends (containers) that each may use. For
 * example, port 80 of a service with `weir.publish=8080:80` has the frontends 10.210.0.5:80 (its virtual IP),
 * 0.0.0.0:8080 and [::]:8080. Not every backend suits every frontend: it may have the wrong IP version, or be on a host
 * that accepts no forwarded clients.
 *
 * Pure functions, for balancer.ts.
 */
import { ICMP, ICMP6, ipFamily, SCTP, TCP, UDP } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import type { ServiceKey } from '../../../bpf/index.ts';
import { TUNNEL_PORTS } from '../stack/marks.ts';
import type { Backend, BalancedPort, PublicPort } from './balanced-port.ts';
import { ANY } from './port-table.ts';

export interface PortFrontend {
  key: ServiceKey;
  family: Family;
  /**
   * Whose address it has: the service's virtual IP (`own`), the host's, a floating one, or an external one of
   * Kubernetes.
   */
  kind: 'own' | 'host' | 'floating' | 'external';
  /**
   * Whether some backends must be left out, because their hosts do not accept clients that this host forwards from a
   * published port.
   */
  isLimited: boolean;
  sourceRanges: readonly string[] | undefined;
}

export const PROTOCOL = { tcp: TCP, udp: UDP, sctp: SCTP, any: 0 } as const;
const ICMP_PROTOCOL = { 4: ICMP, 6: ICMP6 } as const;

/** Whether this host may forward clients of its published ports to a backend. Another host must have agreed to that. */
function isRelayable({ isRemote, acceptsRelay }: Backend): boolean {
  return isRemote !== true || acceptsRelay === true;
}

export function listPortFrontends(balanced: BalancedPort, hasIpv6: boolean): PortFrontend[] {
  const { protocol, addresses, port, hostPorts, bound = [], floating = [], external = [] } = balanced;
  const hasUnrelayable = !balanced.backends.every(isRelayable);
  const everywhere = hasIpv6 ? [ANY[4], ANY[6]] : [ANY[4]];
  const frontendOf = (kind: PortFrontend['kind'], at: PublicPort): PortFrontend => {
    const family = ipFamily(at.address);
    const number = protocol === 'icmp' ? ICMP_PROTOCOL[family] : PROTOCOL[protocol];
    const key = { address: at.address, port: at.port, protocol: number };
    return { key, family, kind, isLimited: hasUnrelayable && kind !== 'own', sourceRanges: at.sourceRanges };
  };
  return [
    ...addresses.map((address) => frontendOf('own', { address, port })),
    ...hostPorts.flatMap((each) => everywhere.map((address) => frontendOf('host', { address, port: each }))),
    ...bound.map((each) => frontendOf('host', each)),
    ...floating.map((each) => frontendOf('floating', each)),
    ...external.map((each) => frontendOf('external', each)),
  ];
}

/** Returns a key that is equal for frontends that can share a set of backends. */
export function backendSetKey({ family, isLimited, kind }: PortFrontend): string {
  return `${family}${isLimited ? 'l' : ''}${kind === 'floating' ? 'f' : ''}`;
}

/** Returns the backends of the port that a frontend may use. */
export function backendsAt(
  frontend: PortFrontend,
  { backends: all, protocol, isKubernetes }: Pick<BalancedPort, 'backends' | 'protocol' | 'isKubernetes'>,
  isContainer: (address: string) => boolean,
): readonly Backend[] {
  const backends = frontend.isLimited ? all.filter(isRelayable) : all;
  const ofSameFamily = backends.filter(({ address }) => ipFamily(address) === frontend.family);
  // A backend outside the containers must not have a UDP port of VXLAN or WireGuard. Its clients are masqueraded to
  // this host's address, and other hosts accept tunnel packets from that address, so a client could forge them.
  const isTunnel = ({ address, port }: Backend): boolean =>
    protocol === 'udp' && port >= TUNNEL_PORTS.first && port <= TUNNEL_PORTS.last && !isContainer(address);
  if (isKubernetes) return ofSameFamily.filter((backend) => !isTunnel(backend));
  if (ofSameFamily.length > 0 || frontend.family === 4 || frontend.kind === 'floating') return ofSameFamily;
  // An IPv6 frontend without IPv6 backends uses the IPv4 containers of this host.
  return backends.filter(({ address, isRemote }) => isRemote !== true && isContainer(address));
}
