/**
 * Rules on DNS names, such as "allow example.com", work only if weir's resolver sees a container's queries and their
 * answers. So the BPF programs redirect the queries that a container sends to a server such as 8.8.8.8, over TCP or UDP,
 * to the resolver. (docker-dns.ts handles those to Docker's own server.) This file sets up where they arrive: the device
 * `weirdns`, the network namespace behind it, and the listening sockets there.
 *
 * Every address is local there, so the resolver can answer from the address of the server that the container has asked.
 * The namespace exists as long as the agent or the resolver has it open.
 */
import { randomInt } from 'node:crypto';
import { closeSync, openSync } from 'node:fs';
import type { Family } from '../../../base/core/index.ts';
import { ConfigFlag, type DatapathObject } from '../../../bpf/index.ts';
import {
  createNetworkNamespace,
  ensureSysctl,
  inNetworkNamespace,
  listening,
  Netlink,
  openAnyAddress,
  openUdpServers,
} from '../../../base/kernel/index.ts';
import { configureFlag } from '../config.ts';
import { SOCKETS_PER_SERVER } from './redirect-sockets.ts';
import { families, findLinkFault, setUpInside } from './namespace.ts';

const DNS_PORT = 53;
const DEVICE = 'weirdns';
const INSIDE = 'weirdns1';
const MTU = 1500;
const UNSPECIFIED = { 4: '0.0.0.0', 6: '::' } as const;
/**
 * The range from which the namespace's id is chosen. It is high, because the kernel gives low ids to other namespaces.
 */
const NAMESPACE_IDS = { first: 2 ** 20, last: 2 ** 30 } as const;
const MAC = { host: '02:77:64:6e:73:01', inside: '02:77:64:6e:73:02' } as const;
const INSIDE_SETTINGS = {
  // With SYN cookies, half-open connections need no memory, so a container cannot keep others from connecting.
  'net.ipv4.tcp_syncookies': '2',
  // The resolver binds port 53 of each server without the capability for that.
  'net.ipv4.ip_unprivileged_port_start': '0',
};

export class DnsRedirect {
  readonly #object: DatapathObject;
  /** The descriptor of the namespace. */
  readonly namespace: number;

  private constructor(object: DatapathObject, namespace: number) {
    this.#object = object;
    this.namespace = namespace;
  }

  /** Continues with the namespace at `path`, which a running resolver has open. Undefined if its device is not intact. */
  static adopt(object: DatapathObject, path: string): DnsRedirect | undefined {
    const redirect = new DnsRedirect(object, openSync(path, 'r'));
    const { ifindex = 0 } = object.maps.proxy.get(0) ?? {};
    if (ifindex === 0 || redirect.faults().length > 0) {
      redirect.close();
      return undefined;
    }
    object.attachFilter(object.program('from_proxy'), ifindex, 'ingress');
    return redirect;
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

  /** The address families that the namespace serves. */
  get families(): Family[] {
    return families();
  }

  /** Opens the sockets for the queries to any server of a family. The first one is for TCP, and the others for UDP. */
  openSockets(family: Family): number[] {
    return inNetworkNamespace(this.#path, () => {
      const datagrams = openUdpServers(UNSPECIFIED[family], DNS_PORT, SOCKETS_PER_SERVER);
      try {
        return [listening(openAnyAddress(family, DNS_PORT)), ...datagrams];
      } catch (error) {
        for (const fd of datagrams) closeSync(fd);
        throw error;
      }
    });
  }

  /** Starts or stops to redirect the queries of containers without DNS rules too, for block lists. */
  setFiltering(isOn: boolean): void {
    configureFlag(this.#object.maps.config, ConfigFlag.CONFIG_DNS_FILTER, isOn);
  }

  close(): void {
    closeSync(this.namespace);
  }

  get #path(): string {
    return `/proc/self/fd/${this.namespace}`;
  }

  #createDevice(netlink: Netlink): void {
    // The id must differ from that of the previous agent, whose namespace the kernel may still be deleting.
    const netns = randomInt(NAMESPACE_IDS.first, NAMESPACE_IDS.last);
    netlink.numberNamespace(this.namespace, netns);
    const pair = { name: DEVICE, peer: INSIDE, mac: MAC.host, peerMac: MAC.inside, mtu: MTU };
    const { index, peerIndex } = netlink.createVeth({ ...pair, withoutLinkLocal: true });
    netlink.moveLink(peerIndex, this.namespace);
    netlink.setLinkUp(index);
    this.#object.attachFilter(this.#object.program('from_proxy'), index, 'ingress');
    setUpInside(this.#path, INSIDE, MAC.host);
    for (const [name, value] of Object.entries(INSIDE_SETTINGS))
      inNetworkNamespace(this.#path, () => ensureSysctl(name, value));
    this.#object.maps.proxy.set(0, { ifindex: index, netns, mac: MAC.inside });
  }
}
