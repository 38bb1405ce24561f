/**
 * Keeps a container from bypassing its egress rules by means of checksum offload. With a packet socket, a container can
 * have a packet's checksum written at any offset, such as over the port or address, after weir has checked these.
 *
 * So weir's eBPF programs send such packets on a detour before the rules apply: through a veth pair without checksum
 * offload, where the kernel completes the checksum. bpf/lib/policy/checksum-guard.h says which packets these are. This
 * file creates and repairs that pair, which exists from the first container with egress rules on. It also writes the
 * BPF map of the "guarded" devices: the host-side interfaces of these containers.
 */
import type { DatapathObject } from '../../../bpf/index.ts';
import {
  ensureSysctl,
  hasChecksumOffload,
  hasClsact,
  setChecksumOffload,
} from '../../../base/kernel/index.ts';
import type { Netlink } from '../../../base/kernel/index.ts';

const DEVICE = 'weirsum';
const PEER = 'weirsump';
const MAC = { mac: '02:77:73:75:6d:00', peerMac: '02:77:73:75:6d:01' } as const;
/** The largest MTU that a veth pair can have, so that the packets of all networks fit. */
const MTU = 65_535;

export class ChecksumGuard {
  readonly #object: DatapathObject;
  readonly #netlink: Netlink;
  /** The host-side devices of the guarded containers, as they are in the map. */
  #guarded: Set<number>;
  /** The interface index of DEVICE if this process has set up the pair, otherwise 0. */
  #detour = 0;

  /** The entries of an earlier process stay in force until `guard` is called. */
  constructor(object: DatapathObject, netlink: Netlink) {
    this.#object = object;
    this.#netlink = netlink;
    this.#guarded = new Set(Array.from(object.maps.checksum.entries(), ([ifindex]) => ifindex));
  }

  has(ifindex: number): boolean {
    return this.#guarded.has(ifindex);
  }

  /** Guards exactly these devices of containers. Throws KernelError. */
  guard(devices: readonly number[]): void {
    const isSame = devices.length === this.#guarded.size && devices.every((each) => this.has(each));
    try {
      if (devices.length > 0 && this.#detour === 0) this.repair();
    } finally {
      // The devices are guarded even if the pair could not be set up. Packets that need it are then dropped.
      if (!isSame) this.#write(devices);
    }
  }

  /** Returns the faults of the pair. While it has one, packets that need it are dropped. */
  faults(): string[] {
    if (this.#guarded.size === 0) return [];
    const [link, peer] = [this.#netlink.link(DEVICE), this.#netlink.link(PEER)];
    if (link === undefined || peer === undefined) return [`device ${DEVICE} is missing`];
    if (!link.up || !peer.up) return [`device ${DEVICE} is down`];
    if (!hasClsact(peer.index, 'ingress')) return [`device ${PEER}: the programs are not attached`];
    if (hasChecksumOffload(DEVICE)) return [`device ${DEVICE} has checksum offload`];
    return link.index === this.#detour ? [] : [`the datapath does not use device ${DEVICE}`];
  }

  /** Sets up the pair, and replaces the program of an earlier process. Idempotent. Throws KernelError. */
  repair(): void {
    const netlink = this.#netlink;
    const { index, peerIndex = 0 } =
      netlink.link(DEVICE) ?? netlink.createVeth({ name: DEVICE, peer: PEER, mtu: MTU, ...MAC });
    for (const name of [DEVICE, PEER]) ensureSysctl(`net.ipv6.conf.${name}.disable_ipv6`, '1');
    setChecksumOffload(DEVICE, false);
    this.#object.attachFilter(this.#object.program('from_checksum'), peerIndex, 'ingress');
    for (const each of [peerIndex, index]) netlink.setLinkUp(each);
    this.#write([...this.#guarded], index);
    this.#detour = index;
  }

  #write(devices: readonly number[], detour = this.#detour): void {
    this.#object.maps.checksum.replace(devices.map((ifindex) => [ifindex, detour]));
    this.#guarded = new Set(devices);
  }
}
