/**
 * Reads and changes the kernel's network configuration, as the command `ip` does: links (network devices), addresses,
 * routes, routing rules and neighbours. It uses rtnetlink, the kernel's socket interface for that, so it starts no
 * process. The files beside this one encode the messages.
 */
import type { Family } from '../../core/index.ts';
import { ERRNO, KernelError } from '../failure.ts';
import { decodeAddress, encodeAddress, encodeAddressHeader, RTM_ADDRESS } from './interface-address.ts';
import type { AddressOptions, InterfaceAddress } from './interface-address.ts';
import {
  decodeLink,
  decodeLinkIndex,
  encodeLink,
  encodeLinkFilter,
  encodeNoLinkLocal,
  encodeVeth,
  encodeVxlan,
  RTM_LINK,
} from './link.ts';
import type { GsoLimits, Link, LinkFields } from './link.ts';
import { withoutUndefined } from './attribute.ts';
import { inNetworkNamespace } from '../namespace.ts';
import {
  decodeNeighbour,
  encodeNeighbour,
  encodeNeighbourFilter,
  encodeNeighbourUse,
  RTM_NEIGHBOUR,
} from './neighbour.ts';
import type { Neighbour } from './neighbour.ts';
import { FLAG } from './message.ts';
import { type OnChange, watchChanges } from './changes.ts';
import { NetlinkSocket } from './socket.ts';
import type { Request } from './socket.ts';
import {
  decodeResolvedRoute,
  decodeRoute,
  encodeForwardedLookup,
  encodeRoute,
  encodeRouteFilter,
  encodeRouteMatch,
  encodeRouteLookup,
  PROTOCOL_KERNEL,
  RTM_ROUTE,
} from './route.ts';
import type { NewRoute, Route } from './route.ts';
import { decodeRule, encodeRule, encodeRuleFilter, RTM_RULE } from './rule.ts';
import type { NewRule, Rule } from './rule.ts';
import { decodeAttributes, u32 } from './attribute.ts';

const CREATE = FLAG.create | FLAG.exclusive;
const REPLACE = FLAG.create | FLAG.replace;
const FAMILIES: readonly Family[] = [4, 6];
export const NEW_NAMESPACE_ID = 88;
const GET_NAMESPACE_ID = 90;
const NETNSA = { number: 1, descriptor: 3 } as const;

export interface VethOptions {
  name: string;
  peer: string;
  mac: string;
  peerMac: string;
  mtu: number;
  /** MTU of the host side, if it differs. */
  hostMtu?: number;
  /** Segment limits of the peer. */
  gso?: GsoLimits;
  /** Descriptor of the network namespace of the peer. Default: that of the host side. */
  namespaceFd?: number;
  /** Whether the host side gets no IPv6 link-local address. */
  withoutLinkLocal?: boolean;
}

function present<T>(items: (T | undefined)[]): T[] {
  return items.filter((item) => item !== undefined);
}

/** Group of links to be deleted: "weir" in ASCII, which other software is unlikely to use. */
const DELETED = 0x77656972;

/**
 * A netlink socket for one network namespace. Requests are synchronous and take about 10 µs. Methods throw
 * KernelError with the kernel's error text. Deleting something that does not exist is not an error. While a link is
 * being deleted, other changes block.
 */
export class Netlink {
  readonly #socket = new NetlinkSocket();
  /** The end of the last deletion of links that was started or queued. */
  #deletion: Promise<void> = Promise.resolve();
  /** The deletion that is queued but has not begun. Links that are marked now join it. */
  #nextDeletion: Promise<void> | undefined;

  private constructor() {}

  static open(): Netlink {
    return new Netlink();
  }

  /** Opens a socket in the network namespace of a file. Do not use it for methods that run on a worker thread. */
  static openIn(namespace: string): Netlink {
    return inNetworkNamespace(namespace, () => new Netlink());
  }

  close(): void {
    this.#socket.close();
  }

  /**
   * Lists the links, or only those of a `kind` such as "bridge". The kernel filters them, unless it has not loaded that
   * driver.
   */
  links(kind?: string): Link[] {
    const body = encodeLinkFilter(withoutUndefined({ kind }));
    const links = present(
      this.#socket.dump({ type: RTM_LINK.get, body, action: 'list links' }).map(decodeLink),
    );
    return kind === undefined ? links : links.filter((link) => link.kind === kind);
  }

  /** Returns the indexes of all links by their names. It is faster than `links`. */
  linkIndexes(): Map<string, number> {
    const request = { type: RTM_LINK.get, body: encodeLinkFilter({}), action: 'list links' };
    return new Map(present(this.#socket.dump(request).map(decodeLinkIndex)));
  }

  link(nameOrIndex: string | number): Link | undefined {
    const body = encodeLinkFilter(
      typeof nameOrIndex === 'number' ? { index: nameOrIndex } : { name: nameOrIndex },
    );
    const request = { type: RTM_LINK.get, body, action: `look up link ${nameOrIndex}` };
    const [response] = this.#requestUnless(request, 'ENODEV');
    return response === undefined ? undefined : decodeLink(response);
  }

  /** Creates a veth pair with both ends down. Throws EEXIST if either name is in use; nothing is created then. */
  createVeth(options: VethOptions): { index: number; peerIndex: number } {
    const { name, peer, mac, peerMac, mtu, hostMtu = mtu, gso, namespaceFd, withoutLinkLocal } = options;
    const body = encodeVeth(
      { name, mac, mtu: hostMtu },
      { name: peer, mac: peerMac, mtu, ...withoutUndefined({ gso, namespaceFd }) },
    );
    const index = this.#create(name, body, `create veth ${name} with peer ${peer}`);
    if (withoutLinkLocal === true) this.#disableLinkLocal(index, name);
    return { index, peerIndex: this.link(index)?.peerIndex ?? 0 };
  }

  /** Creates a bridge, which is down, and returns its index. */
  createBridge({ name, mac, mtu }: { name: string; mac?: string; mtu?: number }): number {
    const fields: LinkFields = { name, kind: 'bridge' };
    if (mac !== undefined) fields.mac = mac;
    if (mtu !== undefined) fields.mtu = mtu;
    return this.#create(name, encodeLink(fields), `create bridge ${name}`);
  }

  /**
   * Creates a VXLAN device, which is down and has no IPv6 link-local address, and returns its index. Programs set the
   * remote address and the VNI of each packet.
   */
  createVxlan({ name, port }: { name: string; port: number }): number {
    const index = this.#create(name, encodeVxlan({ name }, port), `create VXLAN device ${name}`);
    this.#disableLinkLocal(index, name);
    return index;
  }

  /** Creates a WireGuard device, which is down, and returns its index. Throws EOPNOTSUPP if the kernel has no WireGuard. */
  createWireguard(name: string): number {
    return this.#create(name, encodeLink({ name, kind: 'wireguard' }), `create WireGuard device ${name}`);
  }

  /**
   * Deletes a link, and the peer of a veth. Does nothing if it does not exist. Runs on a worker thread for about 15
   * ms (RCU); links that are deleted meanwhile are collected and deleted together.
   */
  async deleteLink(index: number): Promise<void> {
    // Mark the link by moving it to a group. One request then deletes the whole group, and waits for RCU only once.
    try {
      this.#change({ index, group: DELETED }, 'mark for deletion');
    } catch (error) {
      if (isRefusal(error, 'ENODEV')) return;
      throw error;
    }
    await this.#deleteMarked();
  }

  setLinkUp(index: number): void {
    this.#change({ index, up: true }, 'bring up');
  }

  setLinkDown(index: number): void {
    this.#change({ index, up: false }, 'bring down');
  }

  setMtu(index: number, mtu: number): void {
    this.#change({ index, mtu }, `set MTU ${mtu} of`);
  }

  setGroup(index: number, group: number): void {
    this.#change({ index, group }, `set group ${group} of`);
  }

  setMac(index: number, mac: string): void {
    this.#change({ index, mac }, `set MAC ${mac} of`);
  }

  /** Adds the link to a bridge, or removes it if `master` is 0. */
  setMaster(index: number, master: number): void {
    this.#change({ index, master }, `set master ${master} of`);
  }

  /** Moves a link into the network namespace of a descriptor. It is down then. */
  moveLink(index: number, namespaceFd: number): void {
    this.#change({ index, namespaceFd }, 'move to another network namespace:');
  }

  /**
   * Assigns a number to a network namespace, by which BPF programs of this one refer to it. Throws EEXIST if it has
   * one.
   */
  numberNamespace(namespaceFd: number, number: number): void {
    const body = encodeNamespaceId(namespaceFd, number);
    this.#socket.request({ type: NEW_NAMESPACE_ID, body, action: `number a network namespace ${number}` });
  }

  /** Returns the number by which this network namespace refers to another one; -1 if it has none. */
  namespaceNumber(namespaceFd: number): number {
    const body = Buffer.concat([Buffer.alloc(4), u32(NETNSA.descriptor, namespaceFd)]);
    const [response] = this.#socket.request({
      type: GET_NAMESPACE_ID,
      body,
      action: 'look up a network namespace',
    });
    return (response && decodeAttributes(response.subarray(4)).get(NETNSA.number)?.readInt32LE()) ?? -1;
  }

  /** Renames a link. On kernels before 6.2, throws EBUSY if the link is up. */
  rename(index: number, name: string): void {
    this.#change({ index, name }, `rename to ${name}`);
  }

  addresses(): InterfaceAddress[] {
    const request = { type: RTM_ADDRESS.get, body: encodeAddressHeader(), action: 'list addresses' };
    return present(this.#socket.dump(request).map(decodeAddress));
  }

  /** Adds an address like "10.210.0.1/32", if it does not exist. */
  addAddress(ifindex: number, prefix: string, options: AddressOptions = {}): void {
    const body = encodeAddress(ifindex, prefix, options);
    const action = `add address ${prefix} to`;
    this.#requestOn(ifindex, { type: RTM_ADDRESS.create, flags: REPLACE, body, action });
  }

  deleteAddress(ifindex: number, prefix: string): void {
    const body = encodeAddress(ifindex, prefix);
    const action = `delete address ${prefix} of`;
    this.#requestOn(ifindex, { type: RTM_ADDRESS.delete, body, action }, 'EADDRNOTAVAIL', 'ENODEV');
  }

  /** Returns the routes of both families, of all tables or one. With `ifindex`, the kernel leaves out other links. */
  routes(table?: number, ifindex?: number): Route[] {
    return FAMILIES.flatMap((family) => {
      const body = encodeRouteFilter(family, table, ifindex);
      const dump = this.#dumpUnless({ type: RTM_ROUTE.get, body, action: 'list routes' }, 'ENOENT', 'ENODEV');
      const routes = present(dump.map(decodeRoute)).filter((route) => route.family === family);
      return table === undefined ? routes : routes.filter((route) => route.table === table);
    });
  }

  /** Adds a route. Replaces a route with the same destination, table and metric. */
  addRoute(route: NewRoute): void {
    const action = `add route to ${route.destination}`;
    this.#socket.request({ type: RTM_ROUTE.create, flags: REPLACE, body: encodeRoute(route), action });
  }

  deleteRoute(route: NewRoute): void {
    const body = encodeRouteMatch(route);
    const action = `delete route to ${route.destination}`;
    this.#requestUnless({ type: RTM_ROUTE.delete, body, action }, 'ESRCH', 'ENODEV');
  }

  /** Returns the route that a packet from this host to `destination` would use, or undefined. */
  routeTo(destination: string, mark?: number): Route | undefined {
    const body = encodeRouteLookup(destination, mark);
    const request = { type: RTM_ROUTE.get, body, action: `find the route to ${destination}` };
    // ENETUNREACH: no route; the others: unreachable, prohibit and blackhole routes
    const [response] = this.#requestUnless(request, 'ENETUNREACH', 'EHOSTUNREACH', 'EACCES', 'EINVAL');
    return response === undefined ? undefined : decodeResolvedRoute(response);
  }

  /**
   * Returns the route on which the host forwards a packet from `source` and the device `ifindex`; undefined if it does
   * not.
   */
  forwardedRouteTo(destination: string, source: string, ifindex: number, mark?: number): Route | undefined {
    const body = encodeForwardedLookup(destination, source, ifindex, mark);
    const request = { type: RTM_ROUTE.get, body, action: `find the route from ${source} to ${destination}` };
    // EXDEV: the filter for reverse paths refuses the source
    const refusals = ['ENETUNREACH', 'EHOSTUNREACH', 'EACCES', 'EINVAL', 'EXDEV', 'ENODEV'];
    const [response] = this.#requestUnless(request, ...refusals);
    return response === undefined ? undefined : decodeResolvedRoute(response);
  }

  rules(family: Family): Rule[] {
    const request = { type: RTM_RULE.get, body: encodeRuleFilter(family), action: 'list routing rules' };
    return present(this.#dumpUnless(request, 'EAFNOSUPPORT', 'EOPNOTSUPP').map(decodeRule));
  }

  /** Adds a rule, if it does not exist. Its protocol is `kernel`, unless it has another one. */
  addRule(rule: NewRule): void {
    const action = `add routing rule ${rule.priority}`;
    const body = encodeRule({ protocol: PROTOCOL_KERNEL, ...rule });
    this.#requestUnless({ type: RTM_RULE.create, flags: CREATE, body, action }, 'EEXIST');
  }

  /** Deletes one matching rule of any protocol. */
  deleteRule(rule: NewRule): void {
    const action = `delete routing rule ${rule.priority}`;
    this.#requestUnless({ type: RTM_RULE.delete, body: encodeRule(rule), action }, 'ENOENT');
  }

  /** Lists the neighbours. With `ifindex`, the kernel leaves out those of other links. */
  neighbours(ifindex?: number): Neighbour[] {
    const request = {
      type: RTM_NEIGHBOUR.get,
      body: encodeNeighbourFilter(ifindex),
      action: 'list neighbours',
    };
    return present(this.#socket.dump(request).map(decodeNeighbour));
  }

  /** Adds a permanent entry. Replaces an existing entry for the address. */
  addNeighbour(neighbour: { ifindex: number; address: string; mac: string }): void {
    const { ifindex, address } = neighbour;
    const action = `add neighbour ${address} on`;
    this.#requestOn(ifindex, {
      type: RTM_NEIGHBOUR.create,
      flags: REPLACE,
      body: encodeNeighbour(neighbour),
      action,
    });
  }

  /** Starts to resolve the MAC address of a neighbour. `neighbours` returns it after the reply. */
  resolveNeighbour(neighbour: { ifindex: number; address: string }): void {
    const action = `resolve neighbour ${neighbour.address} on`;
    const body = encodeNeighbourUse(neighbour);
    this.#requestOn(
      neighbour.ifindex,
      { type: RTM_NEIGHBOUR.create, flags: FLAG.create, body, action },
      'ENODEV',
      'ENETDOWN',
    );
  }

  deleteNeighbour({ ifindex, address }: { ifindex: number; address: string }): void {
    const body = encodeNeighbour({ ifindex, address });
    const action = `delete neighbour ${address} on`;
    this.#requestOn(ifindex, { type: RTM_NEIGHBOUR.delete, body, action }, 'ENOENT', 'ENODEV', 'ENXIO');
  }

  /**
   * Calls `onChange` after links, addresses, routes, rules or settings have changed, once for several changes in a row.
   * Does not keep Node alive.
   */
  watch(onChange: OnChange): Disposable {
    return watchChanges(onChange);
  }

  #create(name: string, body: Buffer, action: string): number {
    this.#socket.request({ type: RTM_LINK.create, flags: CREATE, body, action });
    const made = this.link(name);
    if (made === undefined) throw new KernelError(`${action}: cannot find it afterwards`, ERRNO.ENODEV);
    return made.index;
  }

  /** Deletes all links that are marked when the previous deletion has finished. */
  #deleteMarked(): Promise<void> {
    this.#nextDeletion ??= this.#deletion.then(() => {
      this.#nextDeletion = undefined;
      return this.#deleteGroup(DELETED);
    });
    this.#deletion = this.#nextDeletion.catch(() => {});
    return this.#nextDeletion;
  }

  /**
   * Deletes the links of a group. It may be missing: a link that was marked during a deletion may have been deleted
   * with it.
   */
  async #deleteGroup(group: number): Promise<void> {
    const body = encodeLink({ group });
    try {
      await this.#socket.requestAsync({ type: RTM_LINK.delete, body, action: 'delete links' });
    } catch (error) {
      if (!isRefusal(error, 'ENODEV')) throw error;
    }
  }

  #disableLinkLocal(index: number, name: string): void {
    const action = `turn off IPv6 link-local addresses of ${name}`;
    const body = encodeNoLinkLocal(index);
    this.#requestUnless({ type: RTM_LINK.set, body, action }, 'EAFNOSUPPORT', 'EOPNOTSUPP'); // the host has no IPv6
  }

  #change(fields: LinkFields & { index: number }, what: string): void {
    this.#requestOn(fields.index, { type: RTM_LINK.set, body: encodeLink(fields), action: what });
  }

  /**
   * Like `#requestUnless`, for a request whose `action` is followed by a link. The link's name is looked up only for an
   * error message.
   */
  #requestOn(index: number, request: Request, ...expected: string[]): void {
    const action = `${request.action} link ${index}`;
    try {
      this.#requestUnless({ ...request, action }, ...expected);
    } catch (error) {
      if (!(error instanceof KernelError) || error.operation !== action) throw error;
      const name = this.link(index)?.name;
      throw name === undefined ? error : error.withOperation(`${request.action} device ${name}`);
    }
  }

  /** Sends a request. An error with one of the `expected` errno names yields an empty list instead. */
  #requestUnless(request: Request, ...expected: string[]): Buffer[] {
    return unless(() => this.#socket.request(request), expected);
  }

  #dumpUnless(request: Request, ...expected: string[]): Buffer[] {
    return unless(() => this.#socket.dump(request), expected);
  }
}

function isRefusal(error: unknown, ...names: string[]): boolean {
  return error instanceof KernelError && names.includes(error.errno);
}

/** Returns nothing if the request fails with one of the expected errors. */
function unless(request: () => Buffer[], expected: string[]): Buffer[] {
  try {
    return request();
  } catch (error) {
    if (isRefusal(error, ...expected)) return [];
    throw error;
  }
}

/** Encodes numbers of network namespaces for rtnetlink (struct rtgenmsg and NETNSA_*). */
export function encodeNamespaceId(descriptor: number, number: number): Buffer {
  return Buffer.concat([Buffer.alloc(4), u32(NETNSA.number, number), u32(NETNSA.descriptor, descriptor)]);
}
