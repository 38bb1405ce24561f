/** Collects what is known about the path to each other host. */
import { ipFamily, IPV6_MTU } from '../../../base/core/index.ts';
import type { PortState, ProbedHost, Reachability } from '../../../cluster/index.ts';
import type { Way } from '../../../network/datapath/index.ts';
import type { HostHealth } from './host-health.ts';

const VXLAN_PORT = 8472;
const VXLAN_BYTES = { 4: 50, 6: 70 } as const;
/** With the IPv4 and GRE header inside. */
const WIREGUARD_BYTES = { 4: 88, 6: 108 } as const;
/** The IPv6 header inside WireGuard is so much larger than the IPv4 header that probes have. */
export const IPV6_EXTRA = 20;
/** Size of probes that need fragments wherever the packets of containers with IPv6 do. */
const FRAGMENTED = IPV6_MTU + IPV6_EXTRA;

export interface Findings {
  name: string;
  address: string;
  state: Reachability;
  latencyMs: number | undefined;
  tunnel: 'vxlan' | 'wireguard' | 'none';
  /** UDP port of the tunnel; undefined without one, or if WireGuard has no key for the host. */
  tunnelPort: number | undefined;
  /** State of the port of its agent; undefined if it is not known. */
  channel: PortState | undefined;
  /** Whether its agent is stopped for longer than a restart takes. */
  isStopped: boolean;
  isInOtherCluster: boolean;
  /** Largest packet between the hosts that passes, and that this host sends. Both include the tunnel's headers. */
  pathMtu: number | undefined;
  expectedMtu: number;
  /** Set if containers with IPv6 need fragments, and these are lost: the MTU with which they need none. */
  neededMtu?: number;
}

/** Returns the findings sorted by the name of the host. */
export function healthFindings(health: HostHealth, ways: ReadonlyMap<string, Way>): Findings[] {
  const all = [...ways].map(([name, way]): Findings => {
    const [host, { bytes, ...tunnel }] = [health.of(name), tunnelFindings(way)];
    const live = host?.state === 'reachable' ? host : undefined;
    return {
      name,
      address: way.address,
      state: host?.state ?? 'unknown',
      ...tunnel,
      ...wayMtus(way, bytes, live),
      latencyMs: live?.reply?.latencyMs,
      channel: host && health.channels.stateOf(host),
      isStopped: health.isStopped(name),
      isInOtherCluster: health.inOtherCluster.has(name),
    };
  });
  return all.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** Returns the size of a probe that is as large between the hosts as the largest packet of a container. */
export function probeSize(way: Way, hasIpv6: boolean): number {
  if (!hasIpv6) return way.mtu;
  return way.mtu < IPV6_MTU ? FRAGMENTED : way.mtu + ipv6Overhead(way);
}

function ipv6Overhead({ linkMtu }: Way): number {
  return linkMtu === undefined ? 0 : IPV6_EXTRA;
}

function wayMtus(
  way: Way,
  bytes: number,
  host?: ProbedHost,
): Pick<Findings, 'pathMtu' | 'expectedMtu' | 'neededMtu'> {
  const expectedMtu = way.linkMtu ?? way.mtu + bytes;
  const { full = 0, size } = host?.mtu ?? {};
  const isOfThisWay = full === probeSize(way, false) || full === probeSize(way, true);
  if (size === undefined || !isOfThisWay) return { pathMtu: undefined, expectedMtu };
  const unfragmented = way.mtu < IPV6_MTU ? way.mtu : full;
  if (size < unfragmented) return { pathMtu: size + bytes, expectedMtu };
  const neededMtu = IPV6_MTU + bytes + ipv6Overhead(way);
  return { pathMtu: expectedMtu, expectedMtu, ...(size !== full && { neededMtu }) };
}

/** Returns the tunnel to a host, and the bytes that it adds to a probe. */
function tunnelFindings(way: Way): Pick<Findings, 'tunnel' | 'tunnelPort'> & { bytes: number } {
  const family = ipFamily(way.address);
  if (way.isEncrypted || way.wireguardPort !== undefined)
    return { tunnel: 'wireguard', tunnelPort: way.wireguardPort, bytes: WIREGUARD_BYTES[family] };
  if (way.routing === 'native') return { tunnel: 'none', tunnelPort: undefined, bytes: 0 };
  return { tunnel: 'vxlan', tunnelPort: VXLAN_PORT, bytes: VXLAN_BYTES[family] };
}
