/**
 * After a restart or a change of its leader, a Docker Swarm manager requests all pools and addresses again that it has
 * already allocated. weir has stored them, and would refuse each request because the pool or address is in use. This
 * class lets each such request succeed once. It concerns only Docker's address space `global`, in which swarm managers
 * allocate.
 */
import type { AddressBook } from './address-book.ts';
import { allocationKey, isSamePool } from './pool-id.ts';
import type { Pool } from './pool-id.ts';
import type { PoolRegistry } from './pool-registry.ts';

export class SwarmReplay {
  readonly #book: AddressBook;
  readonly #pools: PoolRegistry;
  readonly #replayable = new Set<string>();

  constructor(book: AddressBook, pools: PoolRegistry) {
    this.#book = book;
    this.#pools = pools;
  }

  /** Allows one repetition of everything that is allocated now. */
  expect(): void {
    this.#replayable.clear();
    for (const { id, addressSpace } of this.#pools.all())
      if (addressSpace === 'global') this.#replayable.add(id);
    for (const { address, holders } of this.#book.held())
      if (holders.global !== undefined) this.#replayable.add(allocationKey(address, holders.global));
  }

  /** Returns the ID of the existing pool if this request repeats it, which is possible only once. Otherwise undefined. */
  takePool(pool: Pool): string | undefined {
    return this.#pools.all().find((other) => isSamePool(other, pool) && this.#replayable.delete(other.id))
      ?.id;
  }

  /** Returns whether this request may repeat the allocation of an address. It returns true only once. */
  takeAddress(address: string, poolId: string): boolean {
    return this.#replayable.delete(allocationKey(address, poolId));
  }
}
