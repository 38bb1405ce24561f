/**
 * Redirects DNS over TCP of containers to a proxy in this process. It accepts connections in a network namespace in
 * which every address is local, so responses have the address of the DNS server as their source. The namespace
 * disappears with the process.
 */
import { randomInt } from 'node:crypto';
import { closeSync } from 'node:fs';
import { createSocket } from 'node:dgram';
import type { Socket as Datagrams, SocketOptions } from 'node:dgram';
import { isIPv6, Socket } from 'node:net';
import { ipFamily } from '../../../base/core/index.ts';
import type { DatapathObject } from '../../../bpf/index.ts';
import {
  closedFirst,
  createNetworkNamespace,
  ensureSysctl,
  inNetworkNamespace,
  Netlink,
  openAnyAddress,
  openBound,
  openUdpServers,
  startConnecting,
} from '../../../base/kernel/index.ts';
import { takeUnanswered, type UnansweredQuery } from './unanswered.ts';
import { families, findLinkFault, setUpInside } from './namespace.ts';

const DNS_PORT = 53;
const DEVICE = 'weirdns';
const INSIDE = 'weirdns1';
const MTU = 1500;
const UDP = 17;
const UNSPECIFIED = { 4: '0.0.0.0', 6: '::' } as const;
/**
 * Number of sockets for each server. Node reads some datagrams from each in turn, so that no container can delay
 * others.
 */
const LANES = 16;
/** High, because the kernel gives low numbers to other namespaces. */
const NUMBERS = { first: 2 ** 20, last: 2 ** 30 } as const;
const MAC = { host: '02:77:64:6e:73:01', inside: '02:77:64:6e:73:02' } as const;
/** Half-open connections need no memory, so a container cannot keep others from connecting. */
const ALWAYS_COOKIES = '2';
const NONE = { ifindex: 0, netns: 0, mac: MAC.inside };

/** Clients are addresses. Node would wait for the next tick to look them up. */
const withoutLookup: SocketOptions['lookup'] = (address, _options, found) =>
  found(null, address, isIPv6(address) ? 6 : 4);

export class DnsRedirect {
  readonly #object: DatapathObject;
  readonly #namespace: number;
  #isClosed = false;

  private constructor(object: DatapathObject, namespace: number) {
    this.#object = object;
    this.#namespace = namespace;
  }

  /** Creates the namespace and its device. No packet reaches it before `start`. Throws KernelError. */
  static async open(object: DatapathObject): Promise<DnsRedirect> {
    const redirect = new DnsRedirect(object, createNetworkNamespace());
    const netlink = Netlink.open();
    try {
      const former = netlink.link(DEVICE);
      if (former !== undefined) await netlink.deleteLink(former.index);
      redirect.#connect(netlink);
      return redirect;
    } catch (error) {
      redirect.close();
      throw error;
    } finally {
      netlink.close();
    }
  }

  /** Says why queries do not get into the namespace. Opening another one repairs that. */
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

  /** Opens sockets for queries in datagrams to all servers. */
  openDatagrams(): Datagrams[] {
    return families().flatMap((family) => this.openDatagramsOf(UNSPECIFIED[family]));
  }

  /** Opens sockets that receive queries in datagrams to a server, and from which the answers are sent. */
  openDatagramsOf(server: string): Datagrams[] {
    const fds = inNetworkNamespace(this.#path, () => openUdpServers(server, DNS_PORT, LANES));
    const type = ipFamily(server) === 4 ? 'udp4' : 'udp6';
    return fds.map((fd) =>
      createSocket({ type, lookup: withoutLookup })
        .on('error', () => {})
        .bind({ fd }),
    );
  }

  /** Returns the queries that an earlier agent has not answered, once. */
  takeUnanswered(): UnansweredQuery[] {
    return takeUnanswered(this.#object.maps, 0);
  }

  /** Returns the server of a query that a container has sent from this port. */
  serverOf({ address, port }: { address: string; port: number }): string | undefined {
    return this.#object.maps.query.get({ address, port, protocol: UDP });
  }

  /**
   * Opens a connection from a container to its DNS server, which is not redirected: policy, routes and addresses are those
   * of the container. `sandbox` is the path of its network namespace. Throws KernelError.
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

  /** Redirects new connections of an address, which is the default, or lets them reach their server directly. */
  set(address: string, isOn: boolean): void {
    const { direct } = this.#object.maps;
    const key = { address, port: 0, protocol: 0 };
    if (isOn) direct.delete(key);
    else direct.set(key, 0);
  }

  close(): void {
    this.#isClosed = true;
    this.#object.maps.proxy.set(0, NONE);
    closeSync(this.#namespace);
  }

  get #path(): string {
    return `/proc/self/fd/${this.#namespace}`;
  }

  #connect(netlink: Netlink): void {
    const { direct, proxy } = this.#object.maps;
    // not the number of an earlier process, whose namespace the kernel may still be deleting
    const netns = randomInt(NUMBERS.first, NUMBERS.last);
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
