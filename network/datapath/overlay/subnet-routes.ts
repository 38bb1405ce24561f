/**
 * Gives the host a route for the whole subnet of each weir network. Each container of this host has a more specific
 * route of its own, so the subnet's route handles all other addresses in it.
 *
 * If the network exists on all hosts of the cluster (`isSpanned`), the route leads into the tunnel, so that the host's
 * processes reach the containers of other hosts. Otherwise it is `unreachable`, so that a connection to an unused
 * address fails at once instead of taking the default route.
 */
import { parseCidr } from '../../../base/core/index.ts';
import type { Netlink, NewRoute } from '../../../base/kernel/index.ts';
import { usableMtu } from '../endpoint/mtu.ts';
import { containerRoutes, ROUTE_METRIC } from '../uplink/own-routes.ts';

/** The tunnel to containers of other hosts. */
export interface Tunnel {
  ifindex: number;
  mtu: number;
  /** Sources of this host's own packets. The IPv4 address is that of an uplink; only weir uses the IPv6 address. */
  ipv4?: string;
  ipv6?: string;
}

interface RoutedSubnet {
  cidr: string;
  isSpanned?: true;
}

/** Adds the routes of these subnets, and deletes those of former ones. Changes only what differs. */
export function setSubnetRoutes(
  netlink: Pick<Netlink, 'routes' | 'addRoute' | 'deleteRoute'>,
  { subnets, tunnel }: { subnets: readonly RoutedSubnet[]; tunnel: Tunnel | undefined },
): void {
  const wanted = new Map(subnets.map((subnet) => [subnet.cidr, subnetRoute(subnet, tunnel)]));
  const isOfSubnet = ({ type, ifindex }: NewRoute): boolean =>
    type === 'unreachable' || (tunnel !== undefined && ifindex === tunnel.ifindex);
  for (const route of containerRoutes(netlink).filter(isOfSubnet)) {
    const next = wanted.get(route.destination);
    if (next !== undefined && routeKey(next) === routeKey(route)) wanted.delete(route.destination);
    else netlink.deleteRoute(route);
  }
  for (const route of wanted.values()) netlink.addRoute({ ...route, metric: ROUTE_METRIC });
}

function subnetRoute({ cidr, isSpanned }: RoutedSubnet, tunnel: Tunnel | undefined): NewRoute {
  const { family } = parseCidr(cidr);
  const source = family === 4 ? tunnel?.ipv4 : tunnel?.ipv6;
  // Docker's own IPAM driver avoids only the subnets whose routes have the scope `link`.
  if (isSpanned !== true || tunnel === undefined || source === undefined)
    return { destination: cidr, type: 'unreachable', ...(family === 4 && { scope: 'link' }) };
  const { ifindex, mtu } = tunnel;
  return { destination: cidr, type: 'unicast', ifindex, mtu: usableMtu(mtu, [cidr]), source };
}

function routeKey({ type, source, mtu }: NewRoute): string {
  return [type, source, mtu].join();
}
