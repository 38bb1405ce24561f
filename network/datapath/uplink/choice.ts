/**
 * Chooses the host's network interfaces to which weir attaches its BPF programs. Pure functions, for uplinks.ts.
 *
 * The user can name an uplink with the setting `uplink`, and otherwise they are detected. The host's bridges and its
 * loopback device are chosen too, because clients of published ports also arrive there.
 */
import { cidrContains, parseCidr } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import type { InterfaceAddress, Link, Route } from '../../../base/kernel/index.ts';

export interface Uplink {
  ifindex: number;
  name: string;
  mtu: number;
  /** Whether packets have an Ethernet header, which those of tunnels lack. */
  framed: boolean;
  /** Address for masquerading; missing if the device has none of this family. */
  ipv4?: string;
  ipv6?: string;
}

/** Network configuration of the host. */
export interface HostView {
  links: Link[];
  addresses: InterfaceAddress[];
  routes: Route[];
}

export const MAIN_TABLE = 254;
const DEFAULT = { 4: '0.0.0.0/0', 6: '::/0' } as const;
const FAMILIES: readonly Family[] = [4, 6];
const UNIQUE_LOCAL = parseCidr('fc00::/7');
/** Addresses that other machines may have, too: loopback, and the link-local address of most gateways. */
const SHARED = ['127.0.0.0/8', '::1/128', 'fe80::1/128'].map(parseCidr);

/** Whether weir has created a device. */
export function isOwnDevice(name: string): boolean {
  return name.startsWith('weir');
}

/**
 * Whether a device can be an uplink or a bridge: it is up, and not a loopback device, a port of another device or
 * created by weir.
 */
function isCandidate(link: Link): boolean {
  const isExcluded = link.loopback || link.master !== undefined || isOwnDevice(link.name);
  return link.up && !isExcluded;
}

/** Returns the addresses that only this host has. */
export function uniqueAddresses(addresses: InterfaceAddress[]): string[] {
  const all = addresses.map(({ address }) => address);
  return all.filter((address) => !SHARED.some((range) => cidrContains(range, address)));
}

/** Ranks an address as source for connections to the world; lower is better. */
function rank({ address, temporary }: InterfaceAddress): number {
  return (cidrContains(UNIQUE_LOCAL, address) ? 2 : 0) + (temporary ? 1 : 0);
}

function ownAddresses(ifindex: number, family: Family, addresses: InterfaceAddress[]): InterfaceAddress[] {
  return addresses.filter(
    (item) => item.ifindex === ifindex && item.family === family && item.scope === 'global' && item.usable,
  );
}

/**
 * Returns the addresses of a device for masquerading, the best one first. For IPv6 these are global before unique local
 * addresses, permanent before temporary ones, then the oldest, which the kernel lists last.
 */
export function sourceCandidates(
  ifindex: number,
  family: Family,
  addresses: InterfaceAddress[],
): InterfaceAddress[] {
  const own = ownAddresses(ifindex, family, addresses);
  return family === 4 ? own : own.toReversed().toSorted((a, b) => rank(a) - rank(b));
}

function deviceAddresses(ifindex: number, addresses: InterfaceAddress[]): Pick<Uplink, 'ipv4' | 'ipv6'> {
  const ipv4 = sourceCandidates(ifindex, 4, addresses)[0]?.address;
  const ipv6 = sourceCandidates(ifindex, 6, addresses)[0]?.address;
  return { ...(ipv4 !== undefined && { ipv4 }), ...(ipv6 !== undefined && { ipv6 }) };
}

/** Returns the device of the default route with the lowest metric. */
function defaultDevice(family: Family, routes: Route[]): number | undefined {
  const defaults = routes.filter(
    ({ destination, table, type, ifindex }) =>
      destination === DEFAULT[family] && table === MAIN_TABLE && type === 'unicast' && ifindex !== undefined,
  );
  return defaults.toSorted((a, b) => (a.metric ?? 0) - (b.metric ?? 0))[0]?.ifindex;
}

function toDevice({ index, name, mtu, framed }: Link): Pick<Uplink, 'ifindex' | 'name' | 'mtu' | 'framed'> {
  return { ifindex: index, name, mtu, framed };
}

function hasAddress({ index }: Link, { addresses }: HostView): boolean {
  return Object.keys(deviceAddresses(index, addresses)).length > 0;
}

/** The kinds of devices that take over the packets of their ports. */
const MASTER_KINDS = ['bridge', 'bond', 'team'];
/** Devices of virtual machines that libvirt runs. Other TUN devices, such as OpenVPN's, may lead to remote networks. */
const VIRTUAL_MACHINE = /^vnet\d+$/;

/** Whether a bridge leads outside the host: to more than its containers and virtual machines. */
function hasOutsidePort({ index }: Link, links: readonly Link[]): boolean {
  const isInside = ({ kind, name }: Link): boolean => kind === 'veth' || VIRTUAL_MACHINE.test(name);
  return links.some((link) => link.master === index && !isInside(link));
}

/** Returns the device on which the host gets the packets of a link: the bridge or bond that it is a port of, or itself. */
function receiverOf(link: Link, links: readonly Link[]): Link {
  const master = links.find(({ index, kind = '' }) => index === link.master && MASTER_KINDS.includes(kind));
  return master === undefined ? link : receiverOf(master, links);
}

/**
 * Returns the uplinks. The devices of the default routes come first, IPv4 before IPv6: the MTU of the first uplink is
 * the default for containers.
 */
function choose(host: HostView, names: string[]): Link[] {
  const hostLinks = host.links.filter(({ name }) => !isOwnDevice(name));
  if (names.length > 0) {
    const named = hostLinks.filter((link) => names.includes(link.name));
    return [...new Set(named.map((link) => receiverOf(link, hostLinks)))];
  }
  // An interface that has joined a bridge may keep its addresses and routes, but the host no longer receives on it.
  const links = hostLinks.filter((link) => receiverOf(link, hostLinks) === link);
  const routes = host.routes.filter(({ ifindex }) => links.some(({ index }) => index === ifindex));
  const devices = FAMILIES.map((family) => defaultDevice(family, routes));
  const byRoute = devices.flatMap((index) => links.filter((link) => link.index === index));
  const otherUplinks = links.filter(
    (link) =>
      isCandidate(link) &&
      (link.kind !== 'bridge' || hasOutsidePort(link, host.links)) &&
      hasAddress(link, host),
  );
  return [...new Set([...byRoute, ...otherUplinks])];
}

/**
 * Returns the uplinks with the given names. Without names: the devices of the default routes, and all others with an
 * address outside the host.
 */
export function chooseUplinks(host: HostView, names: string[]): Uplink[] {
  return choose(host, names).map((link) => ({
    ...toDevice(link),
    ...deviceAddresses(link.index, host.addresses),
  }));
}

/**
 * Returns the bridges on which the host has an address. Containers and machines behind them may use published ports.
 */
export function chooseBridges(host: HostView): Uplink[] {
  const bridges = host.links.filter(
    (link) =>
      isCandidate(link) &&
      link.kind === 'bridge' &&
      !hasOutsidePort(link, host.links) &&
      hasAddress(link, host),
  );
  return bridges.map(toDevice);
}

/**
 * Returns weir's devices that a network manager has configured by mistake. They have an address in 169.254/16, to which
 * it falls back when it finds no DHCP server.
 */
export function takenDevices({ links, addresses }: Omit<HostView, 'routes'>): string[] {
  const fallbacks = addresses.filter(
    ({ address, length }) => address.startsWith('169.254.') && length === 16,
  );
  return links
    .filter(({ index, name }) => isOwnDevice(name) && fallbacks.some(({ ifindex }) => ifindex === index))
    .map(({ name }) => name);
}

/** Returns the loopback device, by which some clients reach published ports (input.h, loopback.h). */
export function chooseLoopback({ links }: HostView): Uplink[] {
  return links.filter((link) => link.up && link.loopback).map(toDevice);
}
