/**
 * Lets this host's containers send packets to the hosts of the other clusters in a mesh, and finds out which of those
 * hosts are reachable. A "path" is the WireGuard peer for one remote host, with its MTU. This file writes the paths to
 * the WireGuard device (device.ts) and to the BPF maps, and sends probes along them. The remote kernel answers a probe
 * even while its agent is stopped, and reports how long ago that agent has last sent one (`idleSeconds`).
 *
 * The BPF programs identify a remote host by a number that is derived from the host's public key. The host's addresses
 * inside the tunnel are computed from that number too.
 */
import { createHmac } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { describeError, Listeners, monotonicClock, type Steps } from '../../base/core/index.ts';
import {
  MESH_PORTS,
  type MeshPeer,
  type ProbedHost,
  Prober,
  type ProbeTransport,
  Rotation,
} from '../../cluster/index.ts';
import {
  encryptedMtu,
  innerAddresses,
  meshHostKey,
  Probes,
  writeMeshPaths,
} from '../../network/datapath/index.ts';
import type { Datapath, MeshPath } from '../../network/datapath/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { wireguardEndpoint, IPV6_EXTRA } from '../multi-host/index.ts';
import { Device, type DevicePeer } from './device.ts';
import type { Dialer } from './dialer.ts';
import type { HostRecord } from './records.ts';
import { IDLE_SECONDS } from './state.ts';

/**
 * Up to this number of remote hosts, each round probes all of them. With more, they are probed in rotation, and all at
 * once only after a change. Within one cluster, hosts report failed hosts to each other (cluster/health/prober.ts).
 * Hosts of other clusters do not, so only this host's own probes find a failure there.
 *
 * It is also the number of routes that one call of `hasOtherRoutes` reads.
 */
const FEW_HOSTS = 32;
/** The interval for checking the device. Linux reports its changes, but not that its program was detached. */
const CHECK_MS = 5_000;
/** The smallest MTU that is used, as IPv4 requires it. */
const MIN_MTU = 576;
/**
 * When a host's agent has been stopped for this long, the health states that it has published are too old, and its
 * containers are not used as backends.
 */
const STOPPED_SECONDS = 30;

interface Path extends MeshPath {
  address: string;
  publicKey: string;
  session: string;
  allowedIps: string[];
  dialer: Cluster['dialer'];
}

interface Cluster {
  peer: MeshPeer;
  hosts: ReadonlyMap<string, HostRecord>;
  dialer: Pick<Dialer, 'hasSucceeded'>;
}

/**
 * Returns the number that identifies a remote host. It depends on the secret, so that no cluster can choose a key with
 * the number of another cluster's host.
 */
function keyNumber({ secret }: MeshPeer, publicKey: string): number {
  return createHmac('sha256', secret).update(`number ${publicKey}`).digest().readUInt32BE();
}

/** Returns the placeholder address by which the datapath identifies a remote host, or undefined if the host has no key. */
export function meshHostAddress(peer: MeshPeer, host: HostRecord | undefined): string | undefined {
  return host?.publicKey === undefined ? undefined : meshHostKey(keyNumber(peer, host.publicKey));
}

export class Paths {
  /** Called when `isLost` or `isStopped` may have changed. */
  readonly onHealth = new Listeners();
  /** Called with "CLUSTER/HOST" when a host has begun or stopped answering. */
  readonly onReachability = new Listeners<[host: string, isReachable: boolean]>();
  /** Why this host has no working device. */
  problem: string | undefined;
  readonly device: Device;
  readonly #datapath: Datapath;
  readonly #publicKey: string;
  readonly #netlink = Netlink.open();
  readonly #prober = new Prober('');
  readonly #probes: Probes;
  /** The paths by "CLUSTER/HOST". */
  #paths = new Map<string, Path>();
  /** The device and the paths that were last written to the maps, so that an identical write is skipped. */
  #written: unknown;
  /**
   * The index of the device for which the paths were last written to the maps. `#arePeersCurrent` is whether the device
   * has the current peers. A change resets both.
   */
  #writtenFor: number | undefined;
  #arePeersCurrent = false;
  /** The probe results that were last applied for each host. */
  readonly #seen = new WeakMap<ProbedHost, { isStopped: boolean; mtu: number | undefined }>();
  /** Whether the next round probes all hosts, because the paths have changed. */
  #shouldProbeAll = false;
  /** The last check of the device. */
  #checked = { at: -Infinity, hostChanges: 0 };
  /**
   * Caches the MTUs by interface index until the host's links change, because the kernel's list has a link for each
   * container.
   */
  #links: { hostChanges: number; mtus: Map<number, number> } | undefined;
  #routes: Path[] = [];
  readonly #routeTurns = new Rotation();

  constructor(datapath: Datapath, key: { file: string; publicKey: string }) {
    const { object } = datapath;
    [this.#datapath, this.#publicKey] = [datapath, key.publicKey];
    this.device = new Device(this.#netlink, object, key);
    this.#probes = new Probes({ ...object.maps, probes: object.maps.meshProbes });
    this.#prober.onChange.add((hosts) => {
      for (const { name, state } of hosts) this.onReachability.emit(name, state === 'reachable');
      this.#arePeersCurrent = false;
      this.onHealth.emit();
    });
  }

  /** Returns the probe results for a host, or undefined if it has no key. */
  probed(cluster: string, node: string): ProbedHost | undefined {
    return this.#prober.hosts.get(`${cluster}/${node}`);
  }

  /** Whether a remote host is unknown, is unreachable, or has rebooted since it had the boot number `boot`. */
  isLost(cluster: string, node: string, boot: number | undefined): boolean {
    const { state, reply } = this.probed(cluster, node) ?? { state: 'unreachable' };
    return state === 'unreachable' || (boot !== undefined && reply !== undefined && boot !== reply.boot);
  }

  /** Whether a remote host answers probes, but its agent has sent none for more than 30 seconds. */
  isStopped(cluster: string, node: string): boolean {
    return isStopped(this.probed(cluster, node));
  }

  /** Whether a host does not answer, or has no agent. */
  isSilent(cluster: string, node: string): boolean {
    const host = this.probed(cluster, node);
    return host?.state === 'unreachable' || (host?.reply?.idleSeconds ?? 0) >= IDLE_SECONDS;
  }

  /**
   * Reads the kernel's routes to the next few hosts, in rotation. Returns whether the MTU of a route has changed, so
   * that `set` must be called again.
   */
  hasOtherRoutes(): boolean {
    const paths = this.#routeTurns.take(this.#routes, FEW_HOSTS);
    if (paths.length === 0) return false;
    const mtuTo = this.#readMtus();
    return paths.some(({ address, mtu }) => mtuTo(address) !== mtu);
  }

  /** Replaces the paths to all hosts. It computes them in steps, and they take effect in the last one. */
  *set(clusters: readonly Cluster[]): Steps<void> {
    const mtuTo = this.#readMtus();
    const paths = new Map<string, Path>();
    for (const { peer, hosts, dialer } of clusters) {
      const ownNumber = keyNumber(peer, this.#publicKey);
      for (const [name, host] of hosts) {
        if (host.publicKey === undefined) continue;
        const number = keyNumber(peer, host.publicKey);
        paths.set(`${peer.name}/${name}`, {
          ...host,
          number,
          allowedIps: innerAddresses(number),
          ownNumber,
          mtu: mtuTo(host.address),
          dialer,
        });
        yield;
      }
    }
    this.#paths = paths;
    this.#routes = [...this.#paths.values()];
    [this.#writtenFor, this.#arePeersCurrent, this.#shouldProbeAll] = [undefined, false, true];
    this.#prober.set(
      new Map(
        [...this.#paths].map(([name, { number, mtu }]) => [
          name,
          // A probe has an IPv4 header, so it needs `IPV6_EXTRA` more bytes to be as large as a container's IPv6 packet.
          { address: meshHostKey(number), mtu: mtu + IPV6_EXTRA },
        ]),
      ),
    );
  }

  /** Whether `apply` has work, or has to check the device. */
  get isDue(): boolean {
    const [now, { at, hostChanges }] = [monotonicClock.now(), this.#checked];
    const isCurrent = this.#arePeersCurrent && this.#writtenFor !== undefined && now < this.device.dueAt;
    return !isCurrent || hostChanges !== this.#datapath.uplinks.onRefresh.count || now >= at + CHECK_MS;
  }

  /** Brings the device and the maps up to date. Sets `problem` if that fails. */
  async apply(hasClusters: boolean): Promise<void> {
    this.#checked = { at: monotonicClock.now(), hostChanges: this.#datapath.uplinks.onRefresh.count };
    try {
      await (hasClusters ? this.device.open() : this.device.remove()).finally(() => this.#writePaths());
      if (hasClusters && (!this.#arePeersCurrent || monotonicClock.now() >= this.device.dueAt)) {
        this.#arePeersCurrent = true;
        await this.device.setPeers(this.#peers());
      }
      this.problem = undefined;
    } catch (error) {
      this.#arePeersCurrent = false;
      this.problem = describeError(error);
    }
  }

  /** Sends a round of probes. Returns the time until the next one, in ms. */
  probe(): number {
    const transport: ProbeTransport = {
      send: (request) => this.#probes.send({ ...request, isAlert: false }),
      receive: (onReply) => this.#probes.receive(onReply),
    };
    const { probed, hosts } = this.#prober;
    try {
      return this.#prober.round(transport, this.#shouldProbeAll || hosts.size <= FEW_HOSTS);
    } finally {
      this.#shouldProbeAll = false;
      this.#follow(probed);
    }
  }

  close(): void {
    this.#probes[Symbol.dispose]();
    this.#netlink.close();
  }

  /**
   * Reacts to the results of a round: a new path MTU makes `apply` due, and a stopped or restarted agent emits
   * `onHealth`.
   */
  #follow(probed: Iterable<ProbedHost>): void {
    let hasHealthChanged = false;
    for (const host of probed) {
      const [before, now] = [this.#seen.get(host), { isStopped: isStopped(host), mtu: host.mtu.size }];
      if (now.mtu !== before?.mtu) this.#writtenFor = undefined;
      hasHealthChanged ||= now.isStopped !== (before?.isStopped ?? false);
      this.#seen.set(host, now);
    }
    if (hasHealthChanged) this.onHealth.emit();
  }

  /** Returns a function for the MTU of the path to an address. */
  #readMtus(): (address: string) => number {
    const hostChanges = this.#datapath.uplinks.onRefresh.count;
    if (this.#links?.hostChanges !== hostChanges)
      this.#links = {
        hostChanges,
        mtus: new Map(this.#netlink.links().map(({ index, mtu }) => [index, mtu])),
      };
    const { mtus } = this.#links;
    const own = this.#datapath.hosts.tunnelMtu(true);
    return (address) => {
      const route = this.#netlink.routeTo(address);
      const link = route?.mtu ?? mtus.get(route?.ifindex ?? 0);
      // The route to a host behind NAT does not show the MTU of the whole path, so the cluster's own tunnel MTU is an upper
      // limit.
      return Math.min(own, link === undefined ? own : encryptedMtu(link, address));
    };
  }

  /**
   * Writes the paths to the maps. Their MTU is limited to what the probes have found, because networks between
   * locations often drop large packets silently.
   */
  #writePaths(): void {
    const { maps } = this.#datapath.object;
    // The datapath's configuration has the interface index of the mesh's WireGuard device, or 0 without one.
    const device = maps.config.get(0)?.mesh ?? 0;
    if (device === this.#writtenFor) return;
    const meshPaths = Array.from(this.#paths, ([name, { number, ownNumber, mtu }]) => {
      const found = (this.#prober.hosts.get(name)?.mtu.size ?? Infinity) - IPV6_EXTRA;
      return { number, ownNumber, mtu: Math.min(mtu, Math.max(found, MIN_MTU)) };
    });
    const state = [device, meshPaths];
    if (!isDeepStrictEqual(state, this.#written)) writeMeshPaths(maps, meshPaths);
    [this.#written, this.#writtenFor] = [state, device];
  }

  /**
   * Returns the WireGuard peers by public key. A cluster can announce the key of another cluster's host, so paths with
   * the same key are merged, and that host keeps its addresses.
   */
  #peers(): Map<string, DevicePeer> {
    const peers = new Map<string, DevicePeer>();
    for (const [name, { publicKey, address, session, allowedIps, dialer }] of this.#paths) {
      if (publicKey === this.#publicKey) continue;
      const first = peers.get(publicKey) ?? {
        endpoint: wireguardEndpoint(address, MESH_PORTS.udp),
        session,
        allowedIps: [],
        isAnswering: false,
        canDial: dialer.hasSucceeded,
      };
      const probed = this.#prober.hosts.get(name);
      peers.set(publicKey, {
        ...first,
        allowedIps: [...new Set([...first.allowedIps, ...allowedIps])],
        isAnswering: first.isAnswering || probed?.state === 'reachable',
      });
    }
    return peers;
  }
}

function isStopped(host: ProbedHost | undefined): boolean {
  return host?.state === 'reachable' && (host.reply?.idleSeconds ?? 0) > STOPPED_SECONDS;
}
