/**
 * Finds leaked addresses and pools, which Docker no longer uses, but which are still allocated in weir. That happens if
 * a container or network is removed while the agent is not running, or if a release fails, because Docker does not
 * repeat it. Such allocations are marked as unconfirmed, and `Ipam.reconcile` later compares them with Docker's.
 */
import type { AddressBook } from './address-book.ts';
import type { InUse } from './contract.ts';
import { allocationKey } from './pool-id.ts';
import type { Pool } from './pool-id.ts';
import type { PoolRegistry } from './pool-registry.ts';
import { isOfService } from './service-addresses.ts';

export class Leaks {
  readonly #book: AddressBook;
  readonly #pools: PoolRegistry;
  /**
   * The IDs of pools, and the `allocationKey` of addresses, from before weir or Docker started, or whose release failed.
   * Only these can be leaked.
   */
  readonly #unconfirmed = new Set<string>();

  constructor(book: AddressBook, pools: PoolRegistry) {
    this.#book = book;
    this.#pools = pools;
  }

  get hasUnconfirmed(): boolean {
    return this.#unconfirmed.size > 0;
  }

  /** Marks all of Docker's pools and their addresses as possible leaks, which `find` checks. */
  expect(): void {
    const pools = this.#pools.all();
    const ofOtherRuntimes = new Set(
      pools.filter((pool) => !this.#pools.isOfDocker(pool)).map(({ id }) => id),
    );
    for (const { id } of pools) if (!ofOtherRuntimes.has(id)) this.#unconfirmed.add(id);
    for (const { address, holders } of this.#book.held())
      for (const poolId of Object.values(holders))
        if (!ofOtherRuntimes.has(poolId)) this.#unconfirmed.add(allocationKey(address, poolId));
  }

  /** Records that Docker uses an address and its pool, so that neither counts as a possible leak. */
  confirm(address: string, poolId: string): void {
    this.#unconfirmed.delete(allocationKey(address, poolId));
    this.#unconfirmed.delete(poolId);
  }

  confirmAll(): void {
    this.#unconfirmed.clear();
  }

  /**
   * Runs `release`. If it fails, `what` (a pool ID or an `allocationKey`) becomes a possible leak, because Docker does not
   * repeat releases.
   */
  async release(what: string, release: () => Promise<unknown>): Promise<void> {
    try {
      await release();
    } catch (error) {
      this.#unconfirmed.add(what);
      throw error;
    }
  }

  /** Returns the unconfirmed local addresses and pools that are not in use. */
  find(inUse: InUse): { addresses: { address: string; poolId: string }[]; pools: Pool[] } {
    const used = new Set(inUse.addresses);
    const gateways = new Set(this.#pools.all().map((pool) => this.#pools.gatewayOf(pool)));
    const addresses = [...this.#book.held()].filter(({ address, holders }) => {
      const isUnconfirmed =
        holders.local !== undefined && this.#unconfirmed.has(allocationKey(address, holders.local));
      return (
        isUnconfirmed && !used.has(address) && !gateways.has(address) && !isOfService(this.#book, address)
      );
    });
    const pools = this.#pools.all().filter((pool) => {
      const isUnconfirmed = this.#unconfirmed.has(pool.id) && pool.addressSpace === 'local';
      return isUnconfirmed && !inUse.subnets.includes(pool.cidr.text) && !this.#isUsedBySwarm(pool);
    });
    return {
      addresses: addresses.map(({ address, holders }) => ({ address, poolId: holders.local! })),
      pools,
    };
  }

  /**
   * Returns whether a swarm manager has allocated addresses from a subnet that networks of earlier versions share
   * (shared-pools.ts).
   */
  #isUsedBySwarm(pool: Pool): boolean {
    const holders = [...this.#pools.blockOf(pool).heldBy()];
    return this.#pools.isShared(pool) && holders.some(([, { global }]) => global !== undefined);
  }
}
