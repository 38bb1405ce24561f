/**
 * The user can connect this cluster with others (`weir mesh connect`), so that their containers reach each other. The
 * connected clusters are a "mesh", and a "peer" here is another cluster. This file keeps the mesh settings in memory
 * and follows their changes: this cluster's name and address range, and its peers.
 *
 * The settings are in this cluster's etcd (`shared`). The store on this host's disk (`local`) has a copy, so that the
 * agent can start while etcd is not reachable. This file is outside features/mesh, because that code is loaded only
 * after `weir mesh init`.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { Listeners, parseCidr } from '../base/core/index.ts';
import type { Store, Watch, WatchEvent } from '../base/kvstore/index.ts';

export const MESH_KEYS = {
  self: 'mesh/self',
  peers: 'mesh/peers/',
  tokens: 'mesh/tokens/',
  /** The prefix for clusters that were connected before `weir cluster recover`, and must be connected again. */
  lost: 'mesh/lost/',
} as const;
/** The TCP port on which the agents of connected clusters communicate, and the UDP port of WireGuard. */
export const MESH_PORTS = { tcp: 2483, udp: 8475 } as const;
const PREFIX = 'mesh/';
const COPY = 'cluster/mesh/settings';

export interface MeshMember {
  name: string;
  /** The IPv4 range of its mesh networks. */
  cidr: string;
}

export interface MeshPeer extends MeshMember {
  /** This cluster's number for it, from 1 to 126. */
  index: number;
  /** A secret that only the two clusters know. */
  secret: string;
  /** The addresses that its hosts had when the clusters were connected. */
  addresses: string[];
}

/** Returns the ranges of a cluster's mesh networks. That of IPv6 is a unique local /48, derived from the name. */
export function meshRanges({ name, cidr }: MeshMember): [ipv4: string, ipv6: string] {
  const hex = createHash('sha256').update(`weir mesh ${name}`).digest('hex');
  return [cidr, parseCidr(`fd${hex.slice(0, 2)}:${hex.slice(2, 6)}:${hex.slice(6, 10)}::/48`).text];
}

/** Returns the name of this cluster, then those of the connected ones. */
export function clusterNames(settings: Pick<MeshSettings, 'self' | 'peers'> | undefined): string[] {
  return settings?.self === undefined ? [] : [settings.self.name, ...settings.peers.keys()];
}

/**
 * Returns the entries of the local copy with which a recovered cluster begins: its name and range, and its peers under
 * `MESH_KEYS.lost`. The peers do not stay connected, because this host may have missed a disconnect.
 */
export async function meshRemains(local: Store): Promise<{ key: string; value: unknown }[]> {
  const entries = ((await local.get(COPY))?.value ?? []) as [string, unknown][];
  return entries.flatMap(([key, value]) => {
    if (key === MESH_KEYS.self || key.startsWith(MESH_KEYS.lost)) return { key, value };
    if (!key.startsWith(MESH_KEYS.peers) || value === undefined || value === null) return [];
    return { key: key.replace(MESH_KEYS.peers, MESH_KEYS.lost), value: { cidr: (value as MeshPeer).cidr } };
  });
}

/**
 * Deletes the mesh tokens, because an evicted host has them too. Returns the names of the connected clusters, whose
 * secrets can be replaced only by connecting again.
 */
export async function revokeMeshTokens(store: Store): Promise<{ meshPeers?: string[] }> {
  for (const { key } of await store.list(MESH_KEYS.tokens)) await store.delete(key);
  const meshPeers = (await store.list(MESH_KEYS.peers)).map(({ key }) => key.slice(MESH_KEYS.peers.length));
  return meshPeers.length === 0 ? {} : { meshPeers };
}

export class MeshSettings {
  /** Called after `self`, `peers` or a token has changed. A listener must not throw. */
  readonly onChange = new Listeners();
  /** This cluster's name and range. They are undefined until `weir mesh init`. */
  self: MeshMember | undefined;
  /** The connected clusters by name. A peer stays the same object until its record changes. */
  peers: ReadonlyMap<string, MeshPeer> = new Map();
  readonly #shared: Store;
  readonly #local: Store;
  #entries = new Map<string, unknown>();
  #copied: [string, unknown][] = [];
  #watch: Watch | undefined;

  constructor({ shared, local }: { shared: Store; local: Store }) {
    this.#shared = shared;
    this.#local = local;
  }

  /** Reads the local copy. */
  async load(): Promise<void> {
    this.#copied = ((await this.#local.get(COPY))?.value ?? []) as [string, unknown][];
    this.#set(new Map(this.#copied));
  }

  open(): void {
    this.#watch = this.#shared.watch(PREFIX, (event) => this.#follow(event));
  }

  close(): void {
    this.#watch?.close();
  }

  /** The names of the clusters whose connection a recovery has ended. */
  get lost(): string[] {
    const keys = [...this.#entries.keys()].filter((key) => key.startsWith(MESH_KEYS.lost));
    return keys.map((key) => key.slice(MESH_KEYS.lost.length));
  }

  /** Returns the value of a key, as this host has last seen it. */
  get(key: string): unknown {
    return this.#entries.get(key);
  }

  /** Writes the local copy, if it differs. The copy omits the tokens. */
  async keepCopy(): Promise<void> {
    const entries = [...this.#entries].filter(([key]) => !key.startsWith(MESH_KEYS.tokens));
    if (isDeepStrictEqual(entries, this.#copied)) return;
    await this.#local.put(COPY, entries);
    this.#copied = entries;
  }

  #follow(event: WatchEvent): void {
    const entries = new Map(event.type === 'resync' ? [] : this.#entries);
    if (event.type === 'delete') entries.delete(event.key);
    else
      for (const { key, value } of event.type === 'put' ? [event.entry] : event.entries)
        entries.set(key, value);
    if (isDeepStrictEqual(entries, this.#entries)) return;
    this.#set(entries);
    this.onChange.emit();
  }

  #set(entries: Map<string, unknown>): void {
    this.#entries = entries;
    this.self = entries.get(MESH_KEYS.self) as MeshMember | undefined;
    const peers = new Map<string, MeshPeer>();
    for (const [key, value] of this.self === undefined ? [] : entries) {
      if (!key.startsWith(MESH_KEYS.peers) || value === undefined) continue;
      const name = key.slice(MESH_KEYS.peers.length);
      const [known, peer] = [this.peers.get(name), { ...(value as MeshPeer), name }];
      // An unchanged peer keeps its object, so that callers can detect changes by identity.
      peers.set(name, known !== undefined && isDeepStrictEqual(known, peer) ? known : peer);
    }
    this.peers = peers;
  }
}
