/**
 * Keeps the ipcache up to date. Rules apply to identities, such as those of the containers with certain labels, a CIDR
 * in a rule, this host or the world. The ipcache is the BPF map in which weir's programs look up the identity of each
 * address that is not a container of this host, with flags for routing it.
 *
 * A lookup returns only the entry with the longest matching prefix, but the prefixes come from independent sources,
 * such as the networks, the policy and the host's addresses. So each entry must also carry what the shorter prefixes
 * around it would have given. `update` computes all entries from the sources, and writes those that differ. Addresses
 * of services and of remote containers can number thousands, so they are added one by one. These are the "single"
 * entries.
 *
 * For example, a rule names 10.0.0.0/8 and a network has 10.210.0.0/24. The entry for the /24 gets the identity of the
 * /8, and the flag IPCACHE_UNROUTABLE because it belongs to the cluster (the hosts that run weir together): an address
 * in it is reachable only if a container has it.
 */
import { cidrContains, hostPrefix, ipFamily, Listeners, parseCidr } from '../../../base/core/index.ts';
import type { Cidr } from '../../../base/core/index.ts';
import { IpcacheFlag } from '../../../bpf/index.ts';
import type { IpcacheEntry, IpcacheKey, Maps } from '../../../bpf/index.ts';
import { isCidrIdentity, RESERVED } from '../../../base/identity/index.ts';
import { ERRNO, MapFullError } from '../../../base/kernel/index.ts';

/** IPv4 prefixes are mapped into ::ffff:0:0/96. */
const MAPPED_BITS = 96;
/** Both defaults are needed: without 0.0.0.0/0, IPv4 addresses would match ::/0. */
const WORLD = ['0.0.0.0/0', '::/0'];
/** The fraction of the map that other clusters may fill. `weir status` warns before it is reached. */
const SPARE_PART = 15 / 16;

/** Sources of the prefixes. If several sources contain the same prefix, the last one wins. */
export interface IpcacheSources {
  /** CIDRs of the cluster. Addresses in them are only reachable if an endpoint has them. */
  cluster: string[];
  /** CIDRs inside the cluster's that the host reaches without weir, such as its LAN. */
  external: string[];
  /** The CIDRs in `cluster` that belonged to another cluster, which has since been disconnected. */
  disconnected: string[];
  /** CIDRs outside the cluster that are reached without masquerading. */
  native: string[];
  /** Address ranges in the policy, with their identities. */
  policy: { cidr: string; id: number }[];
  /** Addresses of the other hosts of the cluster. */
  nodes: NodeAddress[];
  /** The host's own addresses. */
  host: string[];
  /** Addresses of services that move between hosts. They count as this host's, also while another host holds them. */
  floating: string[];
}

/** An address of another host. */
export interface NodeAddress {
  address: string;
  /** The main address of that host: the source of its packets, including those that carry its containers' traffic. */
  host: string;
}

/** A container of another host. */
export interface RemoteContainer {
  identity: number;
  /** For a container of another cluster: its identity in that cluster, which is the one that its packets carry. */
  announced?: number;
  /** Address of its host. */
  host: string;
  /**
   * The network group of this address, and in `groups` those of all networks of the container. A group is a number for
   * networks whose containers reach each other.
   */
  network: number;
  groups: number[];
}

/** The sources that determine flags. */
type FlagRanges = Record<'cluster' | 'external' | 'disconnected' | 'native', Cidr[]>;

interface Desired {
  cidr: Cidr;
  entry: IpcacheEntry;
}

/** The flags of single entries: addresses of services, remote containers and DNS names, which are added one by one. */
const SINGLE = IpcacheFlag.IPCACHE_SERVICE | IpcacheFlag.IPCACHE_REMOTE | IpcacheFlag.IPCACHE_NAMED;
/** The entry of a service's address. It has no identity: policy applies to the backend. */
const SERVICE = plainEntry(0, IpcacheFlag.IPCACHE_SERVICE);
const REFUSING_SERVICE = plainEntry(0, IpcacheFlag.IPCACHE_SERVICE | IpcacheFlag.IPCACHE_REFUSING);

function plainEntry(identity: number, flags: number): IpcacheEntry {
  return { identity, flags, network: 0, tunnel: '::', range: 0, announced: 0, groups: [] };
}

function isSame(a: IpcacheEntry | undefined, b: IpcacheEntry): boolean {
  return (
    a?.identity === b.identity &&
    a.flags === b.flags &&
    a.network === b.network &&
    a.tunnel === b.tunnel &&
    a.range === b.range &&
    a.announced === b.announced &&
    a.groups.filter(Boolean).join() === b.groups.join()
  );
}

function ipcacheKey(cidr: Cidr): IpcacheKey {
  return { prefixLength: cidr.family === 4 ? MAPPED_BITS + cidr.length : cidr.length, address: cidr.address };
}

/** Returns the length of the smallest range that contains the prefix; -1 if none does. */
function closestLength(ranges: Cidr[], cidr: Cidr): number {
  const around = ranges.filter((range) => range === cidr || cidrContains(range, cidr));
  return Math.max(-1, ...around.map(({ length }) => length));
}

/**
 * Returns the flags of a prefix, from the ranges that contain it. Between `cluster` and `external`, the smaller wins.
 */
function cidrFlags(cidr: Cidr, sources: FlagRanges): number {
  const cluster = closestLength(sources.cluster, cidr);
  const isCluster = cluster >= 0 && cluster >= closestLength(sources.external, cidr);
  return (
    (isCluster ? IpcacheFlag.IPCACHE_UNROUTABLE : 0) |
    (isCluster && cluster === closestLength(sources.disconnected, cidr)
      ? IpcacheFlag.IPCACHE_DISCONNECTED
      : 0) |
    (closestLength(sources.native, cidr) >= 0 ? IpcacheFlag.IPCACHE_NATIVE : 0)
  );
}

/**
 * Returns the identity of the smallest address range that contains a prefix. The prefix needs it, because the map
 * only returns the longest match.
 */
function enclosingIdentity(ranges: { range: Cidr; id: number }[], cidr: Cidr): number {
  const around = ranges.filter(({ range }) => cidrContains(range, cidr));
  return around.sort((a, b) => b.range.length - a.range.length)[0]?.id ?? RESERVED.world;
}

function rangesByIdentity({ policy }: IpcacheSources): Map<number, string> {
  return new Map(policy.map(({ cidr, id }) => [id, cidr]));
}

export class Ipcache {
  /** Called after `sources.nodes` was set. A listener must not throw. */
  readonly onNodes = new Listeners();
  /** Called after `sources.host` was set. A listener must not throw. */
  readonly onHost = new Listeners();
  readonly #map: Maps['ipcache'];
  readonly #parsed = new Map<string, Cidr>();
  /** Entries in the map, by canonical prefix. */
  #present = new Map<string, { key: IpcacheKey; entry: IpcacheEntry }>();
  /** The single entries, by address: those of services, of containers on other hosts and of DNS names. */
  readonly #single: Map<string, IpcacheEntry>;
  /**
   * The prefixes that the next `update` may have to change or delete, besides those of its own sources: the prefixes of
   * the previous sources, and removed single entries. All other entries are in `#single`, and are up to date.
   */
  #prefixesToRecheck = new Set<string>();
  #sources: IpcacheSources;
  #ranges = new Map<number, string>();

  constructor(map: Maps['ipcache']) {
    this.#map = map;
    this.#read();
    this.#sources = {
      cluster: [],
      external: [],
      disconnected: [],
      native: [],
      host: [],
      policy: this.#policyRanges(),
      nodes: this.#nodes(),
      floating: [...this.#present.values()]
        .flatMap(({ key, entry }) => (entry.flags & IpcacheFlag.IPCACHE_FLOATING ? key.address : []))
        .toSorted(),
    };
    this.#ranges = rangesByIdentity(this.#sources);
    this.#single = new Map(
      [...this.#present.values()].flatMap(({ key, entry }) =>
        entry.flags & SINGLE ? [[key.address, entry] as const] : [],
      ),
    );
  }

  /** Returns the addresses of services. Initially those that an earlier process left in the map. */
  get services(): ReadonlySet<string> {
    return this.#withFlag(IpcacheFlag.IPCACHE_SERVICE);
  }

  /** Returns the addresses of containers on other hosts. Initially those that an earlier process left in the map. */
  get remote(): ReadonlySet<string> {
    return this.#withFlag(IpcacheFlag.IPCACHE_REMOTE);
  }

  /**
   * Adds the address of a service. With `refuses`, the host's sockets are refused on ports that the service does not
   * have. `peers` stand for the address and the service's name in denials. Idempotent.
   */
  addService(address: string, refuses = false, peers: { address?: number; name?: number } = {}): void {
    const { address: range = 0, name: announced = 0 } = peers;
    this.#add(address, { ...(refuses ? REFUSING_SERVICE : SERVICE), range, announced });
  }

  /** Adds or replaces a container of another host. Idempotent. */
  addRemote(address: string, { identity, announced = 0, host, network, groups }: RemoteContainer): void {
    const entry = plainEntry(identity, IpcacheFlag.IPCACHE_REMOTE);
    this.#add(address, { ...entry, announced, network, tunnel: host, groups });
  }

  /** Returns the addresses of DNS names that the previous release has left in the map. They apply until the first policy. */
  get named(): ReadonlySet<string> {
    return this.#withFlag(IpcacheFlag.IPCACHE_NAMED);
  }

  /** Returns the identities of these addresses. */
  get namedIdentities(): number[] {
    return [...this.named].map((address) => this.identityOf(address));
  }

  /** Returns the identity of an address that was added with one of the `add` methods, else 0. */
  identityOf(address: string): number {
    return this.#single.get(address)?.identity ?? 0;
  }

  /** Removes single entries: their addresses have the identities of the ranges around them again. Idempotent. */
  removeSingle(addresses: readonly string[]): void {
    const removed = addresses.filter((address) => this.#single.delete(address));
    for (const address of removed) this.#prefixesToRecheck.add(this.#addressPrefix(address).text);
    if (removed.length > 0) this.update({});
  }

  /**
   * Removes a service or a container of another host. The address is unassigned afterwards, unless a host has it.
   * Idempotent.
   */
  remove(address: string): void {
    if (!this.#single.has(address)) return;
    const { host, nodes } = this.#sources;
    if (host.includes(address) || nodes.some((node) => node.address === address))
      return this.removeSingle([address]);
    const { text, key } = this.#addressPrefix(address);
    this.#map.delete(key);
    this.#single.delete(address);
    this.#present.delete(text);
    this.#parsed.delete(text);
  }

  /**
   * The current sources. Initially the policy's address ranges and the other hosts that an earlier process left in the
   * map.
   */
  get sources(): IpcacheSources {
    return this.#sources;
  }

  /** The CIDRs and addresses of containers and hosts, which no DNS answer can allow. */
  get inside(): string[] {
    const { cluster, host, nodes } = this.#sources;
    return [...cluster, ...host, ...nodes.map(({ address }) => address)];
  }

  /** Throws MapFullError if an address of another cluster would use space that networks and hosts may need. */
  requireSpareSpace(address: string): void {
    const { maxEntries, name } = this.#map.map;
    if (!this.#single.has(address) && this.#present.size + 1 > maxEntries * SPARE_PART)
      throw new MapFullError(name, maxEntries, ERRNO.ENOSPC);
  }

  /** Returns the address range of an identity. */
  rangeOf(identity: number): string | undefined {
    return this.#ranges.get(identity);
  }

  /** Updates the map: writes new and changed entries first, then deletes old ones. */
  update(sources: Partial<IpcacheSources>): void {
    const next = { ...this.#sources, ...sources };
    const desired = this.#sourceEntries(next);
    const ofSources = new Set(desired.keys());
    for (const text of new Set([...ofSources, ...this.#prefixesToRecheck])) this.#preferSingle(desired, text);
    const changes: [IpcacheKey, IpcacheEntry][] = [];
    for (const [text, { cidr, entry }] of desired)
      if (!isSame(this.#present.get(text)?.entry, entry)) changes.push([ipcacheKey(cidr), entry]);
    const stale = [...this.#prefixesToRecheck].filter(
      (text) => !desired.has(text) && this.#present.has(text),
    );
    try {
      this.#map.setAll(changes);
      this.#map.deleteAll(stale.map((text) => this.#present.get(text)!.key));
    } catch (error) {
      this.#read();
      throw error;
    }
    [this.#sources, this.#prefixesToRecheck] = [next, ofSources];
    if (sources.policy !== undefined) this.#ranges = rangesByIdentity(next);
    for (const [key, entry] of changes) this.#present.set(ipcacheKeyText(key), { key, entry });
    for (const text of stale) {
      this.#present.delete(text);
      this.#parsed.delete(text);
    }
    if (sources.nodes !== undefined) this.onNodes.emit();
    if (sources.host !== undefined) this.onHost.emit();
  }

  #add(address: string, entry: IpcacheEntry): void {
    if (isSame(this.#single.get(address), entry)) return;
    const { text, key } = this.#addressPrefix(address);
    this.#map.set(key, entry);
    this.#single.set(address, entry);
    this.#present.set(text, { key, entry });
  }

  #withFlag(flag: number): ReadonlySet<string> {
    return new Set([...this.#single].flatMap(([address, { flags }]) => (flags & flag ? [address] : [])));
  }

  #read(): void {
    this.#present = new Map(
      [...this.#map.entries()].map(([key, entry]) => [ipcacheKeyText(key), { key, entry }]),
    );
    this.#prefixesToRecheck = new Set(this.#present.keys());
  }

  /**
   * Returns the address ranges in the map. The shortest prefix of an identity is its range; the others are prefixes
   * within it.
   */
  #policyRanges(): IpcacheSources['policy'] {
    const widest = new Map<number, IpcacheKey>();
    for (const { key, entry } of this.#present.values()) {
      const other = widest.get(entry.identity);
      const isRange = isCidrIdentity(entry.identity) && !(entry.flags & IpcacheFlag.IPCACHE_NAMED);
      if (isRange && (other === undefined || key.prefixLength < other.prefixLength))
        widest.set(entry.identity, key);
    }
    return [...widest].map(([id, key]) => ({ cidr: ipcacheKeyText(key), id }));
  }

  #nodes(): NodeAddress[] {
    return [...this.#present.values()].flatMap(({ key, entry }) =>
      entry.identity === RESERVED['remote-node'] ? [{ address: key.address, host: entry.tunnel }] : [],
    );
  }

  /** Returns the entries for the sources, by canonical prefix. */
  #sourceEntries(sources: IpcacheSources): Map<string, Desired> {
    const parse = (text: string): Cidr => this.#parse(text);
    const flagged = this.#flagRanges(sources);
    const ranges = sources.policy.map(({ cidr, id }) => ({ range: parse(cidr), id }));
    const desired = new Map<string, Desired>();
    const put = (cidr: Cidr, identity: number, flags = cidrFlags(cidr, flagged)): void =>
      void desired.set(cidr.text, { cidr, entry: plainEntry(identity, flags) });
    for (const cidr of [...WORLD.map(parse), ...Object.values(flagged).flat()])
      put(cidr, enclosingIdentity(ranges, cidr));
    for (const { range, id } of ranges) put(range, id);
    for (const node of sources.nodes) {
      const cidr = parse(hostPrefix(node.address));
      const flags = cidrFlags(cidr, flagged) & IpcacheFlag.IPCACHE_NATIVE;
      const range = enclosingIdentity(ranges, cidr);
      const entry = { ...plainEntry(RESERVED['remote-node'], flags), tunnel: node.host };
      desired.set(cidr.text, { cidr, entry: { ...entry, range: range === RESERVED.world ? 0 : range } });
    }
    for (const address of sources.host) put(parse(hostPrefix(address)), RESERVED.host, 0);
    for (const address of sources.floating)
      put(parse(hostPrefix(address)), RESERVED.host, IpcacheFlag.IPCACHE_FLOATING);
    return desired;
  }

  /** Makes the entry in `#single` replace the one that the sources give to the same address. */
  #preferSingle(desired: Map<string, Desired>, text: string): void {
    const address = text.slice(0, text.indexOf('/'));
    const entry = this.#single.get(address);
    if (entry === undefined || text !== hostPrefix(address)) return;
    desired.set(text, { cidr: this.#parse(text), entry });
  }

  #flagRanges({ cluster, external, disconnected, native }: IpcacheSources): FlagRanges {
    const parse = (text: string): Cidr => this.#parse(text);
    return {
      cluster: cluster.map(parse),
      external: external.map(parse),
      disconnected: disconnected.map(parse),
      native: native.map(parse),
    };
  }

  /** Returns the /32 or /128 prefix of an address, as text and as a key of the map. */
  #addressPrefix(address: string): { text: string; key: IpcacheKey } {
    const cidr = this.#parse(hostPrefix(address));
    return { text: cidr.text, key: ipcacheKey(cidr) };
  }

  #parse(text: string): Cidr {
    let cidr = this.#parsed.get(text);
    if (cidr === undefined) this.#parsed.set(text, (cidr = parseCidr(text)));
    return cidr;
  }
}

/** Returns the prefix of a map key as text, such as "10.0.0.0/8". */
export function ipcacheKeyText(key: IpcacheKey): string {
  if (ipFamily(key.address) === 4) return `${key.address}/${key.prefixLength - MAPPED_BITS}`;
  return `${key.address}/${key.prefixLength}`;
}
