/**
 * Gives each new network its subnet, and stores that, so that no two networks of a host overlap. For a network without
 * `--subnet`, this file finds a subnet that overlaps no other network and no route of the host, and adds further
 * subnets when the pool is full. It takes them from the "cluster CIDR" (the setting `cluster-cidr`), or from dockerd's
 * `default-address-pools` if these are set. A mesh network takes its subnet from a range of its own.
 *
 * The single addresses are in the `book` (address-book.ts), which has one "block" for each pool. A "shared" subnet is a
 * leftover of early versions, in which all networks used the same subnet (shared-pools.ts).
 */
import {
  BugError,
  HostError,
  KeyedLock,
  UserError,
  cidrContains,
  cidrsOverlap,
  parseCidr,
} from '../base/core/index.ts';
import type { Cidr, Family } from '../base/core/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import type { AddressBlock } from './address-block.ts';
import type { AddressBook } from './address-book.ts';
import { addressOf, numberOf, numberRange } from './address-number.ts';
import type { NumberRange } from './address-number.ts';
import { freeSubnet, freeSubnetOfLength, highestFreeSubnet } from './free-subnet.ts';
import { type MeshRanges, meshSubnet, requireNotForeign, type SubnetWish } from './mesh-subnet.ts';
import { parsePoolId } from './pool-id.ts';
import type { Pool } from './pool-id.ts';
import { POOLS } from './records.ts';
import { isSharedId, sharedId } from './shared-pools.ts';
import { parseSubnet, requireNoOverlap } from './subnet.ts';

/** The range from which networks without --subnet get their subnets, for one address family. */
export interface ClusterRange {
  /** The cluster CIDR, for example "10.210.0.0/16". */
  cidr: string;
  /** Prefix length of a network's subnet. */
  subnetLength: number;
}

/** A subnet of weir and an overlapping route of the host. */
export interface RouteConflict {
  subnet: string;
  route: string;
}

/** A prefix that the host routes. */
export interface HostRoute extends Cidr {
  /** Whether this is the subnet of an interface, not a route through a router or a tunnel. */
  isConnected?: boolean;
}

/** What the store has of a pool, in addition to the properties in its ID (pool-id.ts). */
export interface PoolRecord {
  gateway?: string;
  /** Whether the pool gets further subnets when it is full. */
  grows?: true;
  /** The subnets that were added when the pool was full. */
  further?: string[];
  /** Whether the further subnets are the cluster's. Their first addresses stay free, as other hosts may use them as gateways. */
  isOfCluster?: true;
  /** The container runtime that owns the pool. It is missing for Docker. */
  runtime?: string;
}

export interface PoolRegistryOptions {
  store: Store;
  book: AddressBook;
  /** The cluster CIDRs, IPv4 first. A missing family is not available on the host. */
  clusters: ClusterRange[];
  /** See `IpamOptions`. */
  dockerPools?: (() => readonly ClusterRange[]) | undefined;
  networkSubnets?: (() => readonly string[]) | undefined;
  hostRoutes: () => HostRoute[];
  /** Called when a new pool is inside a wider route of the host. */
  onConflict?: ((conflict: RouteConflict) => void) | undefined;
  /** Returns the subnets of other hosts. Automatic subnets do not overlap them, so that a network can span all hosts. */
  elsewhere?: (() => readonly string[]) | undefined;
  mesh: MeshRanges;
}

export class PoolRegistry {
  readonly #options: PoolRegistryOptions;
  readonly #clusters: { cidr: Cidr; subnetLength: number }[];
  /** The host's own address in each cluster CIDR. */
  #nodeAddresses: string[] = [];
  readonly #pools = new Map<string, Pool>();
  readonly #records = new Map<string, PoolRecord>();
  readonly #growing = new Map<string, Promise<boolean>>();
  readonly #additions = new KeyedLock();

  /** Throws UserError SUBNET_INVALID for a cluster CIDR that cannot be used. */
  constructor(options: PoolRegistryOptions) {
    this.#options = options;
    this.#clusters = options.clusters.map(({ cidr, subnetLength }) => ({
      cidr: parseSubnet(cidr),
      subnetLength,
    }));
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#options.store.list(POOLS)) {
      const pool = parsePoolId(key.slice(POOLS.length));
      if (pool === undefined) throw new BugError(`record ${key} of the store is not a pool`);
      this.#add(pool, value as PoolRecord);
    }
    this.#nodeAddresses = this.#clusters.map(({ cidr }) => this.#chooseNodeAddress(cidr));
  }

  /** Addresses of the host in the cluster CIDRs, IPv4 first. No network gets them. */
  get nodeAddresses(): readonly string[] {
    return this.#nodeAddresses;
  }

  all(): Pool[] {
    return [...this.#pools.values()];
  }

  /**
   * Returns undefined for the ID of an unknown pool. Pools of a shared subnet (`isShared`) have no record, so any ID with
   * that subnet is valid.
   */
  find(poolId: string): Pool | undefined {
    const known = this.#pools.get(poolId);
    if (known !== undefined) return known;
    const pool = parsePoolId(poolId);
    return pool !== undefined && this.isShared(pool) ? pool : undefined;
  }

  /** Returns whether several networks share the subnet, as in earlier versions. */
  isShared({ cidr }: Pick<Pool, 'cidr'>): boolean {
    return this.#pools.has(sharedId(cidr));
  }

  /** Returns the first subnet and those that were added later. */
  subnetsOf(pool: Pool): Cidr[] {
    return [pool.cidr, ...(this.#recordOf(pool)?.further ?? []).map(parseCidr)];
  }

  blockOf(pool: Pool): AddressBlock {
    const block = this.#options.book.block(pool.cidr);
    if (block === undefined) throw new BugError(`pool ${pool.id} has no addresses`);
    return block;
  }

  gatewayOf(pool: Pool): string | undefined {
    return this.isShared(pool) ? firstAddress(pool.cidr) : this.#records.get(pool.id)?.gateway;
  }

  isOfDocker(pool: Pool): boolean {
    return this.#records.get(pool.id)?.runtime === undefined;
  }

  /** Whether weir has chosen the pool's subnet and size. Only such a pool may get further subnets. */
  isAutomatic(pool: Pool): boolean {
    return this.#recordOf(pool)?.grows === true;
  }

  async setGateway(pool: Pool, gateway: string): Promise<void> {
    const record = this.#records.get(pool.id);
    if (record !== undefined) await this.#write(pool, { ...record, gateway });
  }

  /**
   * Returns subnets that overlap routes of the host: a cluster CIDR, which then provides no further subnets, or the
   * subnet of a network. If a network of another driver uses a weir pool, its own route is not a conflict.
   */
  conflicts(): RouteConflict[] {
    const routes = this.#options.hostRoutes().filter((route) => route.length > 0);
    const clusters = this.#clusters.flatMap(({ cidr }) => {
      const route = routes.find((other) => cidrContains(other, cidr));
      return route === undefined ? [] : [{ subnet: cidr, route }];
    });
    const pools = this.all().flatMap((pool) => this.subnetsOf(pool));
    const others = pools
      .filter((subnet) => !clusters.some((conflict) => cidrContains(conflict.route, subnet)))
      .flatMap((subnet) => {
        const route = routes.find((other) => other.text !== subnet.text && cidrsOverlap(other, subnet));
        return route === undefined ? [] : [{ subnet, route }];
      });
    return [...clusters, ...others].map(({ subnet, route }) => ({ subnet: subnet.text, route: route.text }));
  }

  /** Throws HostError IPV6_UNAVAILABLE if the host does not have this address family. */
  requireFamily(family: Family): void {
    this.#clusterRange(family);
  }

  /**
   * Returns a free subnet, with this prefix length if one is given. Throws UserError POOL_OVERLAP or POOLS_EXHAUSTED,
   * or HostError IPV6_UNAVAILABLE.
   * @error POOLS_EXHAUSTED There is no free subnet for a new network. A network without `--subnet` gets one from the
   * setting `cluster-cidr`, from dockerd's `default-address-pools` if these are set, or from the mesh's range if it is
   * a mesh network. The message says which range is full. Remove unused networks, give a `--subnet`, or enlarge the
   * range. If you enlarge `cluster-cidr` or dockerd's pools, existing networks keep their subnets.
   */
  freeSubnet(wish: SubnetWish): Cidr {
    const { family, length } = wish;
    const { cidr } = this.#clusterRange(family);
    const found = this.#subnetFor(wish);
    if (found !== undefined) return found;
    if (this.#dockerPools(family).length > 0)
      throw new UserError('POOLS_EXHAUSTED', "dockerd's default-address-pools have no free subnet", {
        hint: 'remove networks, create this one with a --subnet, or add a pool',
      });
    const route = this.#options.hostRoutes().find((other) => other.length > 0 && cidrContains(other, cidr));
    const flag = clusterFlag(family);
    if (route !== undefined)
      throw new UserError(
        'POOL_OVERLAP',
        `cluster CIDR ${cidr.text} is inside ${route.text}, which this host already routes`,
        {
          hint: `create the network with a --subnet, or start the agent with another ${flag}`,
        },
      );
    const size = length === undefined ? '' : ` of size /${length}`;
    throw new UserError('POOLS_EXHAUSTED', `cluster CIDR ${cidr.text} has no free subnet${size}`, {
      hint: `remove networks, create this one with a --subnet outside of it, or start the agent with a larger ${flag}`,
    });
  }

  /** Yields the free subnets, the preferred one first. */
  *freeSubnets(wish: SubnetWish): Generator<string> {
    const avoid = [...(wish.avoid ?? [])];
    for (let found; (found = this.#subnetFor({ ...wish, avoid })) !== undefined; avoid.push(found.text))
      yield found.text;
  }

  /** Whether a subnet lies in a range from which networks get their subnets, and a further one is free. */
  canFollow(subnet: Cidr): boolean {
    const ranges = [...this.#clusters, ...this.#dockerPools(subnet.family)];
    const isInside = ranges.some(({ cidr }) => cidr.family === subnet.family && cidrContains(cidr, subnet));
    return isInside && this.#findSubnet(subnet.family) !== undefined;
  }

  /**
   * Adds a subnet on which the cluster has agreed to a pool. Idempotent, and durable when it resolves. Rejects with
   * UserError POOL_OVERLAP.
   */
  addSubnet(pool: Pool, subnet: Cidr): Promise<void> {
    return this.#additions.run('', async () => {
      if (this.subnetsOf(pool).some(({ text }) => text === subnet.text)) return;
      requireNotForeign(this.#options.mesh, subnet);
      requireNoOverlap(subnet, this.#usedPrefixes({ ...pool, cidr: subnet }, undefined));
      await this.#append(pool, subnet, { isOfCluster: true });
    });
  }

  /**
   * Adds a pool. Durable when it resolves. Replaces a pool with the same subnet that has no addresses. A pool can be
   * inside a wider route of the host, for example that of a VPN; the host then reaches the containers instead. Rejects
   * with UserError POOL_OVERLAP.
   */
  async open(pool: Pool, record: PoolRecord): Promise<void> {
    const { store } = this.#options;
    const abandoned = this.all().find((other) => this.#isUnfinished(other, pool));
    const before = abandoned && this.#records.get(abandoned.id);
    requireNotForeign(this.#options.mesh, pool.cidr);
    requireNoOverlap(pool.cidr, this.#usedPrefixes(pool, abandoned));
    this.#add(pool, record);
    if (abandoned !== undefined) this.#forget(abandoned);
    try {
      await store.apply([
        { put: POOLS + pool.id, value: record },
        ...(abandoned === undefined ? [] : [{ delete: POOLS + abandoned.id }]),
      ]);
    } catch (error) {
      if (abandoned !== undefined) this.#add(abandoned, before!);
      this.#forget(pool);
      throw error;
    }
    const route = this.#options.hostRoutes().find((other) => isWider(other, pool.cidr));
    if (route !== undefined) this.#options.onConflict?.({ subnet: pool.cidr.text, route: route.text });
  }

  /**
   * Adds a subnet to a full pool. Durable when it resolves. Returns false if the pool has a fixed size or no subnet is
   * free. Concurrent calls add only one subnet.
   */
  grow(pool: Pool): Promise<boolean> {
    const growing = this.#growing.get(pool.cidr.text) ?? this.#grow(pool);
    this.#growing.set(pool.cidr.text, growing);
    return growing.finally(() => this.#growing.delete(pool.cidr.text));
  }

  canGrow(pool: Pool): boolean {
    const mayGrow = this.isAutomatic(pool) && pool.range === undefined && pool.addressSpace === 'local';
    return mayGrow && this.#findSubnet(pool.cidr.family) !== undefined;
  }

  /**
   * Removes a pool after `free` has released its addresses. During this time it allocates none. Does nothing if the
   * pool does not exist.
   */
  async close(poolId: string, free: () => Promise<void>): Promise<void> {
    const pool = this.#pools.get(poolId);
    this.#pools.delete(poolId);
    try {
      await free();
      if (pool !== undefined) await this.#remove(pool);
    } catch (error) {
      if (pool !== undefined) this.#pools.set(poolId, pool);
      throw error;
    }
  }

  /**
   * @error IPV6_UNAVAILABLE `--ipv6` is not possible on a host that has booted with `ipv6.disable=1`. Create the
   * network without `--ipv6`, or boot the host without that kernel parameter.
   */
  #clusterRange(family: Family): { cidr: Cidr; subnetLength: number } {
    const found = this.#clusters.find(({ cidr }) => cidr.family === family);
    if (found !== undefined) return found;
    throw new HostError('IPV6_UNAVAILABLE', 'this host has no IPv6', {
      hint: 'create the network without --ipv6, or boot the host without ipv6.disable=1 and start the agent again',
    });
  }

  #dockerPools(family: Family): { cidr: Cidr; subnetLength: number }[] {
    return (this.#options.dockerPools?.() ?? [])
      .map(({ cidr, subnetLength }) => ({ cidr: parseCidr(cidr), subnetLength }))
      .filter(({ cidr }) => cidr.family === family);
  }

  #subnetFor(wish: SubnetWish): Cidr | undefined {
    const { family, length, avoid } = wish;
    return (
      meshSubnet(this.#options.mesh, wish, this.#taken(family, avoid)) ??
      this.#findSubnet(family, length, avoid)
    );
  }

  /**
   * Returns a free subnet outside of the mesh ranges: from dockerd's `default-address-pools` if set, else the cluster CIDR.
   */
  #findSubnet(family: Family, length?: number, avoid?: readonly string[]): Cidr | undefined {
    const cluster = this.#clusters.find(({ cidr }) => cidr.family === family);
    if (cluster === undefined) return undefined;
    const own = this.#options.mesh.own.map(parseCidr).filter((range) => range.family === family);
    const taken = [...this.#taken(family, avoid), ...own.map(numberRange)];
    const pools = this.#dockerPools(family);
    if (pools.length > 0)
      return pools.flatMap(
        ({ cidr, subnetLength }) =>
          highestFreeSubnet(cidr, length ?? Math.max(subnetLength, cidr.length), taken) ?? [],
      )[0];
    if (length !== undefined) return freeSubnetOfLength(cluster.cidr, length, taken);
    return freeSubnet(cluster.cidr, cluster.subnetLength, taken);
  }

  /** Returns all ranges that an automatic subnet must not overlap. A default route does not count. */
  #taken(family: Family, avoid: readonly string[] = []): NumberRange[] {
    const routes = this.#options.hostRoutes().filter((route) => route.length > 0);
    const subnets = [
      ...this.all().flatMap((pool) => this.subnetsOf(pool)),
      ...(this.#options.elsewhere?.() ?? []).map(parseCidr),
      ...(this.#options.networkSubnets?.() ?? []).map(parseCidr),
      ...this.#options.mesh.foreign.map(({ cidr }) => parseCidr(cidr)),
      ...avoid.map(parseCidr),
      ...routes,
      ...this.#nodePrefixes(),
    ];
    return subnets.filter((other) => other.family === family).map(numberRange);
  }

  async #grow(pool: Pool): Promise<boolean> {
    if (!this.canGrow(pool)) return false;
    await this.#append(pool, this.#findSubnet(pool.cidr.family)!);
    return true;
  }

  async #append(pool: Pool, subnet: Cidr, change: Pick<PoolRecord, 'isOfCluster'> = {}): Promise<void> {
    const recordedPool = this.#pools.get(pool.id) ?? this.#pools.get(sharedId(pool.cidr))!;
    const record = this.#records.get(recordedPool.id)!;
    const grown = { ...record, ...change, further: [...(record.further ?? []), subnet.text] };
    this.#records.set(recordedPool.id, grown); // This comes before the write, so that no other pool gets the subnet.
    try {
      await this.#write(recordedPool, grown);
    } catch (error) {
      this.#records.set(recordedPool.id, record);
      throw error;
    }
    if (this.#pools.has(recordedPool.id))
      this.#options.book.extendBlock(this.blockOf(recordedPool), subnet, keptFree(grown, subnet));
  }

  async #write(pool: Pool, record: PoolRecord): Promise<void> {
    await this.#options.store.put(POOLS + pool.id, record);
    this.#records.set(pool.id, record);
  }

  #add(pool: Pool, record: PoolRecord): void {
    this.#pools.set(pool.id, pool);
    this.#records.set(pool.id, record);
    const { book } = this.#options;
    const block = book.addBlock(pool.cidr, isSharedId(pool.id) ? [firstAddress(pool.cidr)] : []);
    for (const subnet of (record.further ?? []).map(parseCidr))
      book.extendBlock(block, subnet, keptFree(record, subnet));
  }

  async #remove(pool: Pool): Promise<void> {
    const isLast = !this.#hasOtherPoolWithSubnet(pool);
    const addressDeletions = isLast ? this.#options.book.deleteReleases(this.blockOf(pool)) : [];
    await this.#options.store.apply([{ delete: POOLS + pool.id }, ...addressDeletions]);
    this.#forget(pool);
  }

  #forget(pool: Pool): void {
    const subnets = this.subnetsOf(pool);
    this.#pools.delete(pool.id);
    this.#records.delete(pool.id);
    if (!this.#hasOtherPoolWithSubnet(pool)) this.#options.book.dropBlock(subnets);
  }

  #recordOf(pool: Pool): PoolRecord | undefined {
    return this.#records.get(pool.id) ?? this.#records.get(sharedId(pool.cidr));
  }

  /** Returns whether another pool has the same subnet, as in both address spaces of a swarm. */
  #hasOtherPoolWithSubnet({ id, cidr }: Pool): boolean {
    return this.all().some((other) => other.id !== id && other.cidr.text === cidr.text);
  }

  /** Whether `other` has the subnet of the new `pool` but no address, as after an interrupted `docker network create`. */
  #isUnfinished(other: Pool, pool: Pool): boolean {
    if (other.addressSpace !== pool.addressSpace || other.cidr.text !== pool.cidr.text) return false;
    return this.blockOf(other).heldBy(other.id).next().done === true;
  }

  /**
   * Returns the host's own address in a cluster CIDR: the first address. If a network from an earlier configuration already
   * has that one, returns the first address of a free subnet.
   */
  #chooseNodeAddress(cluster: Cidr): string {
    const first = firstAddress(cluster);
    const pools = this.all().filter(({ id }) => !isSharedId(id));
    const isTaken = pools.some((pool) => this.subnetsOf(pool).some((subnet) => cidrContains(subnet, first)));
    return isTaken ? firstAddress(this.#findSubnet(cluster.family) ?? cluster) : first;
  }

  #nodePrefixes(): Cidr[] {
    return this.#nodeAddresses.map(parseCidr);
  }

  /**
   * Returns all prefixes that a new subnet must not overlap. The same subnet in the other address space belongs to the
   * same network.
   */
  *#usedPrefixes(pool: Pool, except: Pool | undefined): Generator<{ cidr: Cidr; what: string }> {
    for (const other of this.all()) {
      const isSameNetwork = other.addressSpace !== pool.addressSpace && other.cidr.text === pool.cidr.text;
      if (other === except || isSameNetwork) continue;
      for (const cidr of this.subnetsOf(other)) yield { cidr, what: 'the pool of another weir network' };
    }
    for (const cidr of this.#nodePrefixes()) yield { cidr, what: "the host's own address" };
    for (const cidr of this.#options.hostRoutes())
      if (!isWider(cidr, pool.cidr)) yield { cidr, what: 'which this host already routes' };
  }
}

/** Returns whether a route is wider than the subnet and is not the subnet of an interface. */
function isWider(route: HostRoute, subnet: Cidr): boolean {
  const isShorterPrefix = route.length > 0 && route.length < subnet.length;
  return isShorterPrefix && route.isConnected !== true && cidrContains(route, subnet);
}

/** Returns the addresses of a further subnet that no container gets. */
function keptFree({ isOfCluster }: PoolRecord, subnet: Cidr): string[] {
  return isOfCluster === true ? [firstAddress(subnet)] : [];
}

function firstAddress(cidr: Cidr): string {
  return addressOf(numberOf(cidr.address) + 1n);
}

/** Returns the agent's option for the cluster CIDR of an address family. */
function clusterFlag(family: Family): string {
  return family === 4 ? '--cluster-cidr' : '--cluster-cidr6';
}
