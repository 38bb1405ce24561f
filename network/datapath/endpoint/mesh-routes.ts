/** Routes inside a container to the ranges of other clusters. */
import { ipFamily } from '../../../base/core/index.ts';
import { type Netlink, type NewRoute, type Route, TABLE } from '../../../base/kernel/index.ts';

/**
 * The metric of a route is this number plus that of its interface. So each mesh network has its own routes, and the next
 * one takes over when an interface goes. Neither conflicts with the routes that dockerd adds.
 */
const FIRST_METRIC = 77_000;

/** A container's address on a mesh network, and the gateway there. */
export interface MeshPlace {
  address: string;
  gateway: string;
}

/** Routes the ranges through each of these interfaces that exists, and removes the routes to former ranges. Idempotent. */
export function setMeshRoutes(
  netlink: Netlink,
  places: readonly MeshPlace[],
  ranges: readonly string[],
): void {
  const interfaces = new Map(netlink.addresses().map(({ address, ifindex }) => [address, ifindex]));
  const routes = netlink.routes(TABLE.main);
  for (const { address, gateway } of places) {
    const ifindex = interfaces.get(address);
    if (ifindex === undefined) continue;
    const via: Omit<NewRoute, 'destination'> = { gateway, ifindex, metric: FIRST_METRIC + ifindex };
    const present = routes.filter((route) => route.gateway === gateway && route.ifindex === ifindex);
    for (const destination of ranges)
      if (ipFamily(destination) === ipFamily(address)) netlink.addRoute({ ...via, destination });
    // those of dockerd are replaced, so that the metric shows later which routes are to be removed
    const isObsolete = ({ destination, metric }: Route): boolean =>
      (metric === via.metric) !== ranges.includes(destination);
    for (const route of present.filter(isObsolete)) netlink.deleteRoute(route);
  }
}
