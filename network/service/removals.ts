/**
 * Decides when an unused service is removed, so that its virtual address returns to the subnet. A service is unused
 * when nothing "declares" it any more: no container label, no `weir service create`, no task of Docker Swarm and no
 * other cluster.
 *
 * An ordinary service keeps its address for a day, so that it has the same one when its containers are created again.
 * It is removed earlier if its subnet runs out of addresses. The services of a removed network, and those of Docker
 * Swarm (`isVirtual`), are removed at once. `known` has all stored services.
 */
import type { Clock } from '../../base/core/index.ts';
import type { Networks } from './contract.ts';
import type { Declarations } from './declarations.ts';
import { isVirtual, type KnownService, type KnownServices } from './known-services.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

const KEPT_MS = 24 * 60 * 60 * 1_000;

export interface RemovalsOptions {
  known: KnownServices;
  declared: Declarations;
  networks: Networks;
  clock: Clock;
  /** Whether all containers have joined after the start of the agent. */
  isOpen: () => boolean;
  remove: (service: ServiceRef) => Promise<void>;
}

export class Removals {
  readonly #options: RemovalsOptions;
  readonly #unused: UnusedServices;

  constructor(options: RemovalsOptions) {
    this.#options = options;
    this.#unused = new UnusedServices(options.clock);
  }

  /** Notes that the last container of a service has left. */
  addUnused(service: ServiceRef): void {
    this.#unused.add(service);
  }

  /** Removes the services of networks that do not exist any more. */
  async gone(): Promise<void> {
    const { known, declared, networks } = this.#options;
    const isGone = ({ networkId }: ServiceRef): boolean => networks.find(networkId) === undefined;
    for (const definition of declared.definitions.all().filter(isGone))
      await declared.definitions.delete(definition);
    await this.#removeAll(known.all().filter(isGone));
    await this.ended();
  }

  /** Removes services that nothing has declared for a day. */
  expired(): Promise<void> {
    return this.#removeAll(this.#unused.expired(this.#undeclared()));
  }

  /**
   * Removes services of Docker Swarm without tasks. Docker may assign their virtual address to another service or
   * container at once. Also removes undeclared services that have no address to keep.
   */
  ended(): Promise<void> {
    return this.#removeAll(
      this.#undeclared().filter((each) => isVirtual(each) || each.addresses.length === 0),
    );
  }

  /**
   * Removes the Swarm services whose virtual address is among the `addresses` of a new container. Docker has removed
   * these services, but their tasks are still stopping.
   */
  ofAddresses(addresses: readonly string[]): Promise<void> {
    const owners = addresses.flatMap((address) => this.#options.known.at(address) ?? []);
    return this.#removeAll(owners.filter(isVirtual));
  }

  /**
   * Removes the service of a subnet that is unused for the longest time, or else one that only other clusters declare.
   * Resolves to false if there is none.
   */
  async oldest(subnet: string): Promise<boolean> {
    const { known, networks, remove } = this.#options;
    const isInSubnet = ({ networkId }: ServiceRef): boolean =>
      networks.find(networkId)?.pools.includes(subnet) === true;
    const service =
      this.#unused.oldest(this.#undeclared().filter(isInSubnet)) ??
      known
        .all()
        .findLast((each) => each.cluster !== undefined && each.addresses.length > 0 && isInSubnet(each));
    if (service !== undefined) await remove(service);
    return service !== undefined;
  }

  async #removeAll(services: readonly KnownService[]): Promise<void> {
    for (const service of services) await this.#options.remove(service);
  }

  /** Returns the services that nothing declares. Returns none until all containers have joined after a restart. */
  #undeclared(): KnownService[] {
    const { known, declared, isOpen } = this.#options;
    const isDeclared = (service: KnownService): boolean =>
      declared.portsOf(service).length > 0 || service.ports.some((port) => declared.peers.has(service, port));
    return isOpen() ? known.all().filter((service) => !isDeclared(service)) : [];
  }
}

/**
 * Records since when services are unused, so that they can be removed. Otherwise names that change with each deployment
 * would use up the subnet. The times are not stored; after a restart they begin with the start of the agent.
 */
export class UnusedServices {
  readonly #clock: Clock;
  readonly #since = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Notes that the last container of a service has left. */
  add(service: ServiceRef): void {
    this.#since.set(serviceKey(service), this.#clock.now());
  }

  /** Returns the services that nothing has declared for a day. `unused` are all services that nothing declares now. */
  expired(unused: readonly KnownService[]): KnownService[] {
    const keys = new Set(unused.map(serviceKey));
    for (const key of this.#since.keys()) if (!keys.has(key)) this.#since.delete(key);
    for (const service of unused) if (!this.#since.has(serviceKey(service))) this.add(service);
    return unused.filter((service) => this.#clock.now() - this.#unusedSince(service) >= KEPT_MS);
  }

  /** Returns the one that has been unused for the longest time. */
  oldest(unused: readonly KnownService[]): KnownService | undefined {
    return unused.toSorted((a, b) => this.#unusedSince(a) - this.#unusedSince(b))[0];
  }

  /** Returns when a service lost its last container. Services from before the start of the agent are the oldest. */
  #unusedSince(service: ServiceRef): number {
    return this.#since.get(serviceKey(service)) ?? 0;
  }
}
