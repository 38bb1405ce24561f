/**
 * The second kind of attachment beside device.ts: a "port" is the host's end of a veth pair that Docker has made for one
 * of its own bridges. Docker keeps the device, its addresses and its routes. weir only adds its programs, and takes them
 * away again.
 *
 * A port is "admitted" once it has the programs. Its link group shows that to the gate, which holds back all other ports
 * (features/bridges/gate.ts), and to the next agent.
 */
import type { DatapathObject } from '../../../bpf/index.ts';
import {
  detachClsact,
  hasClsact,
  hasFeature,
  KernelError,
  type Netlink,
} from '../../../base/kernel/index.ts';
import type { Device } from './programs.ts';

/** The link group of admitted ports: "weib" in ASCII. */
export const ADMITTED = 0x77656962;
const HOOKS = [
  ['from_bridged', 'ingress'],
  ['to_bridged', 'egress'],
] as const;

export interface BridgePort extends Device {
  /** The MAC address of its bridge. */
  gatewayMac: string;
  mtu: number;
}

export class BridgePorts {
  readonly #netlink: Netlink;
  readonly #object: DatapathObject;

  constructor({ netlink, object }: { netlink: Netlink; object: DatapathObject }) {
    this.#netlink = netlink;
    this.#object = object;
  }

  /** Has the kernel verify the programs now, so that no container waits for that. */
  prepare(): void {
    for (const [program] of HOOKS) this.#object.program(program);
  }

  /** Whether the device still exists. After a reboot, another one may have its index. */
  exists({ name, ifindex }: Device): boolean {
    return this.#netlink.link(ifindex)?.name === name;
  }

  isAdmitted({ ifindex }: Device): boolean {
    return this.#netlink.link(ifindex)?.group === ADMITTED;
  }

  /** Lets the port of an active endpoint pass traffic. */
  async admit(device: Device): Promise<void> {
    await this.#attachPrograms(device);
    this.#netlink.setGroup(device.ifindex, ADMITTED);
  }

  /** Replaces the programs of an earlier process, or restores them. A port that is not admitted gets none. */
  async attach(device: Device): Promise<void> {
    if (this.isAdmitted(device)) await this.#attachPrograms(device);
  }

  lacksPrograms(device: Device): boolean {
    return (
      !HOOKS.every(([, direction]) => this.#object.hasProgram(device, direction)) && this.isAdmitted(device)
    );
  }

  /** Leaves the port as Docker has made it, if it still exists. From then on, only the gate can hold it back. */
  shut(device: Device): void {
    if (this.exists(device)) releasePort(this.#netlink, device.ifindex);
    this.#object.forget(device.name);
  }

  /** Does nothing, because Docker deletes the device. */
  async delete(): Promise<void> {}

  /**
   * Attaches tc filters, which are quick and end with the device. But tools that limit a container's bandwidth add the
   * qdisc `ingress`, which takes the filters of both directions for its one. Such a port needs tcx links.
   */
  async #attachPrograms(device: Device): Promise<void> {
    const object = this.#object;
    if (!object.isAttached(device.name) && this.#attachFilters(device)) return;
    if (!hasFeature('tcx'))
      throw new Error(`device ${device.name} has the qdisc ingress, beside which weir needs Linux 6.6`);
    await Promise.all(HOOKS.map(([program, direction]) => object.attach(program, device, direction)));
  }

  #attachFilters({ ifindex }: Device): boolean {
    const object = this.#object;
    const hadEgress = hasClsact(ifindex, 'egress');
    object.attachFilter(object.program('from_bridged'), ifindex, 'ingress');
    const hasOneDirection = !hadEgress && hasClsact(ifindex, 'egress');
    if (hasOneDirection) detachClsact(ifindex, 'ingress');
    else object.attachFilter(object.program('to_bridged'), ifindex, 'egress');
    return !hasOneDirection;
  }
}

/** Ends the admission of a port, and then removes its filters. */
export function releasePort(netlink: Netlink, ifindex: number): void {
  try {
    netlink.setGroup(ifindex, 0);
  } catch (error) {
    if (!(error instanceof KernelError) || error.errno !== 'ENODEV') throw error;
  }
  for (const [, direction] of HOOKS) detachClsact(ifindex, direction);
}
