/**
 * Tells the routes that weir has added for containers from the host's other routes, so that weir repairs and deletes
 * only its own. They are recognized by two unusually high metrics. A routing table of their own would not do, because
 * the routing rules of VPNs exempt only the main table from their tunnel.
 */
import { TABLE } from '../../../base/kernel/index.ts';
import type { Netlink, Route } from '../../../base/kernel/index.ts';

/** Metric of routes to containers and their subnets. */
export const ROUTE_METRIC = 2_100_000_000;
/**
 * Metric of routes that no packet uses. dockerd reads them: it gives no other network a subnet that is on a link of the
 * host.
 */
export const RESERVING_METRIC = 4_000_000_000;

/** Returns the routes to containers and their subnets. */
export function containerRoutes(netlink: Pick<Netlink, 'routes'>, ifindex?: number): Route[] {
  return netlink.routes(TABLE.main, ifindex).filter(({ metric }) => metric === ROUTE_METRIC);
}

/** Whether weir has created a route. */
export function isOwnRoute({ metric }: Route): boolean {
  return metric === ROUTE_METRIC || metric === RESERVING_METRIC;
}
