/**
 * Connects the containers of this host with those of other hosts. It manages the VXLAN device `weir-vxlan` and its BPF
 * programs. It also keeps the list of the other hosts' containers, and writes each one's address, identity and host to
 * the datapath, which needs them to apply policy and to choose the tunnel's destination. hosts.ts has the paths to the
 * hosts themselves.
 *
 * The ipcache is the BPF map from an address to its identity and host.
 */
import { Listeners } from '../../../base/core/index.ts';
import { isDeepStrictEqual } from 'node:util';
import { ensureSysctl, KernelError } from '../../../base/kernel/index.ts';
import type { Netlink } from '../../../base/kernel/index.ts';
import type { DatapathObject } from '../../../bpf/index.ts';
import { enableForwarding } from '../endpoint/forwarding.ts';
import type { Enforcement } from '../policy/enforcement.ts';
import type { Ipcache, RemoteContainer } from '../policy/ipcache.ts';

export const OVERLAY_DEVICE = 'weir-vxlan';
/** UDP port. Docker's own overlay networks use 4789. */
const PORT = 8472;

export interface OverlayOptions {
  netlink: Netlink;
  object: DatapathObject;
  ipcache: Ipcache;
  enforcement: Pick<Enforcement, 'addPeer' | 'removePeer'>;
  /** Called after the device was created or removed. */
  onDevice: () => void;
}

/** A container of another host, with the labels of its identity. */
export interface Remote extends RemoteContainer {
  name: string;
  labels: readonly string[];
}

export class Overlay {
  /**
   * Called before a container of another host is removed, with its address. The list is empty if the container was not
   * in `list`. A listener must not throw.
   */
  readonly onRemoving = new Listeners<[addresses: readonly string[]]>();
  /** Called when `list` has changed. */
  readonly onChange = new Listeners();
  readonly #options: OverlayOptions;
  /** Containers by address. */
  readonly #remotes = new Map<string, Remote>();
  /** Identities with their labels and the number of their containers. */
  readonly #identities = new Map<number, { labels: readonly string[]; count: number }>();
  #isOpen = false;
  /** Until `commit`, the policy of the earlier process is in force. */
  #isRestoring = true;
  /** Whether something else had the device's port at the last `open`. */
  #isPortTaken = false;

  constructor(options: OverlayOptions) {
    this.#options = options;
  }

  /** Index of the device; 0 if there is none. */
  get ifindex(): number {
    return this.#options.object.maps.config.get(0)?.overlay ?? 0;
  }

  /**
   * Creates the device and attaches its programs. Idempotent. If its UDP port is in use, the rest of the host still
   * works, so this does not throw, and `faults` reports it.
   */
  async open(): Promise<void> {
    try {
      await this.#setUp();
      this.#isPortTaken = false;
    } catch (error) {
      // EADDRINUSE means that a socket has the port. EEXIST means that another VXLAN device on this port also lets BPF
      // programs choose the tunnel's destination, as Cilium's does.
      if (!(error instanceof KernelError && ['EADDRINUSE', 'EEXIST'].includes(error.errno))) throw error;
      if (error.errno === 'EEXIST' && this.#otherDeviceOnPort() === undefined) throw error;
      this.#isPortTaken = true;
    }
    this.#isOpen = true;
  }

  async #setUp(): Promise<void> {
    const { netlink, object } = this.#options;
    const found = netlink.link(OVERLAY_DEVICE);
    const ifindex = found?.index ?? netlink.createVxlan({ name: OVERLAY_DEVICE, port: PORT });
    const settings = `net.ipv6.conf.${OVERLAY_DEVICE}`;
    for (const setting of ['accept_ra', 'accept_redirects', 'disable_ipv6'])
      ensureSysctl(`${settings}.${setting}`, '0');
    await object.attach('from_overlay', { name: OVERLAY_DEVICE, ifindex }, 'ingress');
    await object.attach('to_overlay', { name: OVERLAY_DEVICE, ifindex }, 'egress');
    // Forwarding is needed for the route lookup of replies to clients of published ports. `from_overlay` passes only
    // the host's own packets to the stack.
    for (const family of [4, 6] as const) enableForwarding(family, [OVERLAY_DEVICE]);
    netlink.setLinkUp(ifindex);
    this.#configure(ifindex);
  }

  /** Returns the name of another VXLAN device with the same port. */
  #otherDeviceOnPort(): string | undefined {
    const links = this.#options.netlink.links();
    return links.find(({ name, vxlanPort }) => vxlanPort === PORT && name !== OVERLAY_DEVICE)?.name;
  }

  #portFault(): string {
    const rival = this.#otherDeviceOnPort();
    const [holder, remedy] =
      rival === undefined
        ? ['another program', `stop it; \`ss -ulpn sport = :${PORT}\` names it`]
        : [`device ${rival}`, `if that is a leftover, run \`ip link delete ${rival}\``];
    return `containers cannot reach other hosts, because ${holder} has the UDP port ${PORT} that ${OVERLAY_DEVICE} needs: ${remedy}`;
  }

  /** Returns what other programs have broken on the device since `open`. Calling `open` again repairs it. */
  faults(): string[] {
    if (!this.#isOpen) return [];
    if (this.#isPortTaken) return [this.#portFault()];
    const { netlink, object } = this.#options;
    const link = netlink.link(OVERLAY_DEVICE);
    const device = { name: OVERLAY_DEVICE, ifindex: this.ifindex };
    if (link?.index !== device.ifindex) return [`device ${OVERLAY_DEVICE} is missing`];
    if (!link.up) return [`device ${OVERLAY_DEVICE} is down`];
    const hasBoth = object.hasProgram(device, 'ingress') && object.hasProgram(device, 'egress');
    return hasBoth ? [] : [`device ${OVERLAY_DEVICE}: the programs are not attached`];
  }

  /** Removes the device, and the other hosts with their containers. Idempotent. */
  async shut(): Promise<void> {
    const { netlink, object, ipcache } = this.#options;
    this.#isOpen = false;
    for (const address of ipcache.remote) this.remove(address);
    if (ipcache.sources.nodes.length > 0) ipcache.update({ nodes: [] });
    const found = netlink.link(OVERLAY_DEVICE);
    if (found === undefined) return;
    await netlink.deleteLink(found.index);
    object.forget(OVERLAY_DEVICE);
    this.#configure(0);
  }

  /**
   * Adds or replaces the container that has an address. In force when this returns, or with `commit`. Throws UserError POLICY_TOO_LARGE
   * if the policy map has no space for its identity, and an error if containers with other labels have that identity.
   */
  add(address: string, remote: Remote): void {
    if (isDeepStrictEqual(this.#remotes.get(address), remote)) return;
    // The other host may have reused the identity number while this host was disconnected.
    if (this.#isAmbiguous(remote)) this.remove(address);
    if (this.#isAmbiguous(remote))
      throw new Error(`containers with other labels have identity ${remote.identity}`);
    const before = this.#remotes.get(address);
    this.#options.enforcement.addPeer(remote.identity, remote.labels, () => this.#removeAll(remote.identity));
    const { ipcache } = this.#options;
    // The earlier policy may have no entries for another identity, so that its deny rules would miss the container.
    if (this.#isRestoring && ipcache.identityOf(address) !== remote.identity) ipcache.remove(address);
    else ipcache.addRemote(address, remote);
    this.#remotes.set(address, remote);
    this.onChange.emit();
    const { labels, identity } = remote;
    this.#identities.set(identity, { labels, count: (this.#identities.get(identity)?.count ?? 0) + 1 });
    if (before !== undefined) this.#releaseIdentity(before.identity);
  }

  /** Removes the container that has an address. Idempotent. */
  remove(address: string): void {
    const remote = this.#remotes.get(address);
    this.onRemoving.emit(remote === undefined ? [] : [address]);
    this.#options.ipcache.remove(address);
    this.#remotes.delete(address);
    this.onChange.emit();
    if (remote !== undefined) this.#releaseIdentity(remote.identity);
  }

  /**
   * Ends restoring. `enforce` must put the restored policy into force. An address may only have an identity that the
   * policy in force knows. So the containers that only an earlier process knew are removed before it, and those that
   * only this process knows are written after it. Throws MapFullError.
   */
  commit(enforce: () => void): void {
    const { ipcache } = this.#options;
    for (const address of ipcache.remote) if (!this.#remotes.has(address)) this.remove(address);
    enforce();
    this.#isRestoring = false;
    for (const [address, remote] of this.#remotes) ipcache.addRemote(address, remote);
  }

  /** Returns the containers of other hosts, by address. */
  list(): ReadonlyMap<string, Remote> {
    return this.#remotes;
  }

  /** Returns the labels of an identity that containers of other hosts have. */
  labelsOf(identity: number): readonly string[] | undefined {
    return this.#identities.get(identity)?.labels;
  }

  #removeAll(identity: number): void {
    for (const [address, remote] of this.#remotes) if (remote.identity === identity) this.remove(address);
  }

  /** Whether known containers have the same identity number with other labels. */
  #isAmbiguous({ identity, labels }: Remote): boolean {
    return !isDeepStrictEqual(this.labelsOf(identity) ?? labels, labels);
  }

  /** Tells the programs the interface index of the VXLAN device; 0 for none. */
  #configure(overlay: number): void {
    const { config } = this.#options.object.maps;
    const current = config.get(0);
    if (current !== undefined && current.overlay !== overlay) config.set(0, { ...current, overlay });
    this.#options.onDevice();
  }

  /** Counts one container less for an identity, and removes the identity from the policy after its last one. */
  #releaseIdentity(identity: number): void {
    const known = this.#identities.get(identity);
    if (known !== undefined && --known.count > 0) return;
    this.#identities.delete(identity);
    this.#options.enforcement.removePeer(identity);
  }
}
