/**
 * Changes routes inside running containers. Docker sets static routes only when a container joins a network, and cannot
 * change them later. ../../endpoint/container-routes.ts decides what a container needs, and this file enters the
 * container's network namespace and does it:
 * - `set` updates the routes through weir's gateways.
 * - `useLocalMtu` and `limitMtu` change the size of packets.
 * - `setReplyRoutes` adds a routing table for each weir network. If a container's default route leads to a Docker
 *   bridge, its replies to clients of a weir network would otherwise leave by that bridge.
 * - `setMeshRoutes` adds routes to the address ranges of other weir clusters.
 *
 * `sandbox` is Docker's word for a container's network namespace. It has nothing to do with `weir run`.
 */
import { addressBits, cidrContains, ipFamily, parseCidr } from '../../../base/core/index.ts';
import { type Link, Netlink, type NewRoute, type Route, TABLE } from '../../../base/kernel/index.ts';
import { LOCAL_GSO, LOCAL_MTU } from './local-segments.ts';

const LINK_LOCAL = /^(fe80:|169\.254\.)/;
/** The first routing table for replies. The table of an interface is this number plus the interface's index. */
const FIRST_TABLE = 77_000;
/**
 * The priority of the rules for these tables: before the main table, and after rules of VPNs in the container, which
 * usually have smaller numbers.
 */
const PRIORITY = 32_700;
/**
 * The metric of a mesh route is this number plus the index of its interface. So each mesh network has its own routes,
 * and another one takes over when an interface is removed. None of them conflicts with the routes that dockerd adds.
 */
const FIRST_METRIC = 77_000;

/** Static routes through one interface of a container. */
export interface SandboxRoutesBy {
  /** The container's address on that interface. */
  address: string;
  /** Next hop. Without it, the destinations are on-link. */
  gateway?: string;
  destinations: string[];
}

export class SandboxRoutes {
  readonly #namespaceOf: (sandbox: string) => string | undefined;
  readonly #hasLocalMtu: boolean;

  /**
   * `namespaceOf` returns the path of a sandbox's network namespace; undefined if there is none. `hasLocalMtu` says
   * whether containers of this host use larger TCP segments with each other (local-segments.ts).
   */
  constructor(namespaceOf: (sandbox: string) => string | undefined, hasLocalMtu = false) {
    this.#namespaceOf = namespaceOf;
    this.#hasLocalMtu = hasLocalMtu;
  }

  /**
   * Adds missing routes, then removes other routes to the same gateways, except default routes. Returns false if
   * the namespace or one of the interfaces does not exist. Throws KernelError, also if an interface is down.
   */
  set(sandbox: string, wanted: readonly SandboxRoutesBy[]): boolean {
    let hasAll = false;
    this.#open(sandbox, (netlink) => {
      const interfaces = new Map(netlink.addresses().map(({ address, ifindex }) => [address, ifindex]));
      const present = wanted.flatMap(({ address, ...by }) => {
        const ifindex = interfaces.get(address);
        return ifindex === undefined ? [] : [{ ...by, ifindex }];
      });
      hasAll = present.length === wanted.length;
      for (const { destinations, ...by } of present)
        for (const destination of destinations) netlink.addRoute({ ...by, destination });
      for (const { gateway, ifindex, destinations } of present) {
        if (gateway === undefined) continue;
        const others = netlink
          .routes()
          .filter((route) => route.gateway === gateway && route.ifindex === ifindex)
          .filter(({ destination }) => !destination.endsWith('/0') && !destinations.includes(destination));
        for (const { destination } of others) netlink.deleteRoute({ destination, gateway, ifindex });
      }
    });
    return hasAll;
  }

  /**
   * Sets the larger MTU on routes to other containers of this host, if the interface was created for it. Routes to the
   * gateways, which are addresses of the host, keep the MTU of the interface. Does nothing in a namespace that does not
   * exist. Idempotent. Throws KernelError.
   */
  useLocalMtu(sandbox: string, gateways: readonly string[]): void {
    if (!this.#hasLocalMtu) return;
    this.#open(sandbox, (netlink) => {
      const isLocal = ({ gsoSegments }: Link): boolean => gsoSegments === LOCAL_GSO.segments;
      const interfaces = new Set(
        netlink
          .links()
          .filter(isLocal)
          .map(({ index }) => index),
      );
      for (const route of netlink.routes()) {
        const isOnLink = route.type === 'unicast' && route.gateway === undefined;
        if (!isOnLink || route.mtu !== undefined || !interfaces.has(route.ifindex ?? 0)) continue;
        const subnet = parseCidr(route.destination);
        if (LINK_LOCAL.test(route.destination) || subnet.length === addressBits(subnet.family)) continue;
        // The gateway keeps the normal MTU: packets between host and container may pass the host's loopback device,
        // which does not limit their size.
        for (const gateway of gateways.filter((address) => cidrContains(subnet, address)))
          netlink.addRoute({ ...route, destination: `${gateway}/${addressBits(subnet.family)}` });
        netlink.addRoute({ ...route, mtu: LOCAL_MTU[subnet.family] });
      }
    });
  }

  /**
   * Routes replies through the interface that has their source address, since another one may have the default route.
   * Does nothing in a namespace that does not exist. Idempotent. Throws KernelError.
   */
  setReplyRoutes(sandbox: string, ownAddresses: readonly { address: string; gateway: string }[]): void {
    this.#open(sandbox, (netlink) => {
      const interfaces = new Map(netlink.addresses().map(({ address, ifindex }) => [address, ifindex]));
      for (const { address, gateway } of ownAddresses) {
        const ifindex = interfaces.get(address);
        if (ifindex === undefined) continue;
        const table = FIRST_TABLE + ifindex;
        const family = ipFamily(address);
        const onLink = netlink
          .routes(TABLE.main)
          .filter((route) => route.ifindex === ifindex && route.gateway === undefined)
          .filter((route) => route.family === family);
        for (const route of onLink) netlink.addRoute({ ...route, table });
        const all = family === 4 ? '0.0.0.0/0' : '::/0';
        netlink.addRoute({ destination: all, gateway, ifindex, table, onlink: true });
        netlink.addRule({ from: `${address}/${addressBits(family)}`, table, priority: PRIORITY });
      }
    });
  }

  /** See `setMeshRoutes`. Does nothing in a namespace that does not exist. Throws KernelError. */
  setMeshRoutes(sandbox: string, meshAddresses: readonly MeshAddress[], ranges: readonly string[]): void {
    this.#open(sandbox, (netlink) => setMeshRoutes(netlink, meshAddresses, ranges));
  }

  /** Lowers the MTU of the interface that has an address. Returns false if there is none. Throws KernelError. */
  limitMtu(sandbox: string, address: string, mtu: number): boolean {
    let link: Link | undefined;
    this.#open(sandbox, (netlink) => {
      const ifindex = netlink.addresses().find((each) => each.address === address)?.ifindex;
      link = ifindex === undefined ? undefined : netlink.link(ifindex);
      if (link !== undefined && link.mtu > mtu) netlink.setMtu(link.index, mtu);
    });
    return link !== undefined;
  }

  #open(sandbox: string, task: (netlink: Netlink) => void): void {
    const path = this.#namespaceOf(sandbox);
    if (path === undefined) return;
    const netlink = Netlink.openIn(path);
    try {
      task(netlink);
    } finally {
      netlink.close();
    }
  }
}

/** A container's address on a mesh network, and the gateway there. */
export interface MeshAddress {
  address: string;
  gateway: string;
}

/**
 * Routes the ranges of other clusters through each of these interfaces that exists, and removes the routes to former
 * ranges. Idempotent.
 */
export function setMeshRoutes(
  netlink: Netlink,
  meshAddresses: readonly MeshAddress[],
  ranges: readonly string[],
): void {
  const interfaces = new Map(netlink.addresses().map(({ address, ifindex }) => [address, ifindex]));
  const routes = netlink.routes(TABLE.main);
  for (const { address, gateway } of meshAddresses) {
    const ifindex = interfaces.get(address);
    if (ifindex === undefined) continue;
    const via: Omit<NewRoute, 'destination'> = { gateway, ifindex, metric: FIRST_METRIC + ifindex };
    const present = routes.filter((route) => route.gateway === gateway && route.ifindex === ifindex);
    for (const destination of ranges)
      if (ipFamily(destination) === ipFamily(address)) netlink.addRoute({ ...via, destination });
    // dockerd's routes to these ranges are replaced by weir's, so that the metric later identifies those to remove.
    const isObsolete = ({ destination, metric }: Route): boolean =>
      (metric === via.metric) !== ranges.includes(destination);
    for (const route of present.filter(isObsolete)) netlink.deleteRoute(route);
  }
}
