/**
 * Rules on DNS names, such as "allow example.com", work only if the agent sees a container's queries and their answers.
 * So the BPF programs redirect the queries that a container sends to a server such as 8.8.8.8, over TCP or UDP, to the
 * agent's DNS proxy. (docker-dns.ts handles those to Docker's own server.) This file sets up where they arrive: the
 * device `weirdns`, the network namespace behind it, and the proxy's sockets there.
 *
 * Every address is local there, so the proxy can answer from the address of the server that the container has asked.
 * The namespace disappears with the agent's process.
 */
import { randomInt } from 'node:crypto';
import { closeSync } from 'node:fs';
import { createSocket } from 'node:dgram';
import type { SocketOptions } from 'node:dgram';
import { isIPv6, Socket } from 'node:net';
import { ipFamily, UDP } from '../../../base/core/index.ts';
import { ConfigFlag, type DatapathObject } from '../../../bpf/index.ts';
import {
  closedFirst,
  createNetworkNamespace,
  type Datagrams,
  DatagramSocket,
  ensureSysctl,
  inNetworkNamespace,
  Netlink,
  openAnyAddress,
  openBound,
  openServer,
  openUdpServers,
  startConnecting,
} from '../../../base/kernel/index.ts';
import { configureFlag } from '../config.ts';
import { takeUnanswered, type UnansweredQuery } from './unanswered.ts';
import { families, findLinkFault, setUpInside } from './namespace.ts';

const DNS_PORT = 53;
const DEVICE = 'weirdns';
const INSIDE = 'weirdns1';
const MTU = 1500;
const UNSPECIFIED = { 4: '0.0.0.0', 6: '::' } as const;
/**
 * The number of sockets for each server. Node reads a few datagrams from each in turn, so one container cannot delay
 * the others.
 */
const SOCKETS_PER_SERVER = 16;
/**
 * The range from which the namespace's id is chosen. It is high, because the kernel gives low ids to other namespaces.
 */
const NAMESPACE_IDS = { first: 2 ** 20, last: 2 ** 30 } as const;
const MAC = { host: '02:77:64:6e:73:01', inside: '02:77:64:6e:73:02' } as const;
/**
 * Always use SYN cookies. Half-open connections then need no memory, so a container cannot keep others from connecting.
 */
const ALWAYS_COOKIES = '2';
/** The entry of the map `proxy` while there is no namespace. */
const NO_PROXY = { ifindex: 0, netns: 0, mac: MAC.inside };

/**
 * Skips the name lookup when sending. Clients are always IP addresses, and Node's lookup would wait for the next tick.
 */
const withoutLookup: SocketOptions['lookup'] = (address, _options, found) =>
  found(null, address, isIPv6(address) ? 6 : 4);

/** Returns the socket for a descriptor that is bound to `address`. */
function wrapDatagrams(fd: number, address: string): Datagrams {
  return ipFamily(address) === 4
    ? new DatagramSocket(fd)
    : createSocket({ type: 'udp6', lookup: withoutLookup }).bind({ fd });
}

export class DnsRedirect {
  readonly #object: DatapathObject;
  readonly #namespace: number;
  #isClosed = false;

  private constructor(object: DatapathObject, namespace: number) {
    this.#object = object;
    this.#namespace = namespace;
  }

  /** Creates the namespace and its device. Throws KernelError. */
  static async open(object: DatapathObject): Promise<DnsRedirect> {
    const redirect = new DnsRedirect(object, createNetworkNamespace());
    const netlink = Netlink.open();
    try {
      const former = netlink.link(DEVICE);
      if (former !== undefined) await netlink.deleteLink(former.index);
      redirect.#createDevice(netlink);
      return redirect;
    } catch (error) {
      redirect.close();
      throw error;
    } finally {
      netlink.close();
    }
  }

  /** Returns the faults that keep queries from reaching the namespace. To repair them, open a new `DnsRedirect`. */
  faults(): string[] {
    const netlink = Netlink.open();
    try {
      const fault = findLinkFault(netlink.link(DEVICE), {
        path: this.#path,
        outside: DEVICE,
        inside: INSIDE,
      });
      return fault === undefined ? [] : [fault];
    } finally {
      netlink.close();
    }
  }

  /** Returns the descriptors of the sockets on which the proxy has to listen, one for each family. */
  openListeners(): number[] {
    return inNetworkNamespace(this.#path, () =>
      families().map((family) => closedFirst(openAnyAddress(family, DNS_PORT))),
    );
  }

  /** Opens the sockets that receive UDP queries to any server. */
  openDatagrams(): Datagrams[] {
    return families().flatMap((family) => this.openDatagramsOf(UNSPECIFIED[family]));
  }

  /** Opens the sockets that receive UDP queries to one server, and send the answers from its address. */
  openDatagramsOf(server: string): Datagrams[] {
    const fds = inNetworkNamespace(this.#path, () => openUdpServers(server, DNS_PORT, SOCKETS_PER_SERVER));
    return fds.map((fd) => wrapDatagrams(fd, server).on('error', () => {}));
  }

  /** Removes and returns the queries that the previous agent has not answered. */
  takeUnanswered(): UnansweredQuery[] {
    // Endpoint 0 selects the queries to all servers other than Docker's.
    return takeUnanswered(this.#object.maps, 0);
  }

  /** Returns the server of a query that a container has sent from this port. */
  serverOf({ address, port }: { address: string; port: number }): string | undefined {
    return this.#object.maps.query.get({ address, port, protocol: UDP });
  }

  /**
   * Opens a connection from a container to its DNS server, which is not redirected: policy, routes and addresses are
   * those of the container. `sandbox` is the path of its network namespace. Throws KernelError.
   */
  connect(sandbox: string, address: string, server: { host: string; port: number }): Socket {
    const { direct } = this.#object.maps;
    const { fd, port } = inNetworkNamespace(sandbox, () => openBound(address));
    const key = { address, port, protocol: 0 };
    try {
      direct.set(key, 0);
      startConnecting(fd, server.host, server.port);
    } catch (error) {
      closeSync(fd);
      direct.delete(key);
      throw error;
    }
    const socket = new Socket({ fd, readable: true, writable: true, allowHalfOpen: true }).setNoDelay(true);
    return socket.once('close', () => {
      if (!this.#isClosed) direct.delete(key);
    });
  }

  /**
   * Opens a UDP socket in a container whose queries are not redirected, as `connect` does for TCP. Call `release` when
   * it is closed. Throws KernelError.
   */
  openDirect(sandbox: string, address: string): { socket: Datagrams; release: () => void } {
    const { direct } = this.#object.maps;
    const { fd, port } = inNetworkNamespace(sandbox, () => openBound(address, 'UDP'));
    const key = { address, port, protocol: UDP };
    try {
      direct.set(key, 0);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    return { socket: wrapDatagrams(fd, address), release: () => void (this.#isClosed || direct.delete(key)) };
  }

  /**
   * Opens a UDP socket with the address of a container on one of Docker's bridges. Its queries enter the bridge at the
   * container's port, but the container sees neither them nor their answers (bpf/lib/bridge/dns.h). Throws KernelError.
   */
  openAtPort(address: string): Datagrams {
    return wrapDatagrams(
      inNetworkNamespace(this.#path, () => openServer(address, 0, 'UDP')),
      address,
    );
  }

  /** Opens a connection to a DNS server, as `openAtPort` does for UDP. Throws KernelError. */
  connectAtPort(address: string, server: string): Socket {
    const fd = inNetworkNamespace(this.#path, () => openServer(address, 0, 'TCP'));
    try {
      startConnecting(fd, server, DNS_PORT);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    return new Socket({ fd, readable: true, writable: true }).setNoDelay(true);
  }

  /** Starts or stops to redirect the queries of containers without DNS rules too, for block lists. */
  setFiltering(isOn: boolean): void {
    configureFlag(this.#object.maps.config, ConfigFlag.CONFIG_DNS_FILTER, isOn);
  }

  /** Redirects new connections of an address, which is the default, or lets them reach their server directly. */
  set(address: string, isRedirected: boolean): void {
    const { direct } = this.#object.maps;
    // The map `direct` lists what is not redirected. Port 0 stands for all connections of the address.
    const key = { address, port: 0, protocol: 0 };
    if (isRedirected) direct.delete(key);
    else direct.set(key, 0);
  }

  close(): void {
    this.#isClosed = true;
    this.#object.maps.proxy.set(0, NO_PROXY);
    closeSync(this.#namespace);
  }

  get #path(): string {
    return `/proc/self/fd/${this.#namespace}`;
  }

  #createDevice(netlink: Netlink): void {
    const { direct, proxy } = this.#object.maps;
    // The id must differ from that of the previous agent, whose namespace the kernel may still be deleting.
    const netns = randomInt(NAMESPACE_IDS.first, NAMESPACE_IDS.last);
    netlink.numberNamespace(this.#namespace, netns);
    const pair = { name: DEVICE, peer: INSIDE, mac: MAC.host, peerMac: MAC.inside, mtu: MTU };
    const { index, peerIndex } = netlink.createVeth({ ...pair, withoutLinkLocal: true });
    netlink.moveLink(peerIndex, this.#namespace);
    netlink.setLinkUp(index);
    this.#object.attachFilter(this.#object.program('from_proxy'), index, 'ingress');
    setUpInside(this.#path, INSIDE, MAC.host);
    inNetworkNamespace(this.#path, () => ensureSysctl('net.ipv4.tcp_syncookies', ALWAYS_COOKIES));
    direct.deleteAll([...direct.entries()].map(([key]) => key));
    proxy.set(0, { ifindex: index, netns, mac: MAC.inside });
  }
}
