/**
 * Chooses the addresses for the containers of one pool. A container should keep its address across restarts, and an
 * address should go to another container as late as possible. So a released address is "quarantined": it is kept for
 * its last container, its "owner". This class works in memory only; address-book.ts stores the changes.
 *
 * A container gets its previous address back. Other requests get addresses that were never used, in ascending order,
 * and then quarantined addresses whose container no longer exists, the oldest release first. For example, `web` has
 * 10.210.1.2 and stops. A new container `db` gets 10.210.1.3, although .2 is free. When `web` starts again, or is
 * removed and created again with the same name, it gets 10.210.1.2.
 *
 * Each request comes with `Claims`, the facts about containers that the choice needs: which container requests the
 * address (`claimant`), which ones exist (`existing`), and their addresses from `--ip` (`configured`). "Held" means
 * allocated. Addresses are handled as integers here: `number` is always an address (address-number.ts).
 */
import type { AddressClaims, AddressOwner } from './address-claims.ts';
import { addressOf } from './address-number.ts';
import type { NumberRange } from './address-number.ts';
import type { AddressSpace } from './pool-id.ts';

/**
 * IDs of the pools that have allocated an address, by Docker's address space: `local` for this host, `global` for a swarm
 * manager. In a swarm, the same address can be allocated in both.
 */
export type Holders = Partial<Record<AddressSpace, string>>;

/** The last use of a free address. Such an address is quarantined: it is kept for its last container. */
export interface Release {
  /** The container that had the address. It is missing for gateways, and if the container is unknown. */
  owner?: AddressOwner;
  /** Sequence number of the release. The order does not depend on the clock. */
  order: number;
  /** Milliseconds since the epoch, for display. */
  freedAt: number;
}

/** `AddressClaims` that can also represent an unknown state of Docker, in which any container may exist. */
export type Claims = Omit<AddressClaims, 'existing'> & { existing: Pick<ReadonlySet<string>, 'has'> };

export const NONE: ReadonlySet<string> = new Set();
/** Claims if the state of Docker is unknown: any container may exist. */
export const UNKNOWN: Claims = { existing: { has: () => true }, configured: NONE };
/** Claims for the last attempt, which takes every address that is not in use. */
export const ANY: Claims = { existing: NONE, configured: NONE };

/**
 * Maximum number of quarantined addresses. Above it, they are reused before unused addresses, because an IPv6 subnet
 * would never run out of unused ones.
 */
const MAX_RELEASES = 1024;

export class AddressBlock {
  /** The subnets of the pool: its first one, and those that were added when it was full. */
  readonly #parts: NumberRange[] = [];
  readonly #reserved = new Set<bigint>();
  readonly #held = new Map<bigint, Holders>();
  /**
   * The releases, oldest first. When an address is allocated again, its entry is kept until the store has written the
   * change.
   */
  readonly #releases = new Map<bigint, Release>();
  /** The search position for each range, by the range's first address. All lower addresses are reserved or were used. */
  readonly #lowestUnused = new Map<bigint, bigint>();

  /** Adds a subnet. The `reserved` addresses are never allocated. */
  extend(range: NumberRange, reserved: bigint[]): void {
    this.#parts.push(range);
    for (const number of reserved) this.#reserved.add(number);
  }

  get parts(): readonly NumberRange[] {
    return this.#parts;
  }

  isReserved(number: bigint): boolean {
    return this.#reserved.has(number);
  }

  holders(number: bigint): Holders | undefined {
    return this.#held.get(number);
  }

  /** Returns the allocated addresses, of all pools or of one pool ID. */
  *heldBy(poolId?: string): Generator<[bigint, Holders]> {
    for (const [number, holders] of this.#held) {
      if (poolId === undefined || Object.values(holders).includes(poolId)) yield [number, holders];
    }
  }

  /** Returns the number of usable, allocated and quarantined addresses in a range. */
  count(range: NumberRange): { capacity: number; held: number; quarantined: number } {
    const capacity = rangeSize(range) - countIn(range, this.#reserved);
    const quarantined = countIn(range, this.#releases, (number) => !this.#held.has(number));
    return { capacity, held: countIn(range, this.#held), quarantined };
  }

  /** Returns whether no address of a range is allocated, or kept for an existing container. */
  isVacant(range: NumberRange, { existing }: Claims): boolean {
    const owners = [...this.#quarantined([range])].flatMap(([, { owner }]) => owner ?? []);
    return countIn(range, this.#held) === 0 && !owners.some(({ id }) => existing.has(id));
  }

  /**
   * Returns the address for a container. Undefined if every address is allocated, kept for an existing container, or
   * configured with --ip.
   */
  choose(ranges: readonly NumberRange[], claims: Claims): bigint | undefined {
    const previousNumber = this.#previousAddress(ranges, claims);
    if (previousNumber !== undefined) return previousNumber;
    if (this.#releases.size <= MAX_RELEASES)
      return this.#unused(ranges, claims) ?? this.#reusable(ranges, claims);
    // Docker's state may stay unknown. Keeping all addresses for their containers would then use up one subnet after another.
    const existing = claims.existing === UNKNOWN.existing ? NONE : claims.existing;
    return this.#reusable(ranges, { ...claims, existing }) ?? this.#unused(ranges, claims);
  }

  /** Allocates an address that no other pool of the address space has allocated. */
  hold(number: bigint, addressSpace: AddressSpace, poolId: string): void {
    this.#held.set(number, { ...this.#held.get(number), [addressSpace]: poolId });
  }

  /** Removes the previous release, after the allocation has been stored. */
  confirm(number: bigint): void {
    this.#releases.delete(number);
  }

  /** Reverts `hold` if the allocation could not be stored. */
  undo(number: bigint, addressSpace: AddressSpace): void {
    this.#drop(number, addressSpace);
    this.#lowestUnused.clear();
  }

  /** Frees an address in one address space. It is quarantined if it is not allocated in the other one. */
  free(number: bigint, addressSpace: AddressSpace, release: Release): void {
    if (this.#drop(number, addressSpace)) this.remember(number, release);
  }

  /** Quarantines an address, as the last one that was released. */
  remember(number: bigint, release: Release): void {
    this.#releases.delete(number);
    this.#releases.set(number, release);
  }

  /** Returns the last use of an address; undefined if it is allocated or was never used. */
  lastRelease(number: bigint): Release | undefined {
    return this.#held.has(number) ? undefined : this.#releases.get(number);
  }

  /** Returns all addresses with a release, including those that are allocated again. */
  released(): bigint[] {
    return [...this.#releases.keys()];
  }

  /** Removes the allocation in one address space. Returns whether the address has become free by that. */
  #drop(number: bigint, addressSpace: AddressSpace): boolean {
    const { [addressSpace]: _gone, ...others } = this.#held.get(number) ?? {};
    if (Object.keys(others).length === 0) return this.#held.delete(number);
    this.#held.set(number, others);
    return false;
  }

  /** Returns the last address of the container, or else that of a removed container with the same name. */
  #previousAddress(
    ranges: readonly NumberRange[],
    { claimant, existing, configured }: Claims,
  ): bigint | undefined {
    if (claimant === undefined) return undefined;
    let sameName: bigint | undefined;
    let sameId: bigint | undefined;
    for (const [number, { owner }] of this.#quarantined(ranges)) {
      if (owner === undefined || (owner.id !== claimant.id && owner.name !== claimant.name)) continue;
      if (configured.has(addressOf(number))) continue;
      if (owner.id === claimant.id) sameId = number;
      else if (!existing.has(owner.id)) sameName = number;
    }
    return sameId ?? sameName;
  }

  /** Returns the earliest released address whose container no longer exists, and that no container has configured. */
  #reusable(ranges: readonly NumberRange[], { existing, configured }: Claims): bigint | undefined {
    for (const [number, { owner }] of this.#quarantined(ranges)) {
      const isKeptForOwner = owner !== undefined && existing.has(owner.id);
      if (!isKeptForOwner && !configured.has(addressOf(number))) return number;
    }
    return undefined;
  }

  /** Yields the quarantined addresses in the ranges, the oldest release first. */
  *#quarantined(ranges: readonly NumberRange[]): Generator<[bigint, Release]> {
    for (const [number, release] of this.#releases) {
      const isFree = !this.#held.has(number) && !this.isReserved(number);
      if (isFree && ranges.some((range) => isIn(range, number))) yield [number, release];
    }
  }

  /** Returns the lowest address that was never used, and that no container has configured. */
  #unused(ranges: readonly NumberRange[], { configured }: Claims): bigint | undefined {
    for (const range of ranges) {
      for (let number = this.#advanceToUnused(range); number <= range.last; number++)
        if (this.#isUnused(number) && !configured.has(addressOf(number))) return number;
    }
    return undefined;
  }

  #advanceToUnused({ first, last }: NumberRange): bigint {
    let number = this.#lowestUnused.get(first) ?? first;
    while (number <= last && !this.#isUnused(number)) number++;
    this.#lowestUnused.set(first, number);
    return number;
  }

  #isUnused(number: bigint): boolean {
    return !this.#held.has(number) && !this.#releases.has(number) && !this.isReserved(number);
  }
}

/** Returns the number of addresses in a range. Above 2^53 it is not exact, which is sufficient for display. */
function rangeSize({ first, last }: NumberRange): number {
  return Number(last - first + 1n);
}

function isIn({ first, last }: NumberRange, number: bigint): boolean {
  return number >= first && number <= last;
}

/** Counts the numbers that are in the range and match the condition. Iterates over the smaller of both. */
function countIn(
  range: NumberRange,
  numbers: ReadonlySet<bigint> | ReadonlyMap<bigint, unknown>,
  condition: (number: bigint) => boolean = () => true,
): number {
  let amount = 0;
  if (range.last - range.first < BigInt(numbers.size)) {
    for (let number = range.first; number <= range.last; number++)
      if (numbers.has(number) && condition(number)) amount++;
  } else {
    for (const number of numbers.keys()) if (isIn(range, number) && condition(number)) amount++;
  }
  return amount;
}
