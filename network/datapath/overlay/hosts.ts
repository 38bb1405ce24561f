/** Keeps the datapath's data about the other hosts of the cluster up to date. */
import { isDeepStrictEqual } from 'node:util';
import { Listeners, type Log, monotonicClock } from '../../../base/core/index.ts';
import type { Netlink } from '../../../base/kernel/index.ts';
import { ConfigFlag, type Maps, NodeFlag } from '../../../bpf/index.ts';
import type { Ipcache } from '../policy/ipcache.ts';
import type { Uplinks } from '../uplink/uplinks.ts';
import {
  type EncryptedWay,
  encryptedWays,
  type EncryptionState,
  listPeerKeys,
  type PeerKey,
  publicKeyNumber,
  wireguardDevice,
} from './encrypted-ways.ts';
import { isMeshHost } from './mesh-ways.ts';
import { type TunnelMode, TunnelUse } from './tunnel-use.ts';
import {
  DEFAULT_MTU,
  encryptedMtu,
  encryptedWayTo,
  type HostEncryption,
  type HostFacts,
  type HostLink,
  NO_ADDRESS,
  NO_MAC,
  type Routing,
  tunnelBytes,
  type View,
  type Way,
  wayTo,
} from './way.ts';

/** Time after which the same ways are written again. That reads the maps, which also have the hosts of other clusters. */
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
  /** Undefined until the hosts are restored: the maps are those of an earlier process. */
  #facts: ReadonlyMap<string, HostFacts> | undefined;
  #ways: ReadonlyMap<string, Way> = new Map();
  #keys: readonly PeerKey[] = [];
  #encryption: EncryptionState = { mode: 'off', devices: [] };
  #written: { ways: Ways; at: number } | undefined;

  constructor(options: HostsOptions) {
    this.#options = options;
    const { tunnel: mode, netlink, log } = options;
    this.#tunnel = new TunnelUse({ mode, netlink, onChange: () => this.update(), log });
  }

  /** Replaces the other hosts, by name. In force when this returns. */
  set(hosts: ReadonlyMap<string, HostFacts>): void {
    this.#facts = hosts;
    this.#keys = listPeerKeys(hosts);
    this.update();
    const nodes = [...hosts.values()].flatMap(({ address: host, addresses = [] }) =>
      [...new Set([host, ...addresses])].map((address) => ({ address, host })),
    );
    this.#options.ipcache.update({ nodes });
    this.onChange.emit();
  }

  /** Chooses the ways again. Call it when links, addresses, routes or neighbours of this host have changed. */
  update(): void {
    const { maps } = this.#options;
    const hosts = this.#facts;
    if (hosts === undefined) return;
    if (hosts.size > 0) this.#tunnel.check();
    const view = hosts.size === 0 ? undefined : this.#view();
    const encrypted = encryptedWays(this.#keys, this.#encryption);
    this.#ways = new Map(
      view && [...hosts].map(([name, facts]) => [name, this.#wayTo(facts, view, encrypted.get(name))]),
    );
    const macs = [...hosts.values()].flatMap(({ address, links }) =>
      links.map(({ mac }) => [{ mac }, address] as const),
    );
    maps.nodeMac.replace(macs);
    const ways = { ways: this.#ways, encrypted, keys: this.#keys, mode: this.#encryption.mode };
    const [before, at] = [this.#written, monotonicClock.now()];
    if (before !== undefined && at < before.at + REWRITE_MS && isDeepStrictEqual(ways, before.ways)) return;
    this.#written = undefined; // the write may fail halfway
    writeWays(maps, ways);
    this.#written = { ways, at };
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
      this.update();
    } catch (error) {
      this.#encryption = before; // so that the next call tries again
      throw error;
    }
  }

  /** Returns how packets of containers get to the other hosts, by name. */
  list(): ReadonlyMap<string, Way> {
    return this.#ways;
  }

  /** Returns the default MTU of containers on a network of this host alone, or on one that spans several hosts. */
  mtu(isSpanned: boolean): number {
    const { routing, uplinks } = this.#options;
    const isNative =
      routing === 'native' &&
      !this.isEncrypting &&
      [...this.#ways.values()].every((way) => way.routing === 'native');
    if (!isSpanned) return uplinks.current[0]?.mtu ?? DEFAULT_MTU;
    return isNative ? this.cardOf(this.#options.hostAddress?.()).mtu : this.tunnelMtu();
  }

  /** Returns the MTU for the containers of a network. Packets to other clusters are always encrypted. */
  mtuOf({ isSpanned, isMesh }: { isSpanned?: true; isMesh?: true }): number {
    return isMesh === true ? this.tunnelMtu(true) : this.mtu(isSpanned === true);
  }

  /** Returns the MTU of the tunnel on the uplink that has the address of this host. */
  tunnelMtu(isEncrypted = this.isEncrypting): number {
    const address = this.#options.hostAddress?.();
    const { mtu, ipv4, ipv6 } = this.cardOf(address);
    const own = address ?? ipv4 ?? ipv6;
    return isEncrypted ? encryptedMtu(mtu, own) : mtu - tunnelBytes(own);
  }

  /** Returns the uplink that has an address, or else the default one. */
  cardOf(address: string | undefined): { name?: string; mtu: number; ipv4?: string; ipv6?: string } {
    const { netlink, uplinks } = this.#options;
    const { current } = uplinks;
    if (address === undefined || current.length < 2) return current[0] ?? { mtu: DEFAULT_MTU };
    const card = current.find(({ ipv4, ipv6 }) => address === ipv4 || address === ipv6);
    if (card !== undefined) return card;
    const index = netlink.addresses().find((other) => other.address === address)?.ifindex;
    return current.find(({ ifindex }) => ifindex === index) ?? current[0]!;
  }

  /** Returns the network cards through which other hosts reach this one. */
  links(): HostLink[] {
    const { netlink, ipcache } = this.#options;
    const addresses = netlink
      .addresses()
      .filter(({ address }) => !ipcache.sources.floating.includes(address));
    const own = ({ index }: { index: number }): string[] =>
      addresses
        .filter(({ ifindex, scope, usable }) => ifindex === index && scope === 'global' && usable)
        .map(({ address }) => address);
    const cards = this.#uplinks().filter(({ framed }) => framed);
    return cards.map((link) => ({ mac: link.mac, addresses: own(link) }));
  }

  close(): void {
    this.#tunnel.close();
  }

  #wayTo(host: HostFacts, view: View, encrypted: EncryptedWay | undefined): Way {
    const isRequired = this.#encryption.mode === 'required';
    return {
      ...(isRequired || encrypted ? encryptedWayTo(host, view) : wayTo(host, view)),
      ...(isRequired && { isEncrypted: true }),
      ...(encrypted && { wireguardPort: wireguardDevice(encrypted.device.generation).port }),
    };
  }

  #uplinks(): View['uplinks'] {
    const { netlink, uplinks } = this.#options;
    // a list of all links would have one for each container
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
      routeTo: (address) => netlink.routeTo(address),
    };
  }
}

interface Ways {
  /** By the name of the host, as `encrypted`. */
  ways: ReadonlyMap<string, Way>;
  encrypted: ReadonlyMap<string, EncryptedWay>;
  keys: readonly PeerKey[];
  mode: EncryptionState['mode'];
}

/**
 * Writes the ways to other hosts to the maps. Writes in such an order that no packet is lost, and that NODE_ENCRYPTED
 * is never set while the clear is accepted.
 */
export function writeWays(
  maps: Pick<Maps, 'config' | 'node' | 'nodeKey' | 'wireguard'>,
  { ways, encrypted, keys, mode }: Ways,
): void {
  maps.nodeKey.replace(keys.map(({ publicKey, address }) => [publicKeyNumber(publicKey), address]));
  const wireguard = [...ways].flatMap(([name, { address }]) => {
    const way = encrypted.get(name);
    return way === undefined ? [] : [[address, wireguardEntry(way)] as const];
  });
  for (const [address, entry] of wireguard) maps.wireguard.set(address, entry);
  if (mode === 'required') requireEncryption(maps.config, true);
  maps.node.replace(
    [...ways.values()].map((way) => [way.address, nodeEntry(way)]),
    isOwn,
  );
  if (mode !== 'required') requireEncryption(maps.config, false);
  maps.wireguard.replace(wireguard, isOwn);
}

function isOwn(host: Buffer): boolean {
  return !isMeshHost(host);
}

function wireguardEntry({ device, publicKey }: EncryptedWay): Parameters<Maps['wireguard']['set']>[1] {
  return {
    ifindex: device.ifindex,
    number: publicKeyNumber(publicKey),
    ownNumber: publicKeyNumber(device.publicKey),
  };
}

function nodeEntry(way: Way): Parameters<Maps['node']['set']>[1] {
  const { address, ownAddress = NO_ADDRESS, routing, segment, isEncrypted, wireguardPort } = way;
  const { ifindex = 0, mac = NO_MAC, ownMac = NO_MAC } = segment ?? {};
  const flags =
    (routing === 'native' ? NodeFlag.NODE_NATIVE : 0) |
    (isEncrypted ? NodeFlag.NODE_ENCRYPTED : 0) |
    (wireguardPort === undefined ? 0 : NodeFlag.NODE_WIREGUARD);
  // without a key, no packet fits the fast path; the slow path reports the drop
  const mtu = isEncrypted && wireguardPort === undefined ? 0 : way.mtu;
  return { address, ownAddress, flags, ifindex, mtu, mac, ownMac };
}

function requireEncryption(config: Maps['config'], isRequired: boolean): void {
  const current = config.get(0);
  if (current === undefined) return;
  const others = current.flags & ~ConfigFlag.CONFIG_ENCRYPTED;
  const flags = isRequired ? others | ConfigFlag.CONFIG_ENCRYPTED : others;
  if (flags !== current.flags) config.set(0, { ...current, flags });
}
