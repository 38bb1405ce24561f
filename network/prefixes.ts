/**
 * Gives the address allocator (IPAM) what it needs to choose subnets for new networks: the ranges to choose from, which
 * come from weir's settings and from dockerd's `default-address-pools`, and the host's routes, which a new subnet must
 * not overlap.
 */
import { type api, cidrContains, type Log, parseCidr } from '../base/core/index.ts';
import { SUBNET_LENGTH6 } from '../base/feature/index.ts';
import { hasIpv6, type InterfaceAddress, type Netlink, type Route } from '../base/kernel/index.ts';
import {
  type ClusterRange,
  type HostRoute,
  Ipam,
  type IpamOptions,
  type RouteConflict,
} from '../ipam/index.ts';
import { type DockerdSettings, HOST_DEVICE, isOwnRoute } from './datapath/index.ts';
import type { NetworkConfig } from './settings.ts';

/**
 * The least number of bits between the IPv6 cluster CIDR and a network's prefix. It leaves space for about 200 networks
 * even if the cluster CIDR is longer than a /56.
 */
const NETWORK_BITS = 8;

/** Returns the IPv4 range, and the IPv6 range if the kernel supports IPv6. */
export function clusterRanges({
  clusterCidr,
  clusterCidr6,
  nodePrefixLength,
}: Pick<NetworkConfig, 'clusterCidr' | 'clusterCidr6' | 'nodePrefixLength'>): ClusterRange[] {
  const subnetLength = Math.max(SUBNET_LENGTH6, parseCidr(clusterCidr6).length + NETWORK_BITS);
  const ipv6 = { cidr: clusterCidr6, subnetLength };
  return [{ cidr: clusterCidr, subnetLength: nodePrefixLength }, ...(hasIpv6() ? [ipv6] : [])];
}

/**
 * Returns dockerd's `default-address-pools`. If the user has set `cluster-cidr` or `cluster-cidr6`, that setting takes
 * precedence, and the pools of its address family are left out.
 */
export function dockerPools(
  { addressPools }: Pick<DockerdSettings, 'addressPools'>,
  settings: readonly api.Setting[],
): ClusterRange[] {
  const isChosen = (base: string): boolean => {
    const name = base.includes(':') ? 'cluster-cidr6' : 'cluster-cidr';
    return settings.some((setting) => setting.name === name && setting.source !== 'default');
  };
  return addressPools.flatMap(({ base, size }) => (isChosen(base) ? [] : { cidr: base, subnetLength: size }));
}

/** Returns the prefixes that the host reaches without weir. Automatic subnets must not overlap them. */
export function hostRoutes(netlink: Netlink): HostRoute[] {
  const addresses = netlink.addresses();
  const own = netlink.link(HOST_DEVICE)?.index;
  const isOther = (route: Route): boolean =>
    !isOwnRoute(route) && (own === undefined || route.ifindex !== own);
  return netlink
    .routes()
    .filter((route) => isOther(route) && route.type === 'unicast' && !route.destination.endsWith('/0'))
    .map((route) => ({ ...parseCidr(route.destination), isConnected: isConnected(route, addresses) }));
}

/** Returns whether a route is the connected route of an interface address. */
function isConnected({ destination, ifindex }: Route, addresses: readonly InterfaceAddress[]): boolean {
  const network = parseCidr(destination);
  return addresses.some(
    (item) =>
      item.ifindex === ifindex && item.length === network.length && cidrContains(network, item.address),
  );
}

/**
 * Opens IPAM and logs a warning for each subnet that overlaps a route of the host. Existing networks keep working; new
 * networks get other subnets.
 */
export async function openIpam({ log, ...options }: IpamOptions & { log: Log }): Promise<Ipam> {
  const onConflict = ({ subnet, route }: RouteConflict): void =>
    log.warn('subnet overlaps a route of this host', { subnet, route });
  const ipam = await Ipam.open({ ...options, onConflict });
  ipam.conflicts().forEach(onConflict);
  return ipam;
}
