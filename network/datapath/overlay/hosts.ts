/**
 * To send a packet to a container on another host of the cluster, the BPF programs must know how to reach that host.
 * This file gets what the other hosts have published about themselves (`HostFacts`), and chooses a path to each
 * (host-path.ts): a VXLAN tunnel, native routing without a tunnel, or WireGuard. It writes the paths to the BPF maps,
 * and chooses again when hosts, keys or this host's routes change. It also computes the MTU that containers get.
 *
 * The ipcache is the map that says whom an address belongs to, and gets the hosts' addresses. A network is "spanned" if
 * it exists on all hosts of the cluster, and "mesh" if other clusters share it too.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  inTurns,
  KeyedLock,
  Listeners,
  type Log,
  monotonicClock,
  type Steps,
} from '../../../base/core/index.ts';
import type { Netlink, Route } from '../../../base/kernel/index.ts';
import { ConfigFlag, type Maps, NodeFlag } from '../../../bpf/index.ts';
import type { Ipcache } from '../policy/ipcache.ts';
import type { Uplinks } from '../uplink/uplinks.ts';
import {
  type EncryptedPath,
  encryptedPaths,
  type EncryptionState,
  listPeerKeys,
  type PeerKey,
  publicKeyNumber,
  wireguardDevice,
} from './encrypted-paths.ts';
import { isMeshHost } from './mesh-paths.ts';
import { type TunnelMode, TunnelUse } from './tunnel-use.ts';
import {
  DEFAULT_MTU,
  encryptedMtu,
  encryptedPathTo,
  type HostEncryption,
  type HostFacts,
  type HostLink,
  NO_ADDRESS,
  NO_MAC,
  type Routing,
  tunnelBytes,
  type View,
  type HostPath,
  pathTo,
} from './host-path.ts';

/**
 * The time after which unchanged paths are written again. Writing is not free: it reads the maps, which also contain
 * the hosts of other clusters.
 */
const REWRITE_MS = 60_000;

export interface HostsOptions {
  netlink: Pick<Netlink, 'link' | 'addresses' | 'routeTo' | 'neighbours' | 'resolveNeighbour'>;
  maps: Pick<Maps, 'config' | 'node' | 'nodeMac' | 'nodeKey' | 'wireguard'>;
  ipcache: Pick<Ipcache, 'update' | 'sources'>;
  uplinks: Pick<Uplinks, 'current'>;
  /** How other hosts send packets of containers to this one. */
  routing: Routing;
  tunnel: TunnelMode | undefined;
  /** Returns the address at which other hosts reach this one. */
  hostAddress?: () => string | undefined;
  log: Log;
}

export class Hosts {
  /** Called after the other hosts were replaced. */
  readonly onChange = new Listeners();
  /** What this host publishes about its encryption. */
  ownEncryption: HostEncryption | undefined;
  readonly #options: HostsOptions;
  readonly #tunnel: TunnelUse;
  /** The other hosts. Undefined until they are restored; until then, the maps keep the previous agent's entries. */
  #facts: ReadonlyMap<string, HostFacts> | undefined;
  #paths: ReadonlyMap<string, HostPath> = new Map();
  /** The route to each host's address. Only `update` reads a route again, so a change of one host does not read all. */
  #routes = new Map<string, Route | undefined>();
  readonly #updates = new KeyedLock();
  #keys: readonly PeerKey[] = [];
  #encryption: EncryptionState = { mode: 'off', devices: [] };
  #written: { paths: Paths; at: number } | undefined;

  constructor(options: HostsOptions) {
    this.#options = options;
    const { tunnel: mode, netlink, log } = options;
    this.#tunnel = new TunnelUse({ mode, netlink, onChange: () => this.#choosePaths(), log });
  }

  /** Replaces the other hosts, by name. In force when this returns. */
  set(hosts: ReadonlyMap<string, HostFacts>): void {
    this.#facts = hosts;
    this.#keys = listPeerKeys(hosts);
    this.#choosePaths();
    const nodes = [...hosts.values()].flatMap(({ address: host, addresses = [] }) =>
      [...new Set([host, ...addresses])].map((address) => ({ address, host })),
    );
    this.#options.ipcache.update({ nodes });
    this.onChange.emit();
  }

  /**
   * Chooses the path to each host again. Call it when links, addresses, routes or neighbours of this host have changed.
   * It reads the routes to many hosts in several turns of the event loop.
   */
  update(): Promise<void> {
    return this.#updates.run('', async () => {
      this.#routes = await inTurns(this.#readRoutes());
      this.#choosePaths();
    });
  }

  /** The other hosts by name; undefined until they are restored. */
  get facts(): ReadonlyMap<string, HostFacts> | undefined {
    return this.#facts;
  }

  /** The valid WireGuard keys of the other hosts. */
  get keys(): readonly PeerKey[] {
    return this.#keys;
  }

  /** Whether packets to some hosts may be encrypted. */
  get isEncrypting(): boolean {
    return this.#encryption.mode !== 'off';
  }

  /** Sets how packets are encrypted. In force when this returns. Call it before the hosts are restored. */
  encrypt(state: EncryptionState): void {
    if (isDeepStrictEqual(state, this.#encryption)) return;
    const before = this.#encryption;
    this.#encryption = state;
    try {
      this.#choosePaths();
    } catch (error) {
      this.#encryption = before; // The next call with the same state must try again.
      throw error;
    }
  }

  /** Returns how packets of containers get to the other hosts, by name. */
  list(): ReadonlyMap<string, HostPath> {
    return this.#paths;
  }

  /** Returns the default MTU of containers on a network of this host alone, or on one that spans several hosts. */
  mtu(isSpanned: boolean): number {
    const { routing, uplinks } = this.#options;
    const isNative =
      routing === 'native' &&
      !this.isEncrypting &&
      [...this.#paths.values()].every((path) => path.routing === 'native');
    if (!isSpanned) return uplinks.current[0]?.mtu ?? DEFAULT_MTU;
    return isNative ? this.interfaceOf(this.#options.hostAddress?.()).mtu : this.tunnelMtu();
  }

  /** Returns the MTU for the containers of a network. Packets to other clusters are always encrypted. */
  mtuOf({ isSpanned, isMesh }: { isSpanned?: true; isMesh?: true }): number {
    return isMesh === true ? this.tunnelMtu(true) : this.mtu(isSpanned === true);
  }

  /** Returns the MTU of the tunnel on the uplink that has the address of this host. */
  tunnelMtu(isEncrypted = this.isEncrypting): number {
    const address = this.#options.hostAddress?.();
    const { mtu, ipv4, ipv6 } = this.interfaceOf(address);
    const tunnelSource = address ?? ipv4 ?? ipv6;
    return isEncrypted ? encryptedMtu(mtu, tunnelSource) : mtu - tunnelBytes(tunnelSource);
  }

  /** Returns the uplink that has an address, or else the default one. */
  interfaceOf(address: string | undefined): { name?: string; mtu: number; ipv4?: string; ipv6?: string } {
    const { netlink, uplinks } = this.#options;
    const { current } = uplinks;
    if (address === undefined || current.length < 2) return current[0] ?? { mtu: DEFAULT_MTU };
    const uplink = current.find(({ ipv4, ipv6 }) => address === ipv4 || address === ipv6);
    if (uplink !== undefined) return uplink;
    const index = netlink.addresses().find((other) => other.address === address)?.ifindex;
    return current.find(({ ifindex }) => ifindex === index) ?? current[0]!;
  }

  /** Returns the network interfaces through which other hosts reach this one. */
  links(): HostLink[] {
    const { netlink, ipcache } = this.#options;
    const addresses = netlink
      .addresses()
      .filter(({ address }) => !ipcache.sources.floating.includes(address));
    const addressesOfLink = ({ index }: { index: number }): string[] =>
      addresses
        .filter(({ ifindex, scope, usable }) => ifindex === index && scope === 'global' && usable)
        .map(({ address }) => address);
    const ethernetUplinks = this.#uplinks().filter(({ framed }) => framed);
    return ethernetUplinks.map((link) => ({ mac: link.mac, addresses: addressesOfLink(link) }));
  }

  close(): void {
    this.#tunnel.close();
  }

  *#readRoutes(): Steps<Map<string, Route | undefined>> {
    const routes = new Map<string, Route | undefined>();
    for (const { address } of this.#facts?.values() ?? []) {
      routes.set(address, this.#options.netlink.routeTo(address));
      yield;
    }
    return routes;
  }

  #routeTo(address: string): Route | undefined {
    if (!this.#routes.has(address)) this.#routes.set(address, this.#options.netlink.routeTo(address));
    return this.#routes.get(address);
  }

  /** Chooses the path to each host, and writes the paths unless the same ones were written within `REWRITE_MS`. */
  #choosePaths(): void {
    const { maps } = this.#options;
    const hosts = this.#facts;
    if (hosts === undefined) return;
    if (hosts.size > 0) this.#tunnel.check();
    const view = hosts.size === 0 ? undefined : this.#view();
    const encrypted = encryptedPaths(this.#keys, this.#encryption);
    this.#paths = new Map(
      view && [...hosts].map(([name, facts]) => [name, this.#pathTo(facts, view, encrypted.get(name))]),
    );
    const macs = [...hosts.values()].flatMap(({ address, links }) =>
      links.map(({ mac }) => [{ mac }, address] as const),
    );
    maps.nodeMac.replace(macs);
    const paths = { paths: this.#paths, encrypted, keys: this.#keys, mode: this.#encryption.mode };
    const [before, at] = [this.#written, monotonicClock.now()];
    if (before !== undefined && at < before.at + REWRITE_MS && isDeepStrictEqual(paths, before.paths)) return;
    this.#written = undefined; // The write may fail halfway, and must then be repeated.
    writePaths(maps, paths);
    this.#written = { paths, at };
  }

  #pathTo(host: HostFacts, view: View, encrypted: EncryptedPath | undefined): HostPath {
    const isRequired = this.#encryption.mode === 'required';
    return {
      ...(isRequired || encrypted ? encryptedPathTo(host, view) : pathTo(host, view)),
      ...(isRequired && { isEncrypted: true }),
      ...(encrypted && { wireguardPort: wireguardDevice(encrypted.device.generation).port }),
    };
  }

  #uplinks(): View['uplinks'] {
    const { netlink, uplinks } = this.#options;
    // Only the uplinks are looked up, because a list of all links has one for each container.
    const indexes = uplinks.current.map(({ ifindex }) => ifindex).toSorted((a, b) => a - b);
    return indexes.flatMap((index) => netlink.link(index) ?? []);
  }

  #view(): View {
    const { netlink, routing } = this.#options;
    const neighbours = netlink.neighbours();
    this.#tunnel.note(neighbours);
    return {
      routing,
      neighbours,
      skipsDevice: (address, segment) => this.#tunnel.skipsDevice(address, segment),
      uplinks: this.#uplinks(),
      routeTo: (address) => this.#routeTo(address),
    };
  }
}

interface Paths {
  /** The path to each host, by the host's name. `encrypted` has the same keys. */
  paths: ReadonlyMap<string, HostPath>;
  encrypted: ReadonlyMap<string, EncryptedPath>;
  keys: readonly PeerKey[];
  mode: EncryptionState['mode'];
}

/**
 * Writes the paths to other hosts to the maps. The order of the writes ensures that no packet is lost, and that
 * NODE_ENCRYPTED is never set while unencrypted packets are accepted.
 */
export function writePaths(
  maps: Pick<Maps, 'config' | 'node' | 'nodeKey' | 'wireguard'>,
  { paths, encrypted, keys, mode }: Paths,
): void {
  maps.nodeKey.replace(keys.map(({ publicKey, address }) => [publicKeyNumber(publicKey), address]));
  const wireguard = [...paths].flatMap(([name, { address }]) => {
    const path = encrypted.get(name);
    return path === undefined ? [] : [[address, wireguardEntry(path)] as const];
  });
  for (const [address, entry] of wireguard) maps.wireguard.set(address, entry);
  if (mode === 'required') requireEncryption(maps.config, true);
  maps.node.replace(
    [...paths.values()].map((path) => [path.address, nodeEntry(path)]),
    isOfThisCluster,
  );
  if (mode !== 'required') requireEncryption(maps.config, false);
  maps.wireguard.replace(wireguard, isOfThisCluster);
}

/** Whether a key of the maps is a host of this cluster. mesh-paths.ts writes the entries for other clusters. */
function isOfThisCluster(host: Buffer): boolean {
  return !isMeshHost(host);
}

function wireguardEntry({ device, publicKey }: EncryptedPath): Parameters<Maps['wireguard']['set']>[1] {
  return {
    ifindex: device.ifindex,
    number: publicKeyNumber(publicKey),
    ownNumber: publicKeyNumber(device.publicKey),
  };
}

function nodeEntry(path: HostPath): Parameters<Maps['node']['set']>[1] {
  const { address, ownAddress = NO_ADDRESS, routing, segment, isEncrypted, wireguardPort } = path;
  const { ifindex = 0, mac = NO_MAC, ownMac = NO_MAC } = segment ?? {};
  const flags =
    (routing === 'native' ? NodeFlag.NODE_NATIVE : 0) |
    (isEncrypted ? NodeFlag.NODE_ENCRYPTED : 0) |
    (wireguardPort === undefined ? 0 : NodeFlag.NODE_WIREGUARD);
  // Encryption is required, but there is no key for this host, so its packets must be dropped. With an MTU of 0, none
  // of them fits the fast path, and the slow path reports the drop.
  const mtu = isEncrypted && wireguardPort === undefined ? 0 : path.mtu;
  return { address, ownAddress, flags, ifindex, mtu, mac, ownMac };
}

function requireEncryption(config: Maps['config'], isRequired: boolean): void {
  const current = config.get(0);
  if (current === undefined) return;
  const others = current.flags & ~ConfigFlag.CONFIG_ENCRYPTED;
  const flags = isRequired ? others | ConfigFlag.CONFIG_ENCRYPTED : others;
  if (flags !== current.flags) config.set(0, { ...current, flags });
}
