/** The encrypted paths from this host to the hosts of all other clusters, and what probes show about them. */
import { createHmac } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { describeError, Listeners, monotonicClock } from '../../base/core/index.ts';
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
  writeMeshWays,
} from '../../network/datapath/index.ts';
import type { Datapath, MeshWay } from '../../network/datapath/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { wireguardEndpoint, IPV6_EXTRA } from '../span/index.ts';
import { Device, type DevicePeer } from './device.ts';
import type { Dialer } from './dialer.ts';
import type { HostRecord } from './records.ts';
import { IDLE_SECONDS } from './state.ts';

/**
 * No other host alerts this one, so each round probes all hosts, up to this number. More hosts take turns, and are all
 * probed only after a change. It is also the number of routes that one check reads.
 */
const FEW_HOSTS = 32;
/** Linux reports changes of the device, but not that its program was detached. */
const CHECK_MS = 5_000;
/** IPv4 needs this much. */
const MIN_MTU = 576;
/** Time without an agent after which the states of a host's backends are too old. */
const STOPPED_SECONDS = 30;

interface Path extends MeshWay {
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

/** Depends on the secret, so that no cluster can choose the number that a host of another one has. */
function keyNumber({ secret }: MeshPeer, publicKey: string): number {
  return createHmac('sha256', secret).update(`number ${publicKey}`).digest().readUInt32BE();
}

/** Returns the address that stands for a host in the datapath; undefined if it has no key. */
export function meshHostAddress(peer: MeshPeer, host: HostRecord | undefined): string | undefined {
  return host?.publicKey === undefined ? undefined : meshHostKey(keyNumber(peer, host.publicKey));
}

export class Paths {
  /** Called when `isLost` or `isStopped` may have changed. */
  readonly onHealth = new Listeners();
  /** Called with "CLUSTER/HOST" when it has begun or stopped to answer. */
  readonly onReachability = new Listeners<[host: string, isReachable: boolean]>();
  /** Why this host has no working device. */
  problem: string | undefined;
  readonly device: Device;
  readonly #datapath: Datapath;
  readonly #publicKey: string;
  readonly #netlink = Netlink.open();
  readonly #prober = new Prober('');
  readonly #probes: Probes;
  /** By "CLUSTER/HOST". */
  #paths = new Map<string, Path>();
  #written: unknown;
  /** The device for which the ways were computed, and whether it has the peers. A change resets them. */
  #waysFor: number | undefined;
  #hasPeers = false;
  /** What was last used of each host's probes. */
  readonly #seen = new WeakMap<ProbedHost, { isStopped: boolean; mtu: number | undefined }>();
  #wantsAll = false;
  /** The last check of the device. */
  #checked = { at: -Infinity, hostChanges: 0 };
  /** The MTUs by index, until the host changes: the kernel's answer has a link for each container. */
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
      this.#hasPeers = false;
      this.onHealth.emit();
    });
  }

  /** Returns undefined for a host without a key. */
  probed(cluster: string, node: string): ProbedHost | undefined {
    return this.#prober.hosts.get(`${cluster}/${node}`);
  }

  isLost(cluster: string, node: string, boot: number | undefined): boolean {
    const { state, reply } = this.probed(cluster, node) ?? { state: 'unreachable' };
    return state === 'unreachable' || (boot !== undefined && reply !== undefined && boot !== reply.boot);
  }

  isStopped(cluster: string, node: string): boolean {
    return isStopped(this.probed(cluster, node));
  }

  /** Whether a host does not answer, or has no agent. */
  isSilent(cluster: string, node: string): boolean {
    const host = this.probed(cluster, node);
    return host?.state === 'unreachable' || (host?.reply?.idleSeconds ?? 0) >= IDLE_SECONDS;
  }

  /** Reads the routes to the next hosts. Returns whether one has another MTU now, so that `set` is due. */
  hasOtherRoutes(): boolean {
    const paths = this.#routeTurns.take(this.#routes, FEW_HOSTS);
    if (paths.length === 0) return false;
    const mtuTo = this.#readMtus();
    return paths.some(({ address, mtu }) => mtuTo(address) !== mtu);
  }

  /** Replaces the hosts. */
  set(clusters: readonly Cluster[]): void {
    const mtuTo = this.#readMtus();
    this.#paths = new Map();
    for (const { peer, hosts, dialer } of clusters) {
      const ownNumber = keyNumber(peer, this.#publicKey);
      for (const [name, host] of hosts) {
        if (host.publicKey === undefined) continue;
        const number = keyNumber(peer, host.publicKey);
        this.#paths.set(`${peer.name}/${name}`, {
          ...host,
          number,
          allowedIps: innerAddresses(number),
          ownNumber,
          mtu: mtuTo(host.address),
          dialer,
        });
      }
    }
    this.#routes = [...this.#paths.values()];
    [this.#waysFor, this.#hasPeers, this.#wantsAll] = [undefined, false, true];
    this.#prober.set(
      new Map(
        [...this.#paths].map(([name, { number, mtu }]) => [
          name,
          { address: meshHostKey(number), mtu: mtu + IPV6_EXTRA },
        ]),
      ),
    );
  }

  /** Whether `apply` has work, or has to check the device. */
  get isDue(): boolean {
    const [now, { at, hostChanges }] = [monotonicClock.now(), this.#checked];
    const isCurrent = this.#hasPeers && this.#waysFor !== undefined && now < this.device.dueAt;
    return !isCurrent || hostChanges !== this.#datapath.uplinks.refreshes || now >= at + CHECK_MS;
  }

  /** Brings the device and the maps up to date. Sets `problem` if that fails. */
  async apply(hasClusters: boolean): Promise<void> {
    this.#checked = { at: monotonicClock.now(), hostChanges: this.#datapath.uplinks.refreshes };
    try {
      await (hasClusters ? this.device.open() : this.device.remove()).finally(() => this.#writeWays());
      if (hasClusters && (!this.#hasPeers || monotonicClock.now() >= this.device.dueAt)) {
        this.#hasPeers = true;
        await this.device.setPeers(this.#peers());
      }
      this.problem = undefined;
    } catch (error) {
      this.#hasPeers = false;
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
      return this.#prober.round(transport, this.#wantsAll || hosts.size <= FEW_HOSTS);
    } finally {
      this.#wantsAll = false;
      this.#follow(probed);
    }
  }

  close(): void {
    this.#probes[Symbol.dispose]();
    this.#netlink.close();
  }

  #follow(probed: Iterable<ProbedHost>): void {
    let hasOtherHealth = false;
    for (const host of probed) {
      const [before, now] = [this.#seen.get(host), { isStopped: isStopped(host), mtu: host.mtu.size }];
      if (now.mtu !== before?.mtu) this.#waysFor = undefined;
      hasOtherHealth ||= now.isStopped !== (before?.isStopped ?? false);
      this.#seen.set(host, now);
    }
    if (hasOtherHealth) this.onHealth.emit();
  }

  /** Returns a function for the MTU of the path to an address. */
  #readMtus(): (address: string) => number {
    const hostChanges = this.#datapath.uplinks.refreshes;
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
      // the route to a host behind NAT says nothing
      return Math.min(own, link === undefined ? own : encryptedMtu(link, address));
    };
  }

  /** Networks between sites often drop large packets silently, so the MTU is what the probes have found. */
  #writeWays(): void {
    const { maps } = this.#datapath.object;
    const device = maps.config.get(0)?.mesh ?? 0;
    if (device === this.#waysFor) return;
    const ways = Array.from(this.#paths, ([name, { number, ownNumber, mtu }]) => {
      const found = (this.#prober.hosts.get(name)?.mtu.size ?? Infinity) - IPV6_EXTRA;
      return { number, ownNumber, mtu: Math.min(mtu, Math.max(found, MIN_MTU)) };
    });
    const state = [device, ways];
    if (!isDeepStrictEqual(state, this.#written)) writeMeshWays(maps, ways);
    [this.#written, this.#waysFor] = [state, device];
  }

  /** A cluster can name the key of a host of another one. That must not take the addresses of this host away. */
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
