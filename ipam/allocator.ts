/**
 * Decides which address a network's gateway, a container or a service (a load balancer's virtual IP) gets, and what
 * happens when the network is full. For a container, it tries in this order: a free address; an address that it adds to
 * the network; the previous address of a stopped container; one that a container has configured with `--ip` but does
 * not use now; and the address of a service that can be released. Only then does the request fail.
 *
 * A pool on one host grows by another subnet. If several hosts use the subnet, each allocates only from its own slices,
 * and grows by reserving another slice in the cluster's etcd, if necessary of a further subnet. `Claims` are the facts
 * about containers for one request: which one requests the address (`claimant`), which ones exist, and their `--ip`
 * addresses (`configured`). With `existing: NONE`, the addresses of stopped containers count as free, and with `ANY`,
 * the configured ones too.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { UserError, cidrContains, parseAddress } from '../base/core/index.ts';
import { ANY, NONE, UNKNOWN } from './address-block.ts';
import type { Claims } from './address-block.ts';
import type { AddressBook } from './address-book.ts';
import type { AddressOwner } from './address-claims.ts';
import { addressOf, commonRange, numberOf, numberRange, upperHalf } from './address-number.ts';
import type { NumberRange } from './address-number.ts';
import type { AddressRequest, IpamOptions } from './contract.ts';
import { exhausted, unknownPool } from './pool-error.ts';
import type { Pool } from './pool-id.ts';
import type { PoolRegistry } from './pool-registry.ts';
import type { SwarmReplay } from './swarm-replay.ts';

/** The time to wait for a further slice of a cluster-wide subnet. After it, the address of a stopped container is used. */
const GROW_MS = 1_000;

type Sources = Required<Pick<IpamOptions, 'claims' | 'reclaim' | 'slices'>>;

type Claimant = Pick<AddressRequest, 'containerName' | 'owner'>;

export interface AllocatorOptions {
  book: AddressBook;
  pools: PoolRegistry;
  replay: SwarmReplay;
  sources: Sources;
}

export class Allocator {
  readonly #book: AddressBook;
  readonly #pools: PoolRegistry;
  readonly #replay: SwarmReplay;
  readonly #sources: Sources;

  constructor({ book, pools, replay, sources }: AllocatorOptions) {
    this.#book = book;
    this.#pools = pools;
    this.#replay = replay;
    this.#sources = sources;
  }

  /** Returns a pool. Throws UserError POOL_UNKNOWN. */
  find(poolId: string): Pool {
    const pool = this.#pools.find(poolId);
    if (pool === undefined) throw unknownPool(poolId);
    return pool;
  }

  /**
   * Allocates the gateway: the first address of the subnet if it is free. On a subnet that several networks share
   * (shared-pools.ts), the gateway is an address of the host and is not allocated.
   */
  async gateway(pool: Pool, wanted: string): Promise<string> {
    const shared = this.#pools.isShared(pool) ? this.#pools.gatewayOf(pool) : undefined;
    if (shared !== undefined && (wanted === '' || wanted === shared)) return shared;
    const first = numberRange(pool.cidr).first + 1n;
    const isFree = this.#pools.blockOf(pool).holders(first) === undefined;
    const named = wanted === '' && isFree ? addressOf(first) : wanted;
    const gateway = named === '' ? await this.#allocateAny(pool, UNKNOWN) : await this.allocate(pool, named);
    try {
      await this.#pools.setGateway(pool, gateway);
      return gateway;
    } catch (error) {
      await this.#book.free(gateway, pool.addressSpace, pool.id);
      throw error;
    }
  }

  /** Allocates the address `wanted`, or any if it is "". */
  async allocate(pool: Pool, wanted: string, { containerName, owner }: Claimant = {}): Promise<string> {
    if (wanted !== '') {
      const address = this.#parseInsidePool(pool, wanted);
      if (this.#sources.slices.of(pool.cidr.text) !== undefined)
        await this.#sources.slices.extendTo(pool.cidr.text, address);
      return this.#allocateNamed(pool, address, owner);
    }
    // A swarm manager requests addresses for tasks that have no container yet.
    const claims =
      pool.addressSpace === 'local' ? await this.#sources.claims(pool.cidr.text, containerName) : undefined;
    return this.#allocateAny(pool, { ...(claims ?? UNKNOWN), ...(owner && { claimant: owner }) });
  }

  /** Allocates an address for a service. */
  async forService(pool: Pool, owner: AddressOwner): Promise<string> {
    const claims = (await this.#sources.claims(pool.cidr.text, owner.name)) ?? UNKNOWN;
    const wanted = { ...claims, claimant: owner };
    // The upper half comes first, because users often assign low addresses to containers with --ip.
    let address =
      (await this.#take(pool, wanted, [upperHalf(pool.range ?? pool.cidr)])) ??
      (await this.#take(pool, wanted));
    while (address === undefined && (await this.#grow(pool))) address = await this.#take(pool, wanted);
    // as a last resort, take the address of a stopped container
    address ??= await this.#take(pool, { ...wanted, existing: NONE });
    if (address === undefined) throw await exhausted(pool, this.#pools.blockOf(pool), this.#sources.slices);
    return address;
  }

  /** Allocates any address, and tries the least harmful choices first. Throws UserError POOL_EXHAUSTED. */
  async #allocateAny(pool: Pool, claims: Claims): Promise<string> {
    let address = await this.#take(pool, claims);
    let failure: Error | undefined;
    const ignoringStopped = { configured: claims.configured, existing: NONE };
    try {
      address ??= await this.#growAndTake(pool, claims, ignoringStopped);
    } catch (error) {
      failure = error as Error; // Claiming a further slice fails while the shared store is down.
    }
    // If no other address is free, use that of a stopped container, and as a last resort one that a container is configured
    // with (--ip).
    address ??= await this.#take(pool, ignoringStopped);
    if (address === undefined && failure !== undefined) throw failure;
    address ??= await this.#take(pool, ANY);
    // `reclaim` frees the address of a service, if it can
    while (address === undefined && (await this.#sources.reclaim(pool.cidr.text)))
      address = await this.#take(pool, ANY);
    if (address === undefined) throw await exhausted(pool, this.#pools.blockOf(pool), this.#sources.slices);
    return address;
  }

  /**
   * Adds addresses to a full pool and takes one of them. A further slice comes from the cluster's store, which may be
   * slow or down. If that takes longer than `GROW_MS`, this first tries the existing addresses again with the claims
   * `fallback`, which allow it to take the address of a stopped container.
   */
  async #growAndTake(pool: Pool, claims: Claims, fallback: Claims): Promise<string | undefined> {
    const grown = this.#grow(pool);
    const isClusterWide = this.#sources.slices.of(pool.cidr.text) !== undefined;
    const isLate = isClusterWide && (await Promise.race([grown, sleep(GROW_MS)])) === undefined;
    const address = isLate ? await this.#take(pool, fallback) : undefined;
    if (address !== undefined || !(await grown)) return address;
    return (await this.#take(pool, claims)) ?? this.#growAndTake(pool, claims, fallback);
  }

  /** Adds addresses to a full pool: a slice of its subnet, or a further subnet. */
  #grow(pool: Pool): Promise<boolean> {
    const subnet = pool.cidr.text;
    return this.#sources.slices.of(subnet) === undefined
      ? this.#pools.grow(pool)
      : this.#sources.slices.extend(subnet, pool.range?.text);
  }

  /**
   * Takes a free address of the pool, if there is one. Rejects with UserError POOL_UNKNOWN if the pool was released during
   * the request. `within` limits the choice, except on a cluster-wide subnet, where this host's slices do.
   */
  #take(pool: Pool, claims: Claims, within?: readonly NumberRange[]): Promise<string | undefined> {
    const block = this.#pools.blockOf(this.find(pool.id));
    const slices = this.#sources.slices
      .of(pool.cidr.text)
      ?.flatMap((slice) => commonRange(slice, pool.range ?? slice));
    const ranges = slices ?? within ?? (pool.range === undefined ? block.parts : [numberRange(pool.range)]);
    return this.#book.take(pool, { block, ranges }, claims);
  }

  /** Allocates a specific address. A new swarm leader may request one again that is already allocated (swarm-replay.ts). */
  async #allocateNamed(pool: Pool, address: string, owner?: AddressOwner): Promise<string> {
    const block = this.#pools.blockOf(pool);
    const holder = pool.addressSpace === 'global' ? block.holders(numberOf(address))?.global : undefined;
    if (holder !== undefined && this.#replay.takeAddress(address, holder))
      await this.#book.free(address, 'global', holder); // the pool of this request allocates it below
    return this.#book.hold(block, address, pool, owner);
  }

  /**
   * @error ADDRESS_OUTSIDE The address that you have requested, for example with `--ip`, is not inside the network's
   * subnet.
   */
  #parseInsidePool(pool: Pool, text: string): string {
    const address = parseAddress(text);
    if (this.#pools.subnetsOf(pool).some((cidr) => cidrContains(cidr, address))) return address;
    throw new UserError('ADDRESS_OUTSIDE', `address ${address} is not inside the pool ${pool.cidr.text}`);
  }
}
