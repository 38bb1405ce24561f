/**
 * Gives each service a virtual address that stays the same while its containers come and go. A service is "declared"
 * while a container label, `weir service create` or Docker Swarm asks for it, and "known" while this file has it in the
 * store, with its addresses.
 *
 * A service stays known when nothing declares it any more, so that it has the same address when its containers are
 * created again. It is deleted, and its addresses are released, by `weir service delete`, with its network, or by
 * removals.ts, usually after a day without use.
 *
 * In the names here, `virtual` refers only to the addresses that Docker Swarm allocates for its services.
 */
import { ipFamily, parseCidr } from '../../base/core/index.ts';
import type { Addresses, Networks, PortProtocol, Records } from './contract.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

export interface KnownPort {
  port: number;
  protocol: PortProtocol;
}

export interface KnownService extends ServiceRef {
  /** The service's addresses, at most one per family. It has none on a network that only other hosts use. */
  addresses: readonly string[];
  /** The last declared ports. They refuse connections while nothing declares the service. */
  ports: readonly KnownPort[];
  /**
   * A number that increases with each new service. If several services declare a port of the host, the oldest gets it.
   */
  order?: number;
  /**
   * Set if the service exists only because another cluster of the mesh declares it: that cluster's name. The field is
   * removed once this cluster declares the service too.
   */
  cluster?: string;
}

interface Origin extends Pick<KnownService, 'cluster'> {
  /** The virtual addresses that Docker Swarm has allocated for the service, if it is one of Swarm's. */
  virtual: readonly string[] | undefined;
  needsAddresses: boolean;
}

const PREFIX = 'services/known/';

export class KnownServices {
  readonly #records: Records;
  readonly #networks: Networks;
  readonly #addresses: Addresses;
  readonly #byKey = new Map<string, KnownService>();
  readonly #byAddress = new Map<string, KnownService>();

  constructor(options: { records: Records; networks: Networks; addresses: Addresses }) {
    this.#records = options.records;
    this.#networks = options.networks;
    this.#addresses = options.addresses;
  }

  async load(): Promise<void> {
    const services = (await this.#records.list(PREFIX)).map(({ value }) => value as KnownService);
    for (const service of services.toSorted((a, b) => sortOrder(a) - sortOrder(b))) this.#add(service);
  }

  /** Returns all services in the order in which they were created. */
  all(): KnownService[] {
    return [...this.#byKey.values()];
  }

  find(key: string): KnownService | undefined {
    return this.#byKey.get(key);
  }

  at(address: string): KnownService | undefined {
    return this.#byAddress.get(address);
  }

  /**
   * Stores a service and its ports. Returns whether it is new to this cluster. It gets the addresses `virtual`, which Docker has
   * allocated, or else addresses of its own if it needs them. Durable when it resolves. Rejects with UserError
   * POOL_EXHAUSTED or SERVICE_ADDRESS.
   */
  async set(
    service: ServiceRef,
    ports: readonly KnownPort[],
    { virtual, needsAddresses, cluster }: Origin,
  ): Promise<boolean> {
    const { networkId, name } = service;
    const key = serviceKey(service);
    const before = this.#byKey.get(key);
    const reserved = reservedAddresses(before);
    const addresses = virtual ?? reserved ?? (needsAddresses ? await this.#reserve(service) : []);
    const known = {
      networkId,
      name,
      addresses,
      ports: ports.map(({ port, protocol }) => ({ port, protocol })),
      order: isOwn(before) ? sortOrder(before) : this.#nextOrder(),
      ...(cluster !== undefined && { cluster }),
    };
    if (before !== undefined && serviceText(before) === serviceText(known)) return false;
    await this.#replace(before, known);
    return !isOwn(before);
  }

  async #replace(before: KnownService | undefined, known: KnownService): Promise<void> {
    try {
      await this.#records.put(PREFIX + serviceKey(known), known);
    } catch (error) {
      if (known.addresses !== reservedAddresses(before)) await this.#release(known.addresses);
      throw error;
    }
    if (before !== undefined && before.addresses !== known.addresses) await this.#dropAddresses(before);
    // A service that so far only another cluster has declared counts as new, and moves to the end of the order. The
    // older of two services gets a contested host port, and another cluster must not influence that.
    if (!isOwn(before)) this.#byKey.delete(serviceKey(known));
    this.#add(known);
  }

  /** Removes a service and releases its addresses. Idempotent. */
  async delete(service: ServiceRef): Promise<void> {
    const key = serviceKey(service);
    const known = this.#byKey.get(key);
    if (known === undefined) return;
    await this.#records.delete(PREFIX + key);
    this.#byKey.delete(key);
    await this.#dropAddresses(known);
  }

  #nextOrder(): number {
    return Math.max(0, ...this.all().map(sortOrder)) + 1;
  }

  #add(service: KnownService): void {
    this.#byKey.set(serviceKey(service), service);
    for (const address of service.addresses) this.#byAddress.set(address, service);
  }

  /** Reserves one address of each family that the network has. */
  async #reserve(service: ServiceRef): Promise<string[]> {
    const pools = this.#networks.find(service.networkId)?.pools ?? [];
    const subnets = ([4, 6] as const).flatMap((family) => {
      const subnet = pools.find((pool) => ipFamily(parseCidr(pool).address) === family);
      return subnet === undefined ? [] : [subnet];
    });
    const addresses: string[] = [];
    try {
      for (const subnet of subnets)
        addresses.push(await this.#addresses.reserve(subnet, serviceKey(service)));
      return addresses;
    } catch (error) {
      await this.#release(addresses);
      throw error;
    }
  }

  async #dropAddresses({ addresses }: KnownService): Promise<void> {
    for (const address of addresses) this.#byAddress.delete(address);
    await this.#release(addresses);
  }

  /** Releases addresses. This has no effect on the virtual addresses that Docker has allocated. */
  async #release(addresses: readonly string[]): Promise<void> {
    for (const address of addresses) await this.#addresses.release(address);
  }
}

/** Whether a service exists, and this cluster has declared it. */
export function isOwn(service: KnownService | undefined): service is KnownService & { cluster?: undefined } {
  return service !== undefined && service.cluster === undefined;
}

/** Whether it is a service of Docker Swarm, whose addresses Docker has allocated. Only those have the protocol `any`. */
export function isVirtual({ ports }: Pick<KnownService, 'ports'>): boolean {
  return ports.some(({ protocol }) => protocol === 'any');
}

/** Returns the addresses that were reserved for a service; undefined if there are none. */
function reservedAddresses(service: KnownService | undefined): readonly string[] | undefined {
  return !service?.addresses.length || isVirtual(service) ? undefined : service.addresses;
}

function sortOrder({ order = 0 }: KnownService): number {
  return order;
}

function serviceText({ addresses, ports, cluster }: KnownService): string {
  const names = ports.map(({ port, protocol }) => `${port}/${protocol}`).sort();
  return [...addresses, ...names, cluster].join();
}
