/**
 * In some companies, the internet is reachable only through an upstream proxy. weir lets containers use it without any
 * proxy settings: a DNS name that needs the proxy resolves to a synthetic address from the setting
 * `upstream-proxy-range`. The connector accepts the connections to these addresses and relays them to the proxy
 * (features/l7/upstream/connector.ts).
 *
 * This file leads those connections to the connector. It creates a network namespace in which the connector accepts
 * connections to any address, and routes the range there through the veth pair `weirup`. It also checks and repairs
 * that setup. The connector keeps the namespace and the pair alive while no agent runs.
 */
import { closeSync, openSync } from 'node:fs';
import { parseCidr } from '../../../base/core/index.ts';
import type { DatapathObject } from '../../../bpf/index.ts';
import {
  attachClsact,
  createNetworkNamespace,
  ensureSysctl,
  inNetworkNamespace,
} from '../../../base/kernel/index.ts';
import { Netlink, openAnyAddress, TABLE } from '../../../base/kernel/index.ts';
import { enableForwarding, isForwardingDisabled } from '../endpoint/forwarding.ts';
import {
  findLinkFault,
  hasProgramInside,
  leadsInside,
  type Pair,
  setUpInside,
  withNetlink,
} from './namespace.ts';

export const DEVICE = 'weirup';
const INSIDE = 'weirupp';
const MAC = { host: '02:77:75:70:00:00', inside: '02:77:75:70:ff:ff' } as const;
const MTU = 1500;
/** Reverse path filtering drops all packets of a device without an address. */
const ADDRESS = '127.77.0.2/32';
/** The same address as in bpf/lib/deliver.h, which recognizes the route by this gateway. */
const GATEWAY = '169.254.119.1';
/** The connector's port, the same as in bpf/lib/l7/connector.h. */
const PORT = 1;
/** The metric is high, so a route of the host for the same range takes precedence. `faults` reports that. */
const METRIC = 2_000_000_000;
const LOOPBACK = 1;
const INSIDE_SETTINGS = {
  // Without TIME_WAIT sockets, a client can reuse its port at once.
  'net.ipv4.tcp_max_tw_buckets': '0',
  // A reply to a ping would come from this namespace, and say nothing about the real server.
  'net.ipv4.icmp_echo_ignore_all': '1',
};

export class ConnectorDevice {
  /** Descriptor of the namespace. */
  readonly namespace: number;
  readonly #object: DatapathObject;
  readonly #range: string;
  readonly #pair: Pair;

  /**
   * `adopted` is the path of a running connector's namespace, to continue with. Call `repair` next. Throws KernelError.
   */
  constructor(object: DatapathObject, range: string, adopted?: string) {
    this.#object = object;
    this.#range = range;
    this.namespace = adopted === undefined ? createNetworkNamespace() : openSync(adopted, 'r');
    this.#pair = { path: `/proc/self/fd/${this.namespace}`, outside: DEVICE, inside: INSIDE };
  }

  /** Returns the descriptor of a bound socket that gets the connections to all addresses and ports. */
  openListener(): number {
    return inNetworkNamespace(this.#pair.path, () => openAnyAddress(4, PORT));
  }

  /** Returns the faults that keep connections from reaching the namespace. */
  faults(): string[] {
    const netlink = Netlink.open();
    try {
      const fault = this.#faultIn(netlink);
      return fault === undefined ? [] : [fault];
    } finally {
      netlink.close();
    }
  }

  /** Creates the device, or restores what other programs have changed. Idempotent. Throws KernelError. */
  async repair(): Promise<void> {
    const netlink = Netlink.open();
    try {
      const link = netlink.link(DEVICE);
      if (link !== undefined && !leadsInside(link, this.#pair)) await netlink.deleteLink(link.index);
      const ifindex = netlink.link(DEVICE)?.index ?? this.#createPair(netlink);
      this.#setUpInside();
      this.#setUpOutside(netlink, ifindex);
    } finally {
      netlink.close();
    }
  }

  /**
   * Closes the agent's reference to the namespace. The namespace and the device exist until the connector has ended
   * too.
   */
  close(): void {
    closeSync(this.namespace);
  }

  #faultIn(netlink: Netlink): string | undefined {
    const link = netlink.link(DEVICE);
    // `false`: the host's end needs no BPF program. Only the end in the namespace has one.
    const fault = findLinkFault(link, this.#pair, false);
    if (fault !== undefined || link === undefined) return fault;
    if (!hasProgramInside(this.#pair, link)) return `device ${INSIDE}: the programs are not attached`;
    const isComplete =
      !isForwardingDisabled(4, DEVICE) &&
      netlink.addresses().some(({ ifindex, family }) => ifindex === link.index && family === 4) &&
      netlink.neighbours().some(({ address, permanent }) => address === GATEWAY && permanent);
    if (!isComplete) return `device ${DEVICE} has lost its settings`;
    if (netlink.routeTo(parseCidr(this.#range).address)?.ifindex === link.index) return undefined;
    return `the host does not route ${this.#range} to device ${DEVICE}: set upstream-proxy-range to an unused range`;
  }

  #createPair(netlink: Netlink): number {
    const pair = { name: DEVICE, peer: INSIDE, mac: MAC.host, peerMac: MAC.inside, mtu: MTU };
    const { index, peerIndex } = netlink.createVeth({ ...pair, withoutLinkLocal: true });
    netlink.moveLink(peerIndex, this.namespace);
    return index;
  }

  #setUpInside(): void {
    const { path } = this.#pair;
    const program = this.#object.program('to_connector');
    const ifindex = withNetlink(path, (netlink) => netlink.link(INSIDE)?.index ?? 0);
    inNetworkNamespace(path, () => {
      attachClsact(program, ifindex, 'ingress');
      for (const [name, value] of Object.entries(INSIDE_SETTINGS)) ensureSysctl(name, value);
    });
    setUpInside(path, INSIDE, MAC.host);
    // Linux sends resets and ICMP errors only from addresses that are in the table `local`.
    const local = { destination: this.#range, type: 'local', ifindex: LOOPBACK, table: TABLE.local } as const;
    withNetlink(path, (netlink) => netlink.addRoute(local));
  }

  #setUpOutside(netlink: Netlink, ifindex: number): void {
    enableForwarding(4, [DEVICE]);
    netlink.addAddress(ifindex, ADDRESS, { scope: 'host' });
    netlink.setLinkUp(ifindex);
    netlink.addNeighbour({ ifindex, address: GATEWAY, mac: MAC.inside });
    const route = { ifindex, gateway: GATEWAY, onlink: true, metric: METRIC };
    for (const { destination, gateway } of netlink.routes(TABLE.main))
      if (gateway === GATEWAY && destination !== this.#range) netlink.deleteRoute({ ...route, destination });
    netlink.addRoute({ ...route, destination: this.#range });
  }
}
