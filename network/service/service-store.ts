/**
 * Decides which services get a virtual address on this host, and which of their ports are stored. `known`
 * (known-services.ts) then stores the service and reserves the address. `declared` has the ports that labels, commands
 * and other clusters ("peers") ask for now.
 *
 * Not every service gets an address. The addresses of a cluster-wide network come from a slice
 * (cluster/claims/slices.ts). A host that does not use the network takes no slice. So on that host, the network's
 * services have no virtual address, and work only through their published ports.
 */
import { describeError, type Log, UserError } from '../../base/core/index.ts';
import type { Networks } from './contract.ts';
import type { Declarations } from './declarations.ts';
import { isOwn, type KnownPort, type KnownServices } from './known-services.ts';
import { isSamePort } from './peer-ports.ts';
import type { Removals } from './removals.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

export interface ServiceStoreOptions {
  known: KnownServices;
  declared: Declarations;
  removals: Removals;
  networks: Networks;
  /** Whether this host has a slice of the network's subnets. */
  hasSubnets: (networkId: string) => boolean;
  log: Log;
}

export class ServiceStore {
  readonly #options: ServiceStoreOptions;

  constructor(options: ServiceStoreOptions) {
    this.#options = options;
  }

  /**
   * Stores a service, and returns whether it is new. With `mustHaveAddresses`, it gets addresses even if this host does
   * not use its network. If its subnet is full, it gets the address of an unused service. Stored ports that are not in
   * `ports` stay if another cluster still has them.
   */
  set(service: ServiceRef, ports: readonly KnownPort[], mustHaveAddresses = false): Promise<boolean> {
    const { known, declared } = this.#options;
    const before = known.find(serviceKey(service));
    const kept = (isOwn(before) ? before.ports : []).filter(
      (port) => declared.peers.has(service, port) && !ports.some((each) => isSamePort(each, port)),
    );
    return this.setOnly(service, [...ports, ...kept], mustHaveAddresses);
  }

  /** Does the same as `set`, but keeps no former ports. */
  async setOnly(
    service: ServiceRef,
    ports: readonly KnownPort[],
    mustHaveAddresses = false,
  ): Promise<boolean> {
    const { known, declared, networks, removals } = this.#options;
    const virtual = declared.swarm.addressesOf(service);
    try {
      return await known.set(service, ports, {
        virtual,
        needsAddresses: mustHaveAddresses || this.isUsed(service),
      });
    } catch (error) {
      const [subnet = ''] = networks.find(service.networkId)?.pools ?? [];
      const isFull = error instanceof UserError && error.code === 'POOL_EXHAUSTED';
      if (!isFull || !(await removals.oldest(subnet))) throw error;
      return this.setOnly(service, ports, mustHaveAddresses);
    }
  }

  /**
   * Stores the ports that are now declared for each service, and notes a service without any as unused. A failure is
   * only logged: the next container that declares the service repeats the write.
   */
  async setPorts(services: readonly ServiceRef[]): Promise<void> {
    const { declared, removals, log } = this.#options;
    try {
      for (const service of services) {
        const ports = declared.portsOf(service);
        if (ports.length > 0 || this.#isOnPeers(service)) await this.set(service, ports);
        else removals.addUnused(service);
      }
    } catch (error) {
      log.warn('cannot store the ports of a service', { reason: describeError(error) });
    }
  }

  /** Returns the services without addresses on networks that this host uses now. */
  lackingAddresses(): ServiceRef[] {
    return this.#options.known
      .all()
      .filter((each) => isOwn(each) && each.addresses.length === 0 && this.isUsed(each));
  }

  /** Whether this cluster has declared a service, and another one still has a port of it. */
  #isOnPeers(service: ServiceRef): boolean {
    const { known, declared } = this.#options;
    const found = known.find(serviceKey(service));
    return isOwn(found) && found.ports.some((port) => declared.peers.has(service, port));
  }

  /**
   * Whether this host uses the network of a service. It does if one of its containers is on it, or if a command has
   * defined a service there and the host has a slice.
   */
  isUsed({ networkId }: ServiceRef): boolean {
    const { declared, hasSubnets } = this.#options;
    if (declared.members.hasLocal(networkId)) return true;
    return declared.definitions.all().some((each) => each.networkId === networkId) && hasSubnets(networkId);
  }
}
