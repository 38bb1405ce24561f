/**
 * The name and range of this cluster in a mesh, and the clusters that it is connected with. The local store has a copy, for
 * a start while the shared store is not reachable.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { Listeners, parseCidr } from '../base/core/index.ts';
import type { Store, Watch, WatchEvent } from '../base/kvstore/index.ts';

export const MESH_KEYS = { self: 'mesh/self', peers: 'mesh/peers/', tokens: 'mesh/tokens/' } as const;
/** The TCP port on which agents exchange records, and the UDP port of WireGuard. */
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
  /** Known only to both clusters. */
  secret: string;
  /** Of its hosts, when the clusters were connected. */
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

/** Returns the entry with this cluster's name and range from the local copy, if it has one. */
export async function copiedSelf(local: Store): Promise<{ key: string; value: unknown }[]> {
  const entries = ((await local.get(COPY))?.value ?? []) as [string, unknown][];
  return entries.flatMap(([key, value]) => (key === MESH_KEYS.self ? { key, value } : []));
}

/** Deletes the tokens, which an evicted host has too. Returns the peers, whose secrets only a new connection replaces. */
export async function revokeMeshTokens(store: Store): Promise<{ meshPeers?: string[] }> {
  for (const { key } of await store.list(MESH_KEYS.tokens)) await store.delete(key);
  const meshPeers = (await store.list(MESH_KEYS.peers)).map(({ key }) => key.slice(MESH_KEYS.peers.length));
  return meshPeers.length === 0 ? {} : { meshPeers };
}

export class MeshSettings {
  /** Called after `self`, `peers` or a token has changed. A listener must not throw. */
  readonly onChange = new Listeners();
  /** Undefined until `weir mesh init`. */
  self: MeshMember | undefined;
  /** By name. A peer is the same object until its record changes. */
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

  /** Returns the value of a key, as this host has last seen it. */
  get(key: string): unknown {
    return this.#entries.get(key);
  }

  /** Writes the local copy, if it differs. */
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
      peers.set(name, known !== undefined && isDeepStrictEqual(known, peer) ? known : peer);
    }
    this.peers = peers;
  }
}
