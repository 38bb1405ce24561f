/**
 * Creates, repairs and deletes the veth pairs that connect containers to the host. There is no bridge: each endpoint
 * has a pair and a route of its own. One end is the container's interface. The other end, `weirN` for endpoint N, stays
 * on the host. It gets the BPF programs that enforce policy, and the route and the neighbour entry by which the host
 * reaches the container. table.ts decides when each step happens.
 */
import { closeSync, openSync } from 'node:fs';
import { hostPrefix, ipFamily, IPV6_MTU } from '../../../base/core/index.ts';
import type { Family, Log } from '../../../base/core/index.ts';
import type { DatapathObject } from '../../../bpf/index.ts';
import { ensureSysctl } from '../../../base/kernel/index.ts';
import type { Link, Netlink } from '../../../base/kernel/index.ts';
import { EndpointPrograms } from './programs.ts';
import type { Device } from './programs.ts';
import type { HostDevice } from '../uplink/host-device.ts';
import type { HostProblems } from '../uplink/host-problems.ts';
import { containerRoutes, ROUTE_METRIC } from '../uplink/own-routes.ts';
import { enableForwarding, isForwardingDisabled } from './forwarding.ts';
import { MAX_MTU, localSegments } from './local-segments.ts';

const FAMILIES: readonly Family[] = [4, 6];
/** Up to this number of links, looking up each one is faster than listing all. */
const MAX_SINGLE_LOOKUPS = 16;
const DEVICE_NAME = /^weir\d+$/;

export interface EndpointDevicesOptions {
  netlink: Netlink;
  object: DatapathObject;
  tcx: boolean;
  /** Whether containers of this host may use larger TCP segments with each other. */
  localSegments: boolean;
  host: Pick<HostDevice, 'sourceFor'>;
  problems: HostProblems;
  log: Log;
}

/** A new veth pair. */
interface Pair {
  name: string;
  peer: string;
  mac: string;
  peerMac: string;
  /** MTU of the container's side. */
  mtu: number;
  /** Whether its network connects containers of several hosts. */
  isSpanned: boolean;
  /** Path of the network namespace of the container's side. Default: that of the host. */
  namespace?: string | undefined;
}

/** The device and the addresses of an endpoint. */
export interface DeviceConfig {
  ifindex: number;
  /** The endpoint's addresses, at most one of each family. */
  addresses: readonly string[];
  /** Next hops of the container. */
  gateways: readonly string[];
  mac: string;
  /** MTU of the container's interface. */
  mtu: number;
}

export class EndpointDevices {
  readonly #options: EndpointDevicesOptions;
  readonly #programs: EndpointPrograms;
  #needsAddresses = false;

  constructor(options: EndpointDevicesOptions) {
    this.#options = options;
    this.#programs = new EndpointPrograms(options);
  }

  /**
   * Sets whether the devices need an address of the host, which is so if the host has a REDIRECT rule in netfilter.
   * Otherwise they get none, because a network manager may delete the address, and Linux then deletes the device's
   * routes too.
   */
  requireAddresses(areNeeded: boolean): void {
    this.#needsAddresses = areNeeded;
  }

  /** Creates a veth pair, with both ends down. Returns the index of the host side. */
  create({ isSpanned, namespace, ...pair }: Pair): number {
    const { netlink, localSegments: isOn } = this.#options;
    // A cluster-wide subnet also has containers of other hosts, which cannot receive larger segments.
    const isLocal = isOn && !isSpanned;
    const sizes = { hostMtu: hostSideMtu(pair.mtu), ...(isLocal && localSegments(pair.mtu)) };
    const options = { ...pair, ...sizes, withoutLinkLocal: true };
    if (namespace === undefined) return netlink.createVeth(options).index;
    const namespaceFd = openSync(namespace, 'r');
    try {
      return netlink.createVeth({ ...options, namespaceFd }).index;
    } finally {
      closeSync(namespaceFd);
    }
  }

  /** Returns the host side of an existing veth pair. */
  find(name: string): Link | undefined {
    const link = this.#options.netlink.link(name);
    return link?.kind === 'veth' ? link : undefined;
  }

  /**
   * Returns the MTU of the container's side of a pair that an earlier agent has made. Usually both sides have the same
   * MTU. But the host's side may have been raised, for larger TCP segments (local-segments.ts) or to IPv6's minimum. In
   * that case the container's MTU is read from the host's route to `address`.
   */
  containerMtu({ mtu }: Link, address: string): number {
    const mayBeSmaller = mtu > MAX_MTU || mtu === IPV6_MTU;
    return mayBeSmaller ? (this.#options.netlink.routeTo(address)?.mtu ?? Math.min(mtu, MAX_MTU)) : mtu;
  }

  /** Whether one of the device's two programs is detached. False for a device that was deleted. */
  lacksPrograms(device: Device): boolean {
    const { object, netlink } = this.#options;
    if (this.#programs.areLinked(device)) return false;
    const hasBoth = object.hasProgram(device, 'ingress') && object.hasProgram(device, 'egress');
    return !hasBoth && netlink.link(device.ifindex) !== undefined;
  }

  isTaken(name: string): boolean {
    return this.#options.netlink.link(name) !== undefined;
  }

  /**
   * Attaches the programs, replacing those of an earlier process, and configures the kernel settings of the device.
   */
  async attach(device: Device, addresses: readonly string[]): Promise<void> {
    await this.#programs.attach(device);
    const settings = `net.ipv4.conf.${device.name}`;
    // Replies may use any interface of a container, and strict reverse path filtering would drop them.
    ensureSysctl(`${settings}.rp_filter`, '2');
    // Both families are needed even without an IPv6 address: replies to IPv6 clients of a published port leave as IPv6.
    for (const family of FAMILIES) enableForwarding(family, [device.name]);
    // Sockets of the host that are bound to 127.0.0.1 may use published ports. The programs drop all other packets with
    // loopback addresses.
    ensureSysctl(`${settings}.route_localnet`, '1');
    setUpIpv6(
      device.name,
      addresses.some((address) => ipFamily(address) === 6),
    );
  }

  /**
   * Sets the device up and adds the host's addresses, neighbours and routes. Programs and maps still decide what is
   * forwarded. Idempotent.
   */
  open({ ifindex, addresses, gateways, mac, mtu }: DeviceConfig): void {
    const { netlink, host } = this.#options;
    netlink.setLinkUp(ifindex);
    for (const address of addresses) {
      netlink.addNeighbour({ ifindex, address, mac });
      const source = host.sourceFor(ipFamily(address), gateways);
      netlink.addRoute({
        ...routeTo(address, ifindex),
        mtu,
        ...(source === undefined ? {} : { source }),
        scope: 'link',
      });
      // netfilter's REDIRECT rewrites the destination to an address of the input device, and drops the packet if it has
      // none.
      if (source !== undefined && this.#needsAddresses)
        netlink.addAddress(ifindex, hostPrefix(source), { noPrefixRoute: true });
    }
  }

  /** Sets the MTU of the host's side, and of the routes to the container. */
  resize(config: DeviceConfig): void {
    this.open(config);
    this.#options.netlink.setMtu(config.ifindex, hostSideMtu(config.mtu));
  }

  /** Repairs the devices of active endpoints, and enables forwarding on them if another program has disabled it. */
  repair(configs: DeviceConfig[]): void {
    const names = this.#repairLinks(configs);
    for (const family of FAMILIES) this.#repairForwarding(family, names);
  }

  /** Repairs devices that were set down, and their MTU, addresses, routes and neighbours. Returns their names. */
  #repairLinks(configs: DeviceConfig[]): string[] {
    const { netlink } = this.#options;
    const indexesToRead =
      configs.length > MAX_SINGLE_LOOKUPS ? undefined : configs.map(({ ifindex }) => ifindex);
    const links = linksByIndex(netlink, indexesToRead);
    const isReached = reachability(netlink, indexesToRead);
    const hasSources = this.#sourceCheck();
    for (const config of configs) {
      const { ifindex, addresses } = config;
      const link = links.get(ifindex);
      const isOpen = link?.up === true && addresses.every((address) => isReached(address, ifindex));
      if (link !== undefined && !(isOpen && hasSources(config))) this.open(config);
    }
    return configs.flatMap(({ ifindex }) => links.get(ifindex)?.name ?? []);
  }

  /** Returns a test for whether a device has the source addresses that the host uses towards its container. */
  #sourceCheck(): (config: DeviceConfig) => boolean {
    const { netlink, host } = this.#options;
    if (!this.#needsAddresses) return () => true;
    const present = new Set(netlink.addresses().map(({ address, ifindex }) => `${address} ${ifindex}`));
    return ({ ifindex, addresses, gateways }) =>
      addresses
        .flatMap((address) => host.sourceFor(ipFamily(address), gateways) ?? [])
        .every((source) => present.has(`${source} ${ifindex}`));
  }

  #repairForwarding(family: Family, devices: readonly string[]): void {
    const { problems, log } = this.#options;
    problems.attempt(`enable IPv${family} forwarding on the devices of containers`, () => {
      if (!devices.some((device) => isForwardingDisabled(family, device))) return;
      enableForwarding(family, devices);
      log.warn('enabled forwarding on the devices of containers', { family });
    });
  }

  /** Removes the routes and sets the device down. When this returns, another endpoint can use the addresses. */
  shut(device: Device, addresses: readonly string[]): void {
    const { netlink } = this.#options;
    for (const address of addresses) netlink.deleteRoute(routeTo(address, device.ifindex));
    if (netlink.link(device.name)?.index === device.ifindex) netlink.setLinkDown(device.ifindex);
  }

  /** Deletes the device. The programs stay attached until then, so that no packet passes without them. */
  async delete(device: Device): Promise<void> {
    const { netlink } = this.#options;
    if (netlink.link(device.name)?.index === device.ifindex) await netlink.deleteLink(device.ifindex);
    await this.#programs.forget(device.name);
  }

  /**
   * Deletes leaked devices and links, which a crash may leave. `usedIndexes` has the interface indexes of the existing
   * endpoints, and `names` their device names. A link is here a pinned tcx attachment of a program.
   */
  async sweep(usedIndexes: ReadonlySet<number>, names: ReadonlySet<string>): Promise<void> {
    const { netlink, object } = this.#options;
    const candidates = netlink.links().filter(({ name, kind }) => DEVICE_NAME.test(name) && kind === 'veth');
    for (const { index } of candidates) if (!usedIndexes.has(index)) await netlink.deleteLink(index);
    for (const name of object.attached()) if (DEVICE_NAME.test(name) && !names.has(name)) object.forget(name);
  }

  close(): Promise<void> {
    return this.#programs.close();
  }
}

/** Returns the links with the indexes `devices`, or all links if it is undefined. */
function linksByIndex(netlink: Netlink, devices?: readonly number[]): Map<number, Link> {
  const found = devices?.flatMap((ifindex) => netlink.link(ifindex) ?? []) ?? netlink.links();
  return new Map(found.map((link) => [link.index, link]));
}

/**
 * Returns the MTU of the host's side. It must be enough for IPv6 even if the container has no IPv6 address, because
 * published ports have IPv6 clients.
 */
function hostSideMtu(mtu: number): number {
  return Math.max(mtu, IPV6_MTU);
}

function routeTo(address: string, ifindex: number): { destination: string; ifindex: number; metric: number } {
  return { destination: hostPrefix(address), ifindex, metric: ROUTE_METRIC };
}

/**
 * Returns a test for whether the host has the route and the neighbour entry of an address. If `devices` is given, only
 * these are read.
 */
function reachability(
  netlink: Netlink,
  devices?: readonly number[],
): (address: string, ifindex: number) => boolean {
  const filters = devices ?? [undefined];
  const routes = filters
    .flatMap((each) => containerRoutes(netlink, each))
    .map(({ destination, ifindex }) => `${destination} ${ifindex}`);
  // Neighbours are checked too, because systemd-networkd deletes them if its configuration matches the device.
  const permanent = filters
    .flatMap((each) => netlink.neighbours(each))
    .filter((neighbour) => neighbour.permanent);
  const present = new Set([...routes, ...permanent.map(({ address, ifindex }) => `${address} ${ifindex}`)]);
  return (address, ifindex) =>
    present.has(`${hostPrefix(address)} ${ifindex}`) && present.has(`${address} ${ifindex}`);
}

/**
 * Enables IPv6 on the device if the endpoint has it. Otherwise disables it, because the host would report its multicast
 * groups to the container. The host accepts no routes from a container.
 */
function setUpIpv6(name: string, isUsed: boolean): void {
  const settings = `net.ipv6.conf.${name}`;
  if (isUsed)
    for (const setting of ['accept_ra', 'accept_redirects']) ensureSysctl(`${settings}.${setting}`, '0');
  ensureSysctl(`${settings}.disable_ipv6`, isUsed ? '0' : '1');
}
