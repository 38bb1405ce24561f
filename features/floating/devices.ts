/**
 * Adds floating addresses to this host's network interfaces and removes them, so that the kernel answers ARP, NDP and
 * ping for them. holding.ts decides when this host has a floating address. The address goes on an uplink, an interface
 * that leads to other machines, or with `--announce route` on the device `weir-edge`. A special metric marks it, so
 * that a restarted agent can tell it from the host's own addresses.
 */
import { addressBits, cidrContains, ipFamily, prefixAround } from '../../base/core/index.ts';
import type { Cidr } from '../../base/core/index.ts';
import type { InterfaceAddress, Link, Netlink } from '../../base/kernel/index.ts';
import type { Range } from './range.ts';

/** A routing daemon exports the addresses of this device. It is a bridge without ports: not every kernel has `dummy`. */
export const EDGE_DEVICE = 'weir-edge';
/** The metric that marks weir's addresses: "we" in ASCII. They have no route, so the metric has no other effect. */
const MARK = 0x7765;

/** A subnet that a device of this host is connected to. */
export interface Subnet {
  cidr: Cidr;
  ifindex: number;
}

/** The addresses of this host at one moment. */
export class AddressView {
  readonly floating: readonly InterfaceAddress[];
  /** All addresses that are not weir's floating ones. */
  readonly ordinary: readonly InterfaceAddress[];

  constructor(netlink: Pick<Netlink, 'addresses'>) {
    const all = netlink.addresses();
    this.floating = all.filter(isFloating);
    this.ordinary = all.filter((each) => !isFloating(each));
  }

  /** Returns the subnets of the ordinary global addresses, without single addresses such as a /32. */
  subnets(): Subnet[] {
    return this.ordinary
      .filter(({ scope, family, length }) => scope === 'global' && length < addressBits(family))
      .map(({ address, length, ifindex }) => ({ cidr: prefixAround(address, length), ifindex }));
  }
}

function isFloating({ metric, family, length }: InterfaceAddress): boolean {
  return metric === MARK && length === addressBits(family);
}

export interface DevicesOptions {
  netlink: Netlink;
  /** Returns the uplinks, starting with the one that has the default route. */
  uplinks: () => readonly { ifindex: number }[];
}

export class Devices {
  readonly #netlink: Netlink;
  readonly #uplinks: DevicesOptions['uplinks'];

  constructor({ netlink, uplinks }: DevicesOptions) {
    this.#netlink = netlink;
    this.#uplinks = uplinks;
  }

  view(): AddressView {
    return new AddressView(this.#netlink);
  }

  /** Calls `onChange` after a link or an address has changed. */
  watch(onChange: () => void): Disposable {
    return this.#netlink.watch(onChange);
  }

  /** Returns the uplinks that have a carrier. */
  uplinks(): Link[] {
    const links = this.#uplinks().flatMap(({ ifindex }) => this.#netlink.link(ifindex) ?? []);
    return links.filter(({ up, carrier }) => up && carrier);
  }

  /** Returns the device for addresses with `--announce route`. Creates it if it is missing. */
  edge(): Link {
    const found = this.#netlink.link(EDGE_DEVICE);
    if (found?.up === true) return found;
    this.#netlink.setLinkUp(found?.index ?? this.#netlink.createBridge({ name: EDGE_DEVICE }));
    // The second call finds the device up, and returns it.
    return this.edge();
  }

  async removeEdge(): Promise<void> {
    const found = this.#netlink.link(EDGE_DEVICE);
    if (found !== undefined) await this.#netlink.deleteLink(found.index);
  }

  /**
   * Adds an address, or renews its lifetime. The kernel never chooses it as a source: an IPv4 address has the scope of
   * the host, and an IPv6 address is deprecated. Without `validSeconds`, the address never expires.
   */
  put(address: string, ifindex: number, validSeconds: number | undefined): void {
    const notAsSource = ipFamily(address) === 4 ? { scope: 'host' as const } : { isDeprecated: true };
    this.#netlink.addAddress(ifindex, address, {
      ...notAsSource,
      validSeconds,
      metric: MARK,
      noPrefixRoute: true,
    });
  }

  remove({ address, ifindex }: Pick<InterfaceAddress, 'address' | 'ifindex'>): void {
    this.#netlink.deleteAddress(ifindex, address);
  }
}

/**
 * Returns the uplink by which clients can reach an address; undefined if there is none. That is an Ethernet uplink
 * (`framed`) in the address's subnet. The methods `route` and `hook` need no ARP or NDP, so they fall back to the first
 * uplink.
 */
export function uplinkFor(
  address: string,
  announce: Range['announce'],
  { uplinks, subnets }: { uplinks: readonly Link[]; subnets: readonly Subnet[] },
): Link | undefined {
  const isConnected = ({ index, framed }: Link): boolean =>
    framed && subnets.some(({ cidr, ifindex }) => ifindex === index && cidrContains(cidr, address));
  return uplinks.find(isConnected) ?? (announce === 'arp' ? undefined : uplinks[0]);
}

/** Removes all floating addresses of this host, and their device. Returns the number of addresses. */
export async function removeFloatingAddresses(netlink: Netlink): Promise<number> {
  const devices = new Devices({ netlink, uplinks: () => [] });
  const { floating } = devices.view();
  for (const address of floating) devices.remove(address);
  await devices.removeEdge();
  return floating.length;
}
