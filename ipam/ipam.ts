/**
 * weir's IP address management (IPAM). A container runtime such as Docker requests a subnet here when it creates a
 * network, and an address when it starts a container. weir's services (load balancers) get their virtual addresses here
 * too. Allocations are stored, and a container gets its previous address back when it restarts.
 *
 * This class is the entry point: `PoolRegistry` keeps the pools, `AddressBook` stores their addresses, and `Allocator`
 * chooses among them. A pool is in one of Docker's two address spaces: `local` for this host, or `global` for a swarm
 * manager.
 *
 * The "cluster CIDR" is the range from which networks without `--subnet` get one. `claims` looks up which container
 * requests an address, and which containers exist.
 */
import {
  addressBits,
  type Cidr,
  cidrContains,
  ipFamily,
  parseAddress,
  parseCidr,
  systemClock,
  UserError,
} from '../base/core/index.ts';
import { AddressBook } from './address-book.ts';
import type { AddressOwner, ClaimsSource } from './address-claims.ts';
import { numberRange } from './address-number.ts';
import { Allocator } from './allocator.ts';
import {
  type AddressRequest,
  type InUse,
  type IpamOptions,
  NO_SLICES,
  type PoolRequest,
  type PoolResponse,
  type PoolStatus,
  type SubnetSlices,
} from './contract.ts';
import { Leaks } from './leaks.ts';
import { NO_MESH, type PoolUse } from './mesh-subnet.ts';
import { unknownPool } from './pool-error.ts';
import { allocationKey, newPool, parseAddressSpace, parsePoolId, type Pool } from './pool-id.ts';
import { type PoolRecord, PoolRegistry, type RouteConflict } from './pool-registry.ts';
import { isOfService, reserveForService } from './service-addresses.ts';
import { parseRange, parseSubnet, requireSpace, wantedLength } from './subnet.ts';
import { SwarmReplay } from './swarm-replay.ts';

/**
 * The first version of Docker that can request a subnet by its size. Earlier versions would list the network with
 * 0.0.0.0/26, not with the subnet that it got.
 */
const SIZES_SINCE = 29;
/**
 * A name that no container can have. It is passed to `claims` when the container is known or there is none, because without
 * a name, `claims` would search for the container that is starting.
 */
const NO_CONTAINER = 'no container';

export class Ipam {
  /** See `IpamOptions`. */
  claims: ClaimsSource;
  reclaim: (subnet: string) => Promise<boolean>;
  dockerVersion: () => Promise<number>;
  readonly #isNeeded: (subnet: string) => Promise<boolean>;
  slices: SubnetSlices;
  /** Returns the prefixes that the host routes, without weir's own routes. */
  readonly hostRoutes: () => Cidr[];
  readonly #subnetClaims: IpamOptions['subnetClaims'];
  readonly #useOfPool: () => PoolUse;
  readonly #book: AddressBook;
  readonly #pools: PoolRegistry;
  readonly #replay: SwarmReplay;
  readonly #leaks: Leaks;
  readonly #allocator: Allocator;

  private constructor(options: IpamOptions) {
    const { store, clusters, hostRoutes = () => [], onConflict, elsewhere, clock = systemClock } = options;
    const { mesh = NO_MESH, useOfPool = () => 'other' } = options;
    this.#useOfPool = () => (mesh.own.length === 0 ? 'other' : useOfPool());
    this.claims = options.claims ?? (() => Promise.resolve(undefined));
    this.reclaim = options.reclaim ?? (() => Promise.resolve(false));
    this.dockerVersion = options.dockerVersion ?? (() => Promise.resolve(0));
    this.#isNeeded = options.isNeeded ?? (() => Promise.resolve(false));
    this.slices = options.slices ?? NO_SLICES;
    this.hostRoutes = hostRoutes;
    this.#subnetClaims = options.subnetClaims;
    this.#book = new AddressBook(store, clock);
    this.#pools = new PoolRegistry({
      store,
      book: this.#book,
      clusters,
      dockerPools: options.dockerPools,
      networkSubnets: options.networkSubnets,
      hostRoutes,
      onConflict,
      elsewhere,
      mesh,
    });
    this.#replay = new SwarmReplay(this.#book, this.#pools);
    this.#leaks = new Leaks(this.#book, this.#pools);
    this.#allocator = new Allocator({
      book: this.#book,
      pools: this.#pools,
      replay: this.#replay,
      sources: this,
    });
  }

  /**
   * Restores pools and addresses, also if the options have changed. Rejects with UserError if a cluster CIDR cannot be
   * used.
   */
  static async open(options: IpamOptions): Promise<Ipam> {
    const ipam = new Ipam(options);
    await ipam.#pools.load();
    await ipam.#book.load();
    ipam.expectLeaks();
    return ipam;
  }

  /** Marks everything that is allocated now as a possible leak for `reconcile`. Docker may have lost it when it stopped. */
  expectLeaks(): void {
    this.#leaks.expect();
  }

  /** Addresses of the host in the cluster CIDRs, IPv4 first. No container gets them. */
  get nodeAddresses(): string[] {
    return [...this.#pools.nodeAddresses];
  }

  /**
   * Allocates a pool with a new ID: the requested subnet, or a free one of the cluster CIDR. If an interrupted network
   * creation left a pool without addresses, its subnet is available again. Rejects with UserError without changing
   * anything.
   */
  async requestPool(request: PoolRequest): Promise<PoolResponse> {
    // the subnet "0.0.0.0/26" requests any subnet of that size, and a length of 0 leaves the size to weir too
    const wanted = wantedLength(request.subnet);
    const { runtime } = request;
    const canRequestBySize = async (): Promise<boolean> =>
      runtime !== undefined || (await this.dockerVersion()) >= SIZES_SINCE;
    const length = wanted !== undefined && (await canRequestBySize()) ? wanted : undefined;
    const choosesLocalSubnet =
      request.addressSpace === 'local' && (request.subnet === '' || length !== undefined);
    const use = request.use ?? (choosesLocalSubnet ? this.#useOfPool() : 'other');
    const parse = (): Omit<Pool, 'id'> => parsePoolRequest({ ...request, use }, this.#pools, length);
    const parsed = parse();
    const record = newRecord(request, length);
    if (!choosesLocalSubnet || this.#subnetClaims === undefined) return this.#open(newPool(parsed), record);
    const wish = { family: parsed.cidr.family, length: length === 0 ? undefined : length, use };
    return this.#subnetClaims.forNetwork(
      (avoid) => this.#pools.freeSubnets({ ...wish, avoid }),
      // Without a claim the subnet is chosen again, because another network may have got it during the wait.
      (subnet) =>
        this.#open(newPool(subnet === undefined ? parse() : { ...parsed, cidr: parseCidr(subnet) }), record),
    );
  }

  /**
   * Calls `use` with a free IPv4 subnet, which no other host chooses meanwhile. Resolves to false if there is none.
   * Rejects if the shared store is not reachable.
   */
  async withFreeSubnet(use: (subnet: string) => Promise<void>): Promise<boolean> {
    const candidates = (avoid: readonly string[]): Iterable<string> =>
      this.#pools.freeSubnets({ family: 4, avoid });
    const run = async (subnet?: string): Promise<boolean> => {
      if (subnet !== undefined) await use(subnet);
      return subnet !== undefined;
    };
    return this.#subnetClaims?.withSubnet(candidates, run) ?? false;
  }

  /** Whether a subnet lies in a range from which networks get their subnets, and a further one is free. */
  canFollow(subnet: string): boolean {
    return this.#pools.canFollow(parseCidr(subnet));
  }

  /**
   * Adds a subnet of the cluster to the pool whose first subnet is `first`. Idempotent, and durable when it resolves.
   * Rejects with UserError POOL_OVERLAP or POOL_UNKNOWN.
   */
  async addSubnet(first: string, subnet: string): Promise<void> {
    const pool = this.#pools
      .all()
      .find(({ cidr, addressSpace }) => cidr.text === first && addressSpace === 'local');
    if (pool === undefined) throw unknownPool(first);
    await this.#pools.addSubnet(pool, parseCidr(subnet));
  }

  async #open(pool: Pool, record: PoolRecord): Promise<PoolResponse> {
    const { cidr } = pool;
    // networks of earlier versions share a subnet (shared-pools.ts); such a pool needs no record, and its gateway is fixed
    if (this.#pools.isShared(pool))
      return {
        id: pool.id,
        cidr: cidr.text,
        gateway: `${this.#pools.gatewayOf(pool)}/${addressBits(cidr.family)}`,
      };
    // a new swarm leader repeats the requests for its pools, and gets the existing ones
    const id = this.#replay.takePool(pool);
    if (id !== undefined) return { id, cidr: cidr.text };
    await this.#pools.open(pool, record);
    return { id: pool.id, cidr: cidr.text };
  }

  /**
   * Allocates an address. Returns it with the prefix length of its subnet, or as a host prefix if several networks
   * share the subnet. A container gets its previous address back.
   */
  async requestAddress({ poolId, address, isGateway, ...claimant }: AddressRequest): Promise<string> {
    if (claimant.owner !== undefined) claimant.containerName = NO_CONTAINER;
    const pool = this.#allocator.find(poolId);
    const granted = isGateway
      ? await this.#allocator.gateway(pool, address)
      : await this.#allocator.allocate(pool, address, claimant);
    this.#leaks.confirm(granted, poolId);
    if (this.#pools.find(poolId) === undefined) {
      await this.#book.free(granted, pool.addressSpace, poolId); // the pool was released during the request
      throw unknownPool(poolId);
    }
    const subnet = this.#pools.subnetsOf(pool).find((cidr) => cidrContains(cidr, granted)) ?? pool.cidr;
    return `${granted}/${this.#pools.isShared(pool) ? addressBits(subnet.family) : subnet.length}`;
  }

  /**
   * Allocates an address of a network's subnet for a service. No container gets it until `releaseService`, or until
   * Docker releases the pool. The same service gets its previous address back. Durable when it resolves. Rejects with
   * UserError POOL_EXHAUSTED, or SERVICE_ADDRESS if weir does not manage the subnet.
   */
  reserveService(subnet: string, service: string): Promise<string> {
    return reserveForService(
      { book: this.#book, pools: this.#pools, allocator: this.#allocator },
      subnet,
      service,
    );
  }

  /**
   * Returns a function that checks whether a slice of a subnet has no address of a service or of a container, running or
   * not. If Docker's state is unknown, no slice is unused.
   */
  async unusedCheck(subnet: string): Promise<(slice: Cidr) => boolean> {
    const claims = await this.claims(subnet, NO_CONTAINER);
    return (slice) =>
      claims !== undefined &&
      ![...claims.configured].some((address) => cidrContains(slice, address)) &&
      this.#book.block(parseCidr(subnet))?.isVacant(numberRange(slice), claims) === true;
  }

  /** Frees the address of a service. Idempotent. */
  async releaseService(address: string): Promise<void> {
    if (isOfService(this.#book, address)) await this.releaseLost([address]);
  }

  /** Sets the container of an address after Docker has reported it. This container gets the address back later. */
  assign(address: string, owner: AddressOwner): void {
    this.#book.assign(address, owner);
  }

  /** Returns the last container of a free address, and the time of the release in milliseconds since the epoch. */
  lastOwner(address: string): { name: string; id: string; freedAt: number } | undefined {
    const { owner, freedAt = 0 } = this.#book.lastRelease(address) ?? {};
    return owner && { ...owner, freedAt };
  }

  /**
   * Allows one repetition of every global pool and address request. After a restart or a change of its leader, a swarm
   * manager requests everything again that it has allocated, and its records take precedence. A second repetition is
   * rejected.
   */
  expectReplay(): void {
    this.#replay.expect();
  }

  /** Frees an address. Does nothing if the pool has not allocated it, or if it is a gateway that another runtime needs. */
  async releaseAddress(poolId: string, address: string): Promise<void> {
    const pool = parsePoolId(poolId);
    const freed = parseAddress(address);
    if (pool === undefined) return;
    if (freed === this.#pools.gatewayOf(pool) && (await this.#isNeeded(pool.cidr.text))) return;
    await this.#leaks.release(allocationKey(freed, poolId), () =>
      this.#book.free(freed, pool.addressSpace, poolId),
    );
  }

  /** Removes a pool and frees its addresses. Does nothing if the pool does not exist, or another runtime needs it. */
  async releasePool(poolId: string): Promise<void> {
    const pool = parsePoolId(poolId);
    if (pool === undefined || (await this.#isNeeded(pool.cidr.text))) return;
    const free = async (): Promise<void> => {
      const allocated = [...this.#book.held()].filter(({ holders }) => holders[pool.addressSpace] === poolId);
      await Promise.all(allocated.map(({ address }) => this.#book.free(address, pool.addressSpace, poolId)));
    };
    await this.#leaks.release(poolId, () => this.#pools.close(poolId, free));
  }

  /** Releases addresses of an endpoint that Docker lost without a request to release them. Idempotent. */
  async releaseLost(addresses: readonly string[]): Promise<void> {
    const lost = [...this.#book.held()].filter(({ address }) => addresses.includes(address));
    for (const { address, holders } of lost)
      if (holders.local !== undefined) await this.#book.free(address, 'local', holders.local);
  }

  /** Returns the pools in which containers of any runtime can get addresses. */
  pools(): { id: string; subnet: string; isOfDocker: boolean }[] {
    return this.#pools
      .all()
      .filter((pool) => pool.addressSpace === 'local' && !this.#pools.isShared(pool))
      .map((pool) => ({ id: pool.id, subnet: pool.cidr.text, isOfDocker: this.#pools.isOfDocker(pool) }));
  }

  /** Whether a subnet is that of a pool whose request named neither subnet nor size. */
  isAutomatic(subnet: string): boolean {
    return this.#pools.all().some((pool) => pool.cidr.text === subnet && this.#pools.isAutomatic(pool));
  }

  /** Returns the allocated addresses of a container. */
  addressesOf(containerId: string): string[] {
    const all = Array.from(this.#book.held(), ({ address }) => address);
    return all.filter((address) => this.#book.ownerOf(address)?.id === containerId);
  }

  /** Returns every subnet of every pool. A pool that swarm has in both address spaces is listed once. */
  list(): PoolStatus[] {
    return listPools(this.#pools);
  }

  /**
   * Returns subnets that overlap routes of the host. Existing networks keep working; new pools that overlap such a
   * route are rejected.
   */
  conflicts(): RouteConflict[] {
    return this.#pools.conflicts();
  }

  /** Whether `reconcile` has anything to check. */
  get hasUnconfirmed(): boolean {
    return this.#leaks.hasUnconfirmed;
  }

  /** Returns all allocated addresses. */
  addresses(): { address: string; poolId: string }[] {
    return [...this.#book.held()].flatMap(({ address, holders }) =>
      Object.values(holders).map((poolId) => ({ address, poolId })),
    );
  }

  /**
   * Releases the pools and addresses that Docker no longer uses, according to `inUse`, and returns them. Only those from
   * before weir or Docker started, and those whose release failed, are checked: networks and containers can be removed
   * while weir is not running.
   */
  async reconcile(inUse: InUse): Promise<InUse> {
    const { addresses, pools } = this.#leaks.find(inUse);
    await Promise.all(addresses.map(({ address, poolId }) => this.#book.free(address, 'local', poolId)));
    for (const { id } of pools) await this.releasePool(id);
    this.#leaks.confirmAll();
    return {
      addresses: addresses.map(({ address }) => address),
      subnets: pools.filter(({ id }) => this.#pools.find(id) === undefined).map(({ cidr }) => cidr.text),
    };
  }
}

/** Returns the record of a new pool. It grows if the request leaves both subnet and size to weir. */
function newRecord({ subnet, runtime }: PoolRequest, length: number | undefined): PoolRecord {
  const grows = subnet === '' || length === 0;
  return { ...(grows && { grows }), ...(runtime !== undefined && { runtime }) };
}

/** Returns the rows of `weir ipam list`. */
export function listPools(registry: PoolRegistry): PoolStatus[] {
  const pools = [...new Map(registry.all().map((pool) => [pool.cidr.text, pool])).values()];
  return pools.flatMap((pool) => {
    const rows = registry.subnetsOf(pool).map((cidr) => describePool(registry, pool, cidr));
    const isFull = rows.every((row) => row.isFull) && !registry.canGrow(pool);
    return rows.map((row) => ({ ...row, isFull }));
  });
}

function describePool(registry: PoolRegistry, pool: Pool, cidr: Cidr): PoolStatus {
  const range = pool.range ?? cidr;
  const { capacity, held, quarantined } = registry.blockOf(pool).count(numberRange(range));
  return {
    id: pool.id,
    cidr: cidr.text,
    subnet: pool.cidr.text,
    range: range.text,
    gateway: registry.gatewayOf(pool) ?? '',
    isFull: held >= capacity,
    capacity,
    allocated: held,
    quarantined,
  };
}

/**
 * Returns the pool that Docker requests, with a free subnet if the request names none, or only its prefix `length`.
 * Throws UserError.
 * @error RANGE_INVALID The `--ip-range` is not inside the network's `--subnet`, or was given without a `--subnet`. Give
 * both, as in `--subnet 10.77.0.0/16 --ip-range 10.77.8.0/24`.
 */
export function parsePoolRequest(
  { addressSpace, subnet, range, ipv6, use }: PoolRequest,
  pools: PoolRegistry,
  length?: number,
): Omit<Pool, 'id'> {
  const choosesSubnet = subnet === '' || length !== undefined;
  if (choosesSubnet && range !== '')
    throw new UserError('RANGE_INVALID', `IP range ${range} has no subnet`, {
      hint: 'add --subnet with an address',
    });
  // Swarm managers request IPv6 subnets without the `V6` flag.
  const family = ipv6 ? 6 : subnet === '' ? 4 : ipFamily(subnet);
  pools.requireFamily(family);
  if (length !== undefined) requireSpace(parseCidr(subnet));
  const cidr = choosesSubnet
    ? pools.freeSubnet({ family, length: length === 0 ? undefined : length, use })
    : parseSubnet(subnet);
  if (cidr.family !== family)
    throw new UserError('SUBNET_INVALID', `subnet ${cidr.text} is not an IPv6 subnet`);
  const part = parseRange(range, cidr);
  return {
    addressSpace: parseAddressSpace(addressSpace),
    cidr,
    ...(part !== undefined && { range: part }),
  };
}
