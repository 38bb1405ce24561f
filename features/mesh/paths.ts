/** The encrypted paths from this host to the hosts of all other clusters, and what probes show about them. */
import { createHmac } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { describeError, Listeners } from '../../base/core/index.ts';
import {
  MESH_PORTS,
  type MeshPeer,
  type ProbedHost,
  Prober,
  type ProbeTransport,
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

/** Between two rounds of probes, and the same while a host is in doubt. */
const [ROUND_MS, FAST_ROUND_MS] = [400, 200];
/** IPv4 needs this much. */
const MIN_MTU = 576;
/** Time without an agent after which the states of a host's backends are too old. */
const STOPPED_SECONDS = 30;

interface Path extends MeshWay {
  address: string;
  publicKey: string;
  session: string;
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
  #stopped = '';

  constructor(datapath: Datapath, key: { file: string; publicKey: string }) {
    const { object } = datapath;
    [this.#datapath, this.#publicKey] = [datapath, key.publicKey];
    this.device = new Device(this.#netlink, object, key);
    this.#probes = new Probes({ ...object.maps, probes: object.maps.meshProbes });
    this.#prober.onChange.add((hosts) => {
      for (const { name, state } of hosts) this.onReachability.emit(name, state === 'reachable');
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

  /** Replaces the hosts. Also call it from time to time: routes may have changed. */
  set(clusters: readonly Cluster[]): void {
    const mtus = new Map(this.#netlink.links().map(({ index, mtu }) => [index, mtu]));
    const own = this.#datapath.hosts.tunnelMtu(true);
    this.#paths = new Map();
    for (const { peer, hosts, dialer } of clusters) {
      const ownNumber = keyNumber(peer, this.#publicKey);
      for (const [name, host] of hosts) {
        if (host.publicKey === undefined) continue;
        const route = this.#netlink.routeTo(host.address);
        const link = route?.mtu ?? mtus.get(route?.ifindex ?? 0);
        // the route to a host behind NAT says nothing
        const mtu = Math.min(own, link === undefined ? own : encryptedMtu(link, host.address));
        this.#paths.set(`${peer.name}/${name}`, {
          ...host,
          number: keyNumber(peer, host.publicKey),
          ownNumber,
          mtu,
          dialer,
        });
      }
    }
    this.#prober.set(
      new Map(
        [...this.#paths].map(([name, { number, mtu }]) => [
          name,
          { address: meshHostKey(number), mtu: mtu + IPV6_EXTRA },
        ]),
      ),
    );
  }

  /** Brings the device and the maps up to date. Sets `problem` if that fails. */
  async apply(hasClusters: boolean): Promise<void> {
    try {
      await (hasClusters ? this.device.open() : this.device.remove()).finally(() => this.#writeWays());
      if (hasClusters) await this.device.setPeers(this.#peers());
      this.problem = undefined;
    } catch (error) {
      this.problem = describeError(error);
    }
  }

  /** Sends a round of probes. Returns the time until the next one, in ms. */
  probe(): number {
    // no other host would alert this one, so each round has all hosts
    const transport: ProbeTransport = {
      send: (request) => this.#probes.send({ ...request, isAlert: false }),
      receive: (onReply) => this.#probes.receive(onReply) || true,
    };
    this.#prober.round(transport);
    const hosts = [...this.#prober.hosts.values()];
    const stopped = hosts.flatMap((host) => (isStopped(host) ? host.name : [])).join();
    if (stopped !== this.#stopped) {
      this.#stopped = stopped;
      this.onHealth.emit();
    }
    return hosts.some(({ isInDoubt, mtu }) => isInDoubt || mtu.isSearching) ? FAST_ROUND_MS : ROUND_MS;
  }

  close(): void {
    this.#probes[Symbol.dispose]();
    this.#netlink.close();
  }

  /** Networks between sites often drop large packets silently, so the MTU is what the probes have found. */
  #writeWays(): void {
    const { maps } = this.#datapath.object;
    const ways = Array.from(this.#paths, ([name, { number, ownNumber, mtu }]) => {
      const found = (this.#prober.hosts.get(name)?.mtu.size ?? Infinity) - IPV6_EXTRA;
      return { number, ownNumber, mtu: Math.min(mtu, Math.max(found, MIN_MTU)) };
    });
    const state = [maps.config.get(0)?.mesh, ways];
    if (isDeepStrictEqual(state, this.#written)) return;
    writeMeshWays(maps, ways);
    this.#written = state;
  }

  /** A cluster can name the key of a host of another one. That must not take the addresses of this host away. */
  #peers(): Map<string, DevicePeer> {
    const peers = new Map<string, DevicePeer>();
    for (const [name, { publicKey, address, session, number, dialer }] of this.#paths) {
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
        allowedIps: [...new Set([...first.allowedIps, ...innerAddresses(number)])],
        isAnswering: first.isAnswering || probed?.state === 'reachable',
      });
    }
    return peers;
  }
}

function isStopped(host: ProbedHost | undefined): boolean {
  return host?.state === 'reachable' && (host.reply?.idleSeconds ?? 0) > STOPPED_SECONDS;
}
