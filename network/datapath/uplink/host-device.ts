/**
 * On a Docker bridge network, the host has the gateway's address on the bridge. weir connects containers without a
 * bridge, so it puts the gateway addresses of all its networks on one device without ports, `weir0`. This file keeps
 * that device and its addresses as they should be. It also adds two routes for each network's subnet: one that handles
 * its addresses (subnet-routes.ts), and an unused one that keeps dockerd from giving the subnet to another network.
 *
 * `tearDownHost` removes all this, and weir's other devices and firewall rules, when weir is removed from a host.
 */
import { addressBits, cidrContains, ipFamily, parseCidr } from '../../../base/core/index.ts';
import type { Cidr, Family } from '../../../base/core/index.ts';
import { detachAllClsact, ensureSysctl, readChains } from '../../../base/kernel/index.ts';
import type { InterfaceAddress, Netlink, Route } from '../../../base/kernel/index.ts';
import { foreignRanges, type MeshRanges } from '../network/mesh-ranges.ts';
import { WIREGUARD_DEVICES } from '../overlay/encrypted-paths.ts';
import { MESH_DEVICE } from '../overlay/mesh-paths.ts';
import { OVERLAY_DEVICE } from '../overlay/overlay.ts';
import { setSubnetRoutes } from '../overlay/subnet-routes.ts';
import type { Tunnel } from '../overlay/subnet-routes.ts';
import { removeStackRules } from '../stack/forwarding.ts';
import type { HostProblems } from './host-problems.ts';
import { containerRoutes, isOwnRoute, RESERVING_METRIC } from './own-routes.ts';

export const HOST_DEVICE = 'weir0';
/**
 * The IPv4 sysctls of weir0. Replies of a container on several networks, and replies to redirected clients, enter the
 * host's stack through this device.
 */
const FORWARDING = { forwarding: '1', accept_local: '1', rp_filter: '2' };
const NO_IPV6 = `net.ipv6.conf.${HOST_DEVICE}.disable_ipv6`;

/** A subnet that belongs to one network. */
export interface Subnet {
  cidr: string;
  /** The network's gateway, if it is in this subnet. The host gets this address. */
  gateway?: string;
  /** The network connects containers of several hosts. */
  isSpanned?: true;
}

export interface HostDeviceOptions {
  netlink: Netlink;
  /** weir's addresses on this host, at most one per family. */
  nodeAddresses: readonly string[];
  /** Returns the subnets of all networks. Called again when they may have changed. */
  subnets: () => Subnet[];
  /** The ranges of other clusters. They get `unreachable` routes, and are reserved so that no network uses them. */
  mesh?: MeshRanges | undefined;
  /** Returns undefined if there are no other hosts. */
  tunnel: () => Tunnel | undefined;
  problems: HostProblems;
}

export class HostDevice {
  readonly #options: HostDeviceOptions;
  #addresses: ReadonlySet<string>;

  constructor(options: HostDeviceOptions) {
    this.#options = options;
    this.#addresses = new Set(options.nodeAddresses);
  }

  /**
   * Creates or repairs the device, its addresses and routes. Changes only what differs. What fails is tried
   * again in the next call. Idempotent.
   */
  setUp(): void {
    const { netlink, nodeAddresses, subnets, problems } = this.#options;
    const weirSubnets: Subnet[] = [
      ...foreignRanges(this.#options.mesh).map((cidr) => ({ cidr })),
      ...subnets(),
    ];
    const tunnel = this.#options.tunnel();
    const gateways = weirSubnets.flatMap(({ gateway }) => gateway ?? []);
    const addresses = [...nodeAddresses, ...gateways, ...(tunnel?.ipv6 === undefined ? [] : [tunnel.ipv6])];
    problems.attempt(`set up device ${HOST_DEVICE}`, () => {
      const index = netlink.link(HOST_DEVICE)?.index ?? netlink.createBridge({ name: HOST_DEVICE });
      if (netlink.link(index)?.up !== true) netlink.setLinkUp(index);
      // The programs pass packets to this device whose source is the host's, or belongs to another device (handover.h).
      for (const [name, value] of Object.entries(FORWARDING))
        ensureSysctl(`net.ipv4.conf.${HOST_DEVICE}.${name}`, value);
    });
    for (const family of new Set(addresses.map(ipFamily))) {
      const wanted = new Set(addresses.filter((address) => ipFamily(address) === family));
      problems.attempt(`set the IPv${family} addresses of ${HOST_DEVICE}`, () => {
        if (family === 6) ensureSysctl(NO_IPV6, '0');
        setAddresses(netlink, family, wanted);
      });
    }
    problems.attempt('route subnets of containers', () =>
      setSubnetRoutes(netlink, { subnets: weirSubnets, tunnel }),
    );
    problems.attempt('reserve subnets of containers', () =>
      reserveSubnets(netlink, new Set(weirSubnets.map(({ cidr }) => cidr))),
    );
    this.#addresses = new Set(readAddresses(netlink).map(({ address }) => address));
  }

  /** Returns the prefixes inside these ranges that the host reaches without weir, such as its LAN. */
  routesWithin(ranges: readonly Cidr[], routes: readonly Route[]): string[] {
    const { netlink } = this.#options;
    const hostDeviceIndex = netlink.link(HOST_DEVICE)?.index;
    const isOther = (route: Route): boolean =>
      !isOwnRoute(route) && route.type === 'unicast' && route.ifindex !== hostDeviceIndex;
    const destinations = routes.filter(isOther).map(({ destination }) => parseCidr(destination));
    const inside = destinations.filter((cidr) =>
      ranges.some((range) => range.length < cidr.length && cidrContains(range, cidr)),
    );
    return [...new Set(inside.map(({ text }) => text))];
  }

  /**
   * Returns the source address for packets from the host to a container with these gateways: a gateway address that
   * the host has, else the host's own address.
   */
  sourceFor(family: Family, gateways: readonly string[]): string | undefined {
    const candidates = [...gateways, ...this.#options.nodeAddresses];
    return candidates.find((address) => ipFamily(address) === family && this.#addresses.has(address));
  }
}

function readAddresses(netlink: Netlink): InterfaceAddress[] {
  const index = netlink.link(HOST_DEVICE)?.index;
  return netlink.addresses().filter(({ ifindex, scope }) => ifindex === index && scope === 'global');
}

function setAddresses(netlink: Netlink, family: Family, wanted: ReadonlySet<string>): void {
  const ifindex = netlink.link(HOST_DEVICE)?.index ?? 0;
  const present = readAddresses(netlink).filter((item) => item.family === family);
  const known = new Set(present.map(({ address }) => address));
  for (const { address, length } of present)
    if (!wanted.has(address)) netlink.deleteAddress(ifindex, `${address}/${length}`);
  for (const address of wanted) {
    const prefix = `${address}/${addressBits(ipFamily(address))}`;
    if (!known.has(address)) netlink.addAddress(ifindex, prefix, { scope: 'global', noPrefixRoute: true });
  }
}

/** Keeps dockerd from using the subnets for networks of other drivers. */
function reserveSubnets(netlink: Netlink, wanted: ReadonlySet<string>): void {
  const ifindex = netlink.link(HOST_DEVICE)?.index ?? 0;
  const present = netlink
    .routes()
    .filter((route) => route.ifindex === ifindex && route.metric === RESERVING_METRIC);
  const known = new Set(present.map(({ destination }) => destination));
  for (const route of present) if (!wanted.has(route.destination)) netlink.deleteRoute(route);
  for (const destination of wanted)
    if (!known.has(destination)) netlink.addRoute({ destination, ifindex, metric: RESERVING_METRIC });
}

/** Removes everything that `setUp` created, the firewall rules and the tc filters. Resolves to a line for each change. */
export async function tearDownHost(netlink: Netlink): Promise<string[]> {
  const lines: string[] = [];
  const routes = containerRoutes(netlink);
  for (const route of routes) netlink.deleteRoute(route);
  if (routes.length > 0) lines.push('routes to the subnets of containers removed');
  for (const name of [HOST_DEVICE, OVERLAY_DEVICE, MESH_DEVICE, ...WIREGUARD_DEVICES]) {
    const link = netlink.link(name);
    if (link === undefined) continue;
    await netlink.deleteLink(link.index);
    lines.push(`device ${name} removed`);
  }
  for (const { index } of netlink.links()) detachAllClsact(index);
  return [...lines, ...removeStackRules(readChains())];
}
