/**
 * Tells the routes that weir has added for containers from the host's other routes, so that weir repairs and deletes
 * only its own. They are recognized by two unusually high metrics. A routing table of their own would not do, because
 * the routing rules of VPNs exempt only the main table from their tunnel. Earlier releases had such a table, which this
 * file also removes.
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
/** The routing rule and the separate table that earlier releases used for their routes. */
const FORMER_RULE = { priority: 32_000, table: 210 } as const;

/** Returns the routes to containers and their subnets. */
export function containerRoutes(netlink: Pick<Netlink, 'routes'>, ifindex?: number): Route[] {
  return netlink.routes(TABLE.main, ifindex).filter(({ metric }) => metric === ROUTE_METRIC);
}

/** Whether weir has created a route. */
export function isOwnRoute({ table, metric }: Route): boolean {
  return table === FORMER_RULE.table || metric === ROUTE_METRIC || metric === RESERVING_METRIC;
}

/** Removes the routing table of an earlier release, if its rule exists. Returns whether it did. */
export function removeFormerRoutes(netlink: Netlink): boolean {
  const rules = [...netlink.rules(4), ...netlink.rules(6)].filter(
    ({ priority, table }) => priority === FORMER_RULE.priority && table === FORMER_RULE.table,
  );
  if (rules.length === 0) return false;
  for (const route of netlink.routes(FORMER_RULE.table)) netlink.deleteRoute(route);
  for (const rule of rules) netlink.deleteRule(rule);
  return true;
}
