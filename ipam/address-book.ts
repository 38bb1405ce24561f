/**
 * Records which addresses are allocated, and for which container (the "owner"). So after a restart of the agent, no
 * address is given out twice, and a stopped container still gets its previous address back. An allocation or release is
 * complete once the store on this host's disk has written it.
 *
 * The "block" of a pool (address-block.ts) chooses among its addresses in memory, and this file writes each change. To
 * "hold" an address is to allocate it. Docker has two "address spaces", `local` for this host and `global` for a swarm
 * manager, and one address can be allocated in both.
 */
import { BugError, type Cidr, cidrSize, type Clock, tryAddress, UserError } from '../base/core/index.ts';
import type { Operation, Store } from '../base/kvstore/index.ts';
import { AddressBlock, type Claims, type Holders, type Release } from './address-block.ts';
import type { AddressOwner } from './address-claims.ts';
import { addressOf, numberOf, numberRange, type NumberRange, unassignable } from './address-number.ts';
import type { AddressSpace, Pool } from './pool-id.ts';
import { ADDRESSES } from './records.ts';

/**
 * The stored state of an address: the IDs of the pools that have allocated it (`Holders`), or else its last release. In
 * both cases, `owner` can name the container.
 */
type AddressRecord = Holders & Partial<Release>;

export class AddressBook {
  readonly #store: Store;
  readonly #clock: Clock;
  /**
   * The in-memory allocator of each pool (address-block.ts), by subnet. Addresses are keyed as integers, called `number`.
   */
  readonly #blocks = new PrefixMap<AddressBlock>();
  /** The containers of allocated addresses. */
  readonly #owners = new Map<bigint, AddressOwner>();
  /** The releases that are being written to the store, by address. Another request for the address waits for them. */
  readonly #freeing = new Map<bigint, Promise<boolean>>();
  /** The sequence number of the newest release. */
  #lastReleaseOrder = 0;

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Loads all addresses from the store. Must be called once, after the blocks have been added. */
  async load(): Promise<void> {
    const records = (await this.#store.list(ADDRESSES)).map(({ key, value }) => parseRecord(key, value));
    for (const { number, holders, release } of records.toSorted(
      (a, b) => a.release.order - b.release.order,
    )) {
      this.#lastReleaseOrder = Math.max(this.#lastReleaseOrder, release.order);
      const block = this.#blocks.find(number);
      for (const [addressSpace, poolId] of Object.entries(holders))
        block?.hold(number, addressSpace as AddressSpace, poolId);
      if (Object.keys(holders).length === 0) block?.remember(number, release);
      else if (release.owner !== undefined) this.#owners.set(number, release.owner);
    }
  }

  block(cidr: Cidr): AddressBlock | undefined {
    return this.#blocks.get(cidr);
  }

  /** Adds a block for the first subnet of a pool, if there is none. */
  addBlock(cidr: Cidr, reserved: string[] = []): AddressBlock {
    const known = this.block(cidr);
    if (known !== undefined) return known;
    const block = new AddressBlock();
    this.extendBlock(block, cidr, reserved);
    return block;
  }

  /**
   * Adds a subnet to a block. The network address, the broadcast address and `reserved` addresses are never allocated.
   */
  extendBlock(block: AddressBlock, subnet: Cidr, reserved: string[] = []): void {
    block.extend(numberRange(subnet), [...unassignable(subnet), ...reserved.map(numberOf)]);
    this.#blocks.set(subnet, block);
  }

  /** Removes the subnets of a block that has no allocated address. */
  dropBlock(subnets: readonly Cidr[]): void {
    for (const subnet of subnets) this.#blocks.delete(subnet);
  }

  /** Returns the operations that delete the quarantined addresses of a block from the store. */
  deleteReleases(block: AddressBlock): Operation[] {
    return block.released().map((number) => ({ delete: addressKey(number) }));
  }

  /** Returns every allocated address with its pool IDs. */
  *held(): Generator<{ address: string; holders: Holders }> {
    for (const block of this.#blocks.values())
      for (const [number, holders] of block.heldBy()) yield { address: addressOf(number), holders };
  }

  /**
   * Allocates the address that `AddressBlock.choose` selects in `ranges`. Durable when it resolves. Undefined if there is
   * none.
   */
  async take(
    pool: Pool,
    { block, ranges }: { block: AddressBlock; ranges: readonly NumberRange[] },
    claims: Claims,
  ): Promise<string | undefined> {
    const number = block.choose(ranges, claims);
    return number === undefined ? undefined : this.#hold(block, number, pool, claims.claimant);
  }

  /**
   * Allocates a specific address. Durable when it resolves. Rejects with UserError ADDRESS_IN_USE or ADDRESS_RESERVED.
   * @error ADDRESS_IN_USE The address that you have requested with `--ip`, `--gateway` or `--aux-address` is already in
   * use. The message names its container, if that is known. Choose another address.
   * @error ADDRESS_RESERVED The requested address cannot be assigned, because it is the subnet's network address, its
   * broadcast address or an address of the host. In 10.77.0.0/24, for example, 10.77.0.0 and 10.77.0.255 are reserved.
   */
  async hold(block: AddressBlock, address: string, pool: Pool, owner?: AddressOwner): Promise<string> {
    const number = numberOf(address);
    await this.#freeing.get(number)?.catch(() => undefined);
    if (block.isReserved(number)) {
      throw new UserError(
        'ADDRESS_RESERVED',
        `address ${address} of ${pool.cidr.text} is the network address, the broadcast address or an address of the host`,
      );
    }
    if (block.holders(number)?.[pool.addressSpace] !== undefined)
      throw new UserError('ADDRESS_IN_USE', `address ${address} is in use${this.#byWhom(number)}`);
    return this.#hold(block, number, pool, owner);
  }

  #byWhom(number: bigint): string {
    const owner = this.#owners.get(number);
    return owner === undefined ? '' : ` by ${owner.name}`;
  }

  /** Sets the container of an address. It is stored when the address is released. */
  assign(address: string, owner: AddressOwner): void {
    const number = numberOf(address);
    if (this.#blocks.find(number)?.holders(number) !== undefined) this.#owners.set(number, owner);
  }

  /** Returns the owner of an allocated address. */
  ownerOf(address: string): AddressOwner | undefined {
    return this.#owners.get(numberOf(address));
  }

  /** Returns the last use of a free address. */
  lastRelease(address: string): Release | undefined {
    const number = numberOf(address);
    return this.#blocks.find(number)?.lastRelease(number);
  }

  /** Frees an address. Durable when it resolves. Returns false if the pool has not allocated it. */
  async free(address: string, addressSpace: AddressSpace, poolId: string): Promise<boolean> {
    const number = numberOf(address);
    const running = this.#freeing.get(number);
    if (running !== undefined) return running;
    const block = this.#blocks.find(number);
    if (block?.holders(number)?.[addressSpace] !== poolId) return false;
    const freeing = this.#free(block, number, addressSpace).finally(() => this.#freeing.delete(number));
    this.#freeing.set(number, freeing);
    return freeing;
  }

  async #free(block: AddressBlock, number: bigint, addressSpace: AddressSpace): Promise<boolean> {
    const { [addressSpace]: _freed, ...others } = block.holders(number) ?? {};
    const owner = this.#owners.get(number);
    const release: Release = {
      ...(owner && { owner }),
      order: ++this.#lastReleaseOrder,
      freedAt: this.#clock.now(),
    };
    const isFree = Object.keys(others).length === 0;
    await this.#store.put(addressKey(number), isFree ? release : { ...others, ...(owner && { owner }) });
    block.free(number, addressSpace, release);
    if (isFree) this.#owners.delete(number);
    return true;
  }

  /** Allocates in memory first, so that no concurrent request gets the address while the store writes it. */
  async #hold(block: AddressBlock, number: bigint, pool: Pool, owner?: AddressOwner): Promise<string> {
    block.hold(number, pool.addressSpace, pool.id);
    try {
      await this.#store.put(addressKey(number), { ...block.holders(number), ...(owner && { owner }) });
    } catch (error) {
      block.undo(number, pool.addressSpace);
      throw error;
    }
    block.confirm(number);
    if (owner !== undefined) this.#owners.set(number, owner);
    return addressOf(number);
  }
}

function addressKey(number: bigint): string {
  return `${ADDRESSES}${addressOf(number)}`;
}

/** Parses the record of an address. Records of older versions have no `order`, and sort first. */
function parseRecord(key: string, value: unknown): { number: bigint; holders: Holders; release: Release } {
  const address = tryAddress(key.slice(ADDRESSES.length));
  if (address === undefined || typeof value !== 'object' || value === null)
    throw new BugError(`record ${key} of the store is not an address`);
  const { owner, order = 0, freedAt = 0, ...holders } = value as AddressRecord;
  return { number: numberOf(address), holders, release: { ...(owner && { owner }), order, freedAt } };
}

/**
 * Maps prefixes of both address families to values. Finds a value by prefix or by an address inside. Prefixes must not
 * overlap.
 */
export class PrefixMap<T> {
  /** The values by the size of their prefix, and then by its first address. */
  readonly #bySize = new Map<bigint, Map<bigint, T>>();

  get(cidr: Cidr): T | undefined {
    return this.#bySize.get(cidrSize(cidr))?.get(numberOf(cidr.address));
  }

  set(cidr: Cidr, value: T): void {
    const size = cidrSize(cidr);
    const sameSize = this.#bySize.get(size) ?? new Map<bigint, T>();
    this.#bySize.set(size, sameSize.set(numberOf(cidr.address), value));
  }

  delete(cidr: Cidr): void {
    this.#bySize.get(cidrSize(cidr))?.delete(numberOf(cidr.address));
  }

  /**
   * Returns the value of the prefix that contains the address. The time depends on the number of different prefix
   * lengths.
   */
  find(number: bigint): T | undefined {
    for (const [size, sameSize] of this.#bySize) {
      const value = sameSize.get(number - (number % size));
      if (value !== undefined) return value;
    }
    return undefined;
  }

  /** Returns all values without duplicates. */
  values(): Set<T> {
    return new Set([...this.#bySize.values()].flatMap((sameSize) => [...sameSize.values()]));
  }
}
