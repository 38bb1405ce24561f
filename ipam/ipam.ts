/** Implements Docker's requests for pools and addresses. */
import { setTimeout as sleep } from 'node:timers/promises';
import { UserError, addressBits, cidrContains, parseAddress, parseCidr, systemClock } from '../base/index.ts';
import type { Cidr } from '../base/index.ts';
import { ANY, NONE, UNKNOWN } from './address-block.ts';
import type { Claims } from './address-block.ts';
import { AddressBook } from './address-book.ts';
import type { AddressOwner, ClaimsSource } from './address-claims.ts';
import { addressOf, commonRange, numberOf, rangeOf, upperHalfOf } from './address-number.ts';
import type { NumberRange } from './address-number.ts';
import { NO_SLICES } from './contract.ts';
import type {
  AddressRequest,
  InUse,
  IpamOptions,
  PoolRequest,
  PoolResponse,
  PoolStatus,
  SubnetSlices,
} from './contract.ts';
import { exhausted, unknownPool } from './pool-error.ts';
import { allocationKey, isSamePool, newPool, parsePoolId } from './pool-id.ts';
import type { Pool } from './pool-id.ts';
import { PoolRegistry } from './pool-registry.ts';
import type { RouteConflict } from './pool-registry.ts';
import { parsePoolRequest } from './pool-request.ts';
import { recordSharedPools } from './shared-pools.ts';
import { wantedLength } from './subnet.ts';

/** Earlier versions of Docker would list a network with the subnet 0.0.0.0/26, not with the one that it got. */
const SIZES_SINCE = 29;
/** Prefix of the owner's id for addresses of services. */
const SERVICE = 'service:';
/** A name that no container can have. Without a name, `claims` searches for a container that starts. */
const NO_CONTAINER = 'no container';
/** Time after which the address of a stopped container is preferred to waiting for a further slice. */
const GROW_MS = 1_000;

export class Ipam {
  /** See `IpamOptions`. */
  claims: ClaimsSource;
  reclaim: (subnet: string) => Promise<boolean>;
  dockerVersion: () => Promise<number>;
  slices: SubnetSlices;
  /** Returns the prefixes that the host routes, without weir's own routes. */
  readonly hostRoutes: () => Cidr[];
  readonly #book: AddressBook;
  readonly #pools: PoolRegistry;
  /** Pools and allocations from before weir or Docker started, or whose release failed. Only these can be leaked. */
  readonly #unconfirmed = new Set<string>();
  /** Global pools and allocations that a swarm manager may request again. */
  readonly #replayable = new Set<string>();

  private constructor(options: IpamOptions) {
    const { store, clusters, hostRoutes = () => [], onConflict, elsewhere, clock = systemClock } = options;
    this.claims = options.claims ?? (() => Promise.resolve(undefined));
    this.reclaim = options.reclaim ?? (() => Promise.resolve(false));
    this.dockerVersion = options.dockerVersion ?? (() => Promise.resolve(0));
    this.slices = options.slices ?? NO_SLICES;
    this.hostRoutes = hostRoutes;
    this.#book = new AddressBook(store, clock);
    this.#pools = new PoolRegistry({ store, book: this.#book, clusters, hostRoutes, onConflict, elsewhere });
  }

  /**
   * Restores pools and addresses, also if the options have changed. Rejects with UserError if a cluster CIDR cannot be
   * used.
   */
  static async open(options: IpamOptions): Promise<Ipam> {
    const ipam = new Ipam(options);
    await recordSharedPools(options.store, options.legacySubnets ?? []);
    await ipam.#pools.load();
    await ipam.#book.load();
    ipam.expectLeaks();
    return ipam;
  }

  /** Lets `reconcile` check everything that is allocated now. Docker may have lost it when it ended. */
  expectLeaks(): void {
    for (const { id } of this.#pools.all()) this.#unconfirmed.add(id);
    for (const { address, poolId } of this.addresses()) this.#unconfirmed.add(allocationKey(address, poolId));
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
    const wanted = wantedLength(request.subnet);
    const length = wanted !== undefined && (await this.dockerVersion()) >= SIZES_SINCE ? wanted : undefined;
    const pool = newPool(parsePoolRequest(request, this.#pools, length));
    const { cidr } = pool;
    if (this.#pools.isShared(pool))
      return {
        id: pool.id,
        cidr: cidr.text,
        gateway: `${this.#pools.gatewayOf(pool)}/${addressBits(cidr.family)}`,
      };
    const id = this.#replayed(pool);
    if (id !== undefined) return { id, cidr: cidr.text };
    await this.#pools.open(pool, request.subnet === '' || length === 0 ? { grows: true } : {});
    return { id: pool.id, cidr: cidr.text };
  }

  /**
   * Allocates an address. Returns it with the prefix length of its subnet, or as a host prefix if several networks
   * share the subnet. A container gets its previous address back.
   */
  async requestAddress({ poolId, address, isGateway, containerName }: AddressRequest): Promise<string> {
    const pool = this.#find(poolId);
    const granted = isGateway
      ? await this.#gateway(pool, address)
      : await this.#allocate(pool, address, containerName);
    this.#unconfirmed.delete(allocationKey(granted, poolId));
    this.#unconfirmed.delete(poolId);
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
  async reserveService(subnet: string, service: string): Promise<string> {
    const pool = this.#pools.all().find((item) => item.addressSpace === 'local' && item.cidr.text === subnet);
    if (pool === undefined)
      throw new UserError('SERVICE_ADDRESS', `cannot allocate an address of ${subnet} for a service`, {
        hint: 'create the network with --ipam-driver weir',
      });
    const owner = { id: SERVICE + service, name: `service ${service.split('/').at(-1)}` };
    const held = [...this.#book.held()].find(({ address }) => this.#book.ownerOf(address)?.id === owner.id);
    const isOfPool = (address: string): boolean =>
      this.#pools.subnetsOf(pool).some((cidr) => cidrContains(cidr, address));
    if (held !== undefined && isOfPool(held.address)) return held.address;
    const claims = (await this.claims(subnet, owner.name)) ?? UNKNOWN;
    const wanted = { ...claims, claimant: owner };
    // users often assign low addresses to containers
    let address =
      (await this.#take(pool, wanted, [upperHalfOf(pool.range ?? pool.cidr)])) ??
      (await this.#take(pool, wanted));
    while (address === undefined && (await this.#grow(pool))) address = await this.#take(pool, wanted);
    address ??= await this.#take(pool, { ...wanted, existing: NONE });
    if (address === undefined) throw await exhausted(pool, this.#pools.blockOf(pool), this.slices);
    return address;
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
      this.#book.block(parseCidr(subnet))?.isVacant(rangeOf(slice), claims) === true;
  }

  /** Frees the address of a service. Idempotent. */
  async releaseService(address: string): Promise<void> {
    if (this.#isOfService(address)) await this.releaseLost([address]);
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
    this.#replayable.clear();
    for (const { id, addressSpace } of this.#pools.all())
      if (addressSpace === 'global') this.#replayable.add(id);
    for (const { address, holders } of this.#book.held())
      if (holders.global !== undefined) this.#replayable.add(allocationKey(address, holders.global));
  }

  /** Frees an address. Does nothing if the pool has not allocated it. */
  async releaseAddress(poolId: string, address: string): Promise<void> {
    const pool = parsePoolId(poolId);
    const freed = parseAddress(address);
    if (pool === undefined) return;
    await this.#release(allocationKey(freed, poolId), () =>
      this.#book.free(freed, pool.addressSpace, poolId),
    );
  }

  /** Removes a pool and frees its addresses. Does nothing if the pool does not exist. */
  async releasePool(poolId: string): Promise<void> {
    const pool = parsePoolId(poolId);
    if (pool === undefined) return;
    const free = async (): Promise<void> => {
      const allocated = [...this.#book.held()].filter(({ holders }) => holders[pool.addressSpace] === poolId);
      await Promise.all(allocated.map(({ address }) => this.#book.free(address, pool.addressSpace, poolId)));
    };
    await this.#release(poolId, () => this.#pools.close(poolId, free));
  }

  /** Calls `release`. After a failure, `reconcile` checks the item again, because Docker does not repeat releases. */
  async #release(what: string, release: () => Promise<unknown>): Promise<void> {
    try {
      await release();
    } catch (error) {
      this.#unconfirmed.add(what);
      throw error;
    }
  }

  /** Releases addresses of an endpoint that Docker lost without a request to release them. Idempotent. */
  async releaseLost(addresses: readonly string[]): Promise<void> {
    const lost = [...this.#book.held()].filter(({ address }) => addresses.includes(address));
    for (const { address, holders } of lost)
      if (holders.local !== undefined) await this.#book.free(address, 'local', holders.local);
  }

  /** Returns every subnet of every pool. A pool that swarm has in both address spaces is listed once. */
  list(): PoolStatus[] {
    const pools = [...new Map(this.#pools.all().map((pool) => [pool.cidr.text, pool])).values()];
    return pools.flatMap((pool) => {
      const rows = this.#pools.subnetsOf(pool).map((cidr) => this.#status(pool, cidr));
      const isFull = rows.every((row) => row.isFull) && !this.#pools.canGrow(pool);
      return rows.map((row) => ({ ...row, isFull }));
    });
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
    return this.#unconfirmed.size > 0;
  }

  /** Returns all allocated addresses. */
  addresses(): { address: string; poolId: string }[] {
    return [...this.#book.held()].flatMap(({ address, holders }) =>
      Object.values(holders).map((poolId) => ({ address, poolId })),
    );
  }

  /**
   * Releases leaked pools and addresses, and returns them. Only those from before weir or Docker started, and those
   * whose release failed, are checked: networks and containers can be removed while weir is not running.
   */
  async reconcile(inUse: InUse): Promise<InUse> {
    const used = new Set(inUse.addresses);
    const gateways = new Set(this.#pools.all().map((pool) => this.#pools.gatewayOf(pool)));
    const addresses = [...this.#book.held()].filter(({ address, holders }) => {
      const isOld =
        holders.local !== undefined && this.#unconfirmed.has(allocationKey(address, holders.local));
      return isOld && !used.has(address) && !gateways.has(address) && !this.#isOfService(address);
    });
    const pools = this.#pools.all().filter((pool) => {
      const isOld = this.#unconfirmed.has(pool.id) && pool.addressSpace === 'local';
      return isOld && !inUse.subnets.includes(pool.cidr.text) && !this.#isUsedBySwarm(pool);
    });
    await Promise.all(
      addresses.map(({ address, holders }) => this.#book.free(address, 'local', holders.local!)),
    );
    for (const { id } of pools) await this.releasePool(id);
    this.#unconfirmed.clear();
    return {
      addresses: addresses.map(({ address }) => address),
      subnets: pools.map(({ cidr }) => cidr.text),
    };
  }

  #isOfService(address: string): boolean {
    return this.#book.ownerOf(address)?.id.startsWith(SERVICE) === true;
  }

  /** Returns whether a swarm manager has allocated addresses from a shared subnet. */
  #isUsedBySwarm(pool: Pool): boolean {
    const holders = [...this.#pools.blockOf(pool).heldBy()];
    return this.#pools.isShared(pool) && holders.some(([, { global }]) => global !== undefined);
  }

  #status(pool: Pool, cidr: Cidr): PoolStatus {
    const range = pool.range ?? cidr;
    const { capacity, held, quarantined } = this.#pools.blockOf(pool).count(rangeOf(range));
    return {
      id: pool.id,
      cidr: cidr.text,
      subnet: pool.cidr.text,
      range: range.text,
      gateway: this.#pools.gatewayOf(pool) ?? '',
      isFull: held >= capacity,
      capacity,
      allocated: held,
      quarantined,
    };
  }

  /** Returns a pool. Throws UserError POOL_UNKNOWN. */
  #find(poolId: string): Pool {
    const pool = this.#pools.find(poolId);
    if (pool === undefined) throw unknownPool(poolId);
    return pool;
  }

  /**
   * Allocates the gateway: the first address of the subnet if it is free. On a shared subnet, the gateway is an address
   * of the host and is not allocated.
   */
  async #gateway(pool: Pool, wanted: string): Promise<string> {
    const shared = this.#pools.isShared(pool) ? this.#pools.gatewayOf(pool) : undefined;
    if (shared !== undefined && (wanted === '' || wanted === shared)) return shared;
    const first = rangeOf(pool.cidr).first + 1n;
    const isFree = this.#pools.blockOf(pool).holders(first) === undefined;
    const named = wanted === '' && isFree ? addressOf(first) : wanted;
    const gateway = named === '' ? await this.#next(pool, UNKNOWN) : await this.#allocate(pool, named);
    try {
      await this.#pools.setGateway(pool, gateway);
      return gateway;
    } catch (error) {
      await this.#book.free(gateway, pool.addressSpace, pool.id);
      throw error;
    }
  }

  async #allocate(pool: Pool, wanted: string, containerName?: string): Promise<string> {
    if (wanted !== '') {
      const address = this.#inside(pool, wanted);
      if (this.slices.of(pool.cidr.text) !== undefined) await this.slices.extendTo(pool.cidr.text, address);
      return this.#allocateNamed(pool, address);
    }
    // A swarm manager requests addresses for tasks that have no container yet.
    const claims =
      pool.addressSpace === 'local' ? await this.claims(pool.cidr.text, containerName) : undefined;
    return this.#next(pool, claims ?? UNKNOWN);
  }

  async #next(pool: Pool, claims: Claims): Promise<string> {
    let address = await this.#take(pool, claims);
    let failure: Error | undefined;
    const ofStopped = { configured: claims.configured, existing: NONE };
    try {
      address ??= await this.#takeFurther(pool, claims, ofStopped);
    } catch (error) {
      failure = error as Error; // a further slice needs the shared store
    }
    // If no other address is free, uses that of a stopped container, and at last one that a container is configured
    // with.
    address ??= await this.#take(pool, ofStopped);
    if (address === undefined && failure !== undefined) throw failure;
    address ??= await this.#take(pool, ANY);
    while (address === undefined && (await this.reclaim(pool.cidr.text)))
      address = await this.#take(pool, ANY);
    if (address === undefined) throw await exhausted(pool, this.#pools.blockOf(pool), this.slices);
    return address;
  }

  /** Takes an address that is added to a full pool, or one of `fallback` if the shared store is slow. */
  async #takeFurther(pool: Pool, claims: Claims, fallback: Claims): Promise<string | undefined> {
    const grown = this.#grow(pool);
    const isShared = this.slices.of(pool.cidr.text) !== undefined;
    const isLate = isShared && (await Promise.race([grown, sleep(GROW_MS)])) === undefined;
    const address = isLate ? await this.#take(pool, fallback) : undefined;
    if (address !== undefined || !(await grown)) return address;
    return (await this.#take(pool, claims)) ?? this.#takeFurther(pool, claims, fallback);
  }

  /** Adds addresses to a full pool: a slice of its subnet, or a further subnet. */
  #grow(pool: Pool): Promise<boolean> {
    const subnet = pool.cidr.text;
    return this.slices.of(subnet) === undefined
      ? this.#pools.grow(pool)
      : this.slices.extend(subnet, pool.range?.text);
  }

  /** Rejects with UserError POOL_UNKNOWN if the pool was released during the request. */
  #take(pool: Pool, claims: Claims, within?: readonly NumberRange[]): Promise<string | undefined> {
    const block = this.#pools.blockOf(this.#find(pool.id));
    const slices = this.slices
      .of(pool.cidr.text)
      ?.flatMap((slice) => commonRange(slice, pool.range ?? slice));
    const ranges = slices ?? within ?? (pool.range === undefined ? block.parts : [rangeOf(pool.range)]);
    return this.#book.take(pool, { block, ranges }, claims);
  }

  async #allocateNamed(pool: Pool, address: string): Promise<string> {
    const block = this.#pools.blockOf(pool);
    const holder = pool.addressSpace === 'global' ? block.holders(numberOf(address))?.global : undefined;
    if (holder !== undefined && this.#replayable.delete(allocationKey(address, holder)))
      await this.#book.free(address, 'global', holder); // the pool of this request allocates it below
    return this.#book.hold(block, address, pool);
  }

  /** Returns the ID of the global pool that a swarm manager requests again. */
  #replayed(pool: Pool): string | undefined {
    return this.#pools.all().find((other) => isSamePool(other, pool) && this.#replayable.delete(other.id))
      ?.id;
  }

  #inside(pool: Pool, text: string): string {
    const address = parseAddress(text);
    if (this.#pools.subnetsOf(pool).some((cidr) => cidrContains(cidr, address))) return address;
    throw new UserError('ADDRESS_OUTSIDE', `address ${address} is not inside the pool ${pool.cidr.text}`);
  }
}
