/**
 * Collects the facts that `weir health` and `weir status` show about each other host of the cluster: whether it
 * answers, its latency, the tunnel to it, and the largest packet that arrives there. They come from the datapath's
 * route to the host (`HostPath`), and from probes, which are test packets on the same path as those of containers. Most
 * of this file converts between the size of a probe and the MTU between the hosts, which includes the tunnel's headers.
 * diagnosis.ts turns the result into advice.
 */
import { ipFamily, IPV6_MTU } from '../../../base/core/index.ts';
import type { PortState, ProbedHost, Reachability } from '../../../cluster/index.ts';
import type { HostPath } from '../../../network/datapath/index.ts';
import type { HostHealth } from './host-health.ts';

const VXLAN_PORT = 8472;
/** The bytes that VXLAN adds to a container's packet, by the IP version of the hosts' addresses. */
const VXLAN_BYTES = { 4: 50, 6: 70 } as const;
/** The overhead of WireGuard, including the inner IPv4 and GRE headers. */
const WIREGUARD_BYTES = { 4: 88, 6: 108 } as const;
/** The number of bytes by which an inner IPv6 header in WireGuard is larger than the IPv4 header of a probe. */
export const IPV6_EXTRA = 20;
/**
 * The size of the probe on a path whose MTU is below IPv6's minimum of 1280. Packets of containers with IPv6 need
 * fragments there, and a probe of this size does too.
 */
const FRAGMENTED_PROBE_SIZE = IPV6_MTU + IPV6_EXTRA;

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
  /**
   * The size of the largest packet that passes between the hosts, and that of the largest one that this host sends.
   * Both include the tunnel's headers.
   */
  pathMtu: number | undefined;
  expectedMtu: number;
  /**
   * The MTU with which containers with IPv6 would need no fragments. It is set only if they need fragments and these
   * are lost.
   */
  neededMtu?: number;
}

/** Returns the findings sorted by the name of the host. */
export function healthFindings(health: HostHealth, paths: ReadonlyMap<string, HostPath>): Findings[] {
  const all = [...paths].map(([name, path]): Findings => {
    const [host, { bytes, ...tunnel }] = [health.of(name), tunnelFindings(path)];
    const live = host?.state === 'reachable' ? host : undefined;
    return {
      name,
      address: path.address,
      state: host?.state ?? 'unknown',
      ...tunnel,
      ...pathMtus(path, bytes, live),
      latencyMs: live?.reply?.latencyMs,
      channel: host && health.channels.stateOf(host),
      isStopped: health.isStopped(name),
      isInOtherCluster: health.inOtherCluster.has(name),
    };
  });
  return all.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** Returns the size of a probe that is as large between the hosts as the largest packet of a container. */
export function probeSize(path: HostPath, hasIpv6: boolean): number {
  if (!hasIpv6) return path.mtu;
  return path.mtu < IPV6_MTU ? FRAGMENTED_PROBE_SIZE : path.mtu + ipv6Overhead(path);
}

/** Returns `IPV6_EXTRA` for an encrypted path, and otherwise 0. Only an encrypted path has a `linkMtu`. */
function ipv6Overhead({ linkMtu }: HostPath): number {
  return linkMtu === undefined ? 0 : IPV6_EXTRA;
}

/** Converts the size of the largest answered probe to MTUs between the hosts. `bytes` is the overhead of the tunnel. */
function pathMtus(
  path: HostPath,
  bytes: number,
  host?: ProbedHost,
): Pick<Findings, 'pathMtu' | 'expectedMtu' | 'neededMtu'> {
  const expectedMtu = path.linkMtu ?? path.mtu + bytes;
  const { full = 0, size } = host?.mtu ?? {};
  // A measurement is ignored if it was made for another MTU, before the path changed.
  const isOfThisPath = full === probeSize(path, false) || full === probeSize(path, true);
  if (size === undefined || !isOfThisPath) return { pathMtu: undefined, expectedMtu };
  const unfragmented = path.mtu < IPV6_MTU ? path.mtu : full;
  if (size < unfragmented) return { pathMtu: size + bytes, expectedMtu };
  // All unfragmented sizes pass. So if the full size does not, its fragments are lost.
  const neededMtu = IPV6_MTU + bytes + ipv6Overhead(path);
  return { pathMtu: expectedMtu, expectedMtu, ...(size !== full && { neededMtu }) };
}

/** Returns the tunnel to a host, and the bytes that it adds to a probe. */
function tunnelFindings(path: HostPath): Pick<Findings, 'tunnel' | 'tunnelPort'> & { bytes: number } {
  const family = ipFamily(path.address);
  if (path.isEncrypted || path.wireguardPort !== undefined)
    return { tunnel: 'wireguard', tunnelPort: path.wireguardPort, bytes: WIREGUARD_BYTES[family] };
  if (path.routing === 'native') return { tunnel: 'none', tunnelPort: undefined, bytes: 0 };
  return { tunnel: 'vxlan', tunnelPort: VXLAN_PORT, bytes: VXLAN_BYTES[family] };
}
