/**
 * Rules on HTTP, gRPC or Kafka requests, such as "allow only GET /api", cannot be checked in the kernel. So the BPF
 * programs redirect connections with such rules to proxy processes, the L7 proxies. This file creates, checks and
 * repairs the way there: the network namespace in which the proxies run, and the veth pair `weirl7` that leads into it.
 *
 * The proxies keep the namespace and the pair alive while no agent runs, and the next agent continues with them
 * (`adopt`).
 */
import { closeSync, openSync } from 'node:fs';
import { KeyedLock } from '../../../base/core/index.ts';
import type { DatapathObject } from '../../../bpf/index.ts';
import {
  attachClsact,
  createNetworkNamespace,
  endConnections,
  ensureSysctl,
  inNetworkNamespace,
  Netlink,
} from '../../../base/kernel/index.ts';
import { enableForwarding } from '../endpoint/forwarding.ts';
import {
  families,
  findLinkFault,
  hasProgramInside,
  isSetUpInside,
  leadsInside,
  type Pair,
  setUpInside,
} from './namespace.ts';

const DEVICE = 'weirl7';
const INSIDE = 'weirl7p';
/** The MAC addresses of the pair. The inner one is also in bpf/lib/l7/legs.h. */
const MAC = { host: '02:77:6c:37:00:00', inside: '02:77:6c:37:ff:ff' } as const;
/** The proxies act for containers of all networks, so they must not advertise larger packets than any of these would. */
const MTU = 1280;
/** Reverse path filtering drops all packets of a device without an address. The host never uses this one as a source. */
const ADDRESS = '127.77.0.1/32';
const INSIDE_SETTINGS = {
  // Without TIME_WAIT sockets, a client can reuse its port at once.
  'net.ipv4.tcp_max_tw_buckets': '0',
  // Accepted sockets inherit the mark of the SYN, which says which of the proxy's listeners, and so which rules, the
  // connection belongs to (bpf/lib/l7/listener.h).
  'net.ipv4.tcp_fwmark_accept': '1',
};

export class RequestRedirect {
  /**
   * Set while the proxies load new rules. Connections under these rules are dropped until it resolves. It never
   * rejects.
   */
  loading: Promise<void> | undefined;
  readonly #object: DatapathObject;
  readonly #netlink: Netlink;
  /** Held while the namespace is created or removed, which waits for the deletion of a device. */
  readonly #lock = new KeyedLock();
  #namespace: number | undefined;

  constructor(object: DatapathObject, netlink: Netlink) {
    this.#object = object;
    this.#netlink = netlink;
  }

  /** Path of the namespace, while it is open. */
  get path(): string | undefined {
    return this.#namespace === undefined ? undefined : `/proc/self/fd/${this.#namespace}`;
  }

  /** Continues with the namespace of a running proxy, and replaces the programs of the earlier agent. */
  adopt(pid: number): void {
    this.#namespace = openSync(`/proc/${pid}/ns/net`, 'r');
    if (!this.#leadsElsewhere()) this.#connect(this.#namespace); // Otherwise `open` replaces the device.
  }

  /** Creates the namespace unless it is open, and returns its path. Throws KernelError. */
  open(): Promise<string> {
    return this.#lock.run('', async () => {
      if (this.#namespace === undefined) {
        await this.#deleteDevice();
        this.#namespace = createNetworkNamespace();
      }
      if (this.faults().length > 0) await this.#repair();
      return `/proc/self/fd/${this.#namespace}`;
    });
  }

  /** Restores the device and its settings, which other programs may have changed. */
  repair(): Promise<void> {
    return this.#lock.run('', () => this.#repair());
  }

  /** Returns the faults that keep connections from reaching the namespace. Returns none while it is closed. */
  faults(): string[] {
    if (this.#namespace === undefined) return [];
    const [link, pair] = [this.#netlink.link(DEVICE), pairTo(this.#namespace)];
    const fault = findLinkFault(link, pair);
    if (fault !== undefined) return [fault];
    if (!hasProgramInside(pair, link!)) return [`device ${INSIDE}: the programs are not attached`];
    if (!this.#hasAddress(link!.index)) return [`device ${DEVICE} has lost its address`];
    return this.#object.maps.config.get(0)?.proxy === link!.index
      ? []
      : [`the datapath does not use device ${DEVICE}`];
  }

  /** Resets the proxies' connections from and to a container. Call it while its packets are still forwarded. */
  endConnectionsOf(address: string): void {
    const { path } = this;
    if (path !== undefined) inNetworkNamespace(path, () => endConnections(address, 'either'));
  }

  /** Removes the device. Connections with rules on requests are dropped afterwards. Idempotent. */
  shut(): Promise<void> {
    return this.#lock.run('', () => {
      this.close();
      return this.#deleteDevice();
    });
  }

  /** Closes the agent's reference to the namespace, which exists for as long as the proxies run. */
  close(): void {
    if (this.#namespace !== undefined) closeSync(this.#namespace);
    this.#namespace = undefined;
  }

  async #repair(): Promise<void> {
    if (this.#leadsElsewhere()) await this.#deleteDevice();
    if (this.#namespace !== undefined) this.#connect(this.#namespace);
  }

  #leadsElsewhere(): boolean {
    if (this.#namespace === undefined) return false;
    const link = this.#netlink.link(DEVICE);
    return link !== undefined && !leadsInside(link, pairTo(this.#namespace));
  }

  async #deleteDevice(): Promise<void> {
    this.#configure(0);
    const link = this.#netlink.link(DEVICE);
    if (link !== undefined) await this.#netlink.deleteLink(link.index);
  }

  /** Creates or repairs the pair. The device is set up only after its programs are attached. Idempotent. */
  #connect(namespace: number): void {
    const pair = pairTo(namespace);
    const link = this.#netlink.link(DEVICE);
    const ifindex = link?.index ?? this.#createPair(namespace);
    this.#object.attachFilter(this.#object.program('from_l7'), ifindex, 'ingress', { isFirst: true });
    inNetworkNamespace(pair.path, () => this.#attachInside());
    setUpHostSide();
    if (link?.up !== true || !isSetUpInside(pair) || !this.#hasAddress(ifindex)) {
      setUpInside(pair.path, INSIDE, MAC.host);
      this.#netlink.addAddress(ifindex, ADDRESS, { scope: 'host' });
      this.#netlink.setLinkUp(ifindex);
    }
    this.#configure(ifindex);
  }

  #hasAddress(ifindex: number): boolean {
    return this.#netlink.addresses().some((each) => each.ifindex === ifindex && each.family === 4);
  }

  #createPair(namespace: number): number {
    const pair = { name: DEVICE, peer: INSIDE, mac: MAC.host, peerMac: MAC.inside, mtu: MTU };
    const { index, peerIndex } = this.#netlink.createVeth({ ...pair, withoutLinkLocal: true });
    this.#netlink.moveLink(peerIndex, namespace);
    return index;
  }

  #attachInside(): void {
    const netlink = Netlink.open();
    try {
      attachClsact(this.#object.program('to_l7'), netlink.link(INSIDE)?.index ?? 0, 'ingress');
    } finally {
      netlink.close();
    }
    for (const [name, value] of Object.entries(INSIDE_SETTINGS)) ensureSysctl(name, value);
  }

  /** Tells the BPF programs the index of the device to redirect to; 0 for none. */
  #configure(proxy: number): void {
    const { config } = this.#object.maps;
    const current = config.get(0);
    if (current !== undefined && current.proxy !== proxy) config.set(0, { ...current, proxy });
  }
}

function pairTo(namespace: number): Pair {
  return { path: `/proc/self/fd/${namespace}`, outside: DEVICE, inside: INSIDE };
}

/** Gives the host's end the same sysctls as the devices of containers. `EndpointDevices.attach` has the reasons. */
function setUpHostSide(): void {
  ensureSysctl(`net.ipv4.conf.${DEVICE}.rp_filter`, '2');
  ensureSysctl(`net.ipv4.conf.${DEVICE}.route_localnet`, '1');
  for (const setting of ['accept_ra', 'disable_ipv6'])
    ensureSysctl(`net.ipv6.conf.${DEVICE}.${setting}`, '0');
  for (const family of families()) enableForwarding(family, [DEVICE]);
}
