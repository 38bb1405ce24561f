/**
 * Lets containers use the services (load balancers) of other clusters. In a mesh, the peers report their services, and
 * this file applies the reports.
 *
 * If this cluster has the same service, their backends are added to it. If only another cluster has a service, say
 * `web`, it is created here with an address and the DNS name `web.weir`. It does not get the plain name `web`.
 *
 * `declared` has what labels, commands and peers ask for now. `known` has the services that are stored with their
 * addresses; there, `cluster` is set for a service that exists only because of that peer.
 */
import { UserError } from '../../base/core/index.ts';
import type { Declarations } from './declarations.ts';
import type { KnownService, KnownServices } from './known-services.ts';
import type { PeerPort } from './peer-ports.ts';
import type { ServiceStore } from './service-store.ts';
import type { ServiceWriter } from './service-writer.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';

/**
 * @limit services | services that another cluster of a mesh declares and this cluster does not, counted for each other
 * cluster | Further services of that cluster get no address here, and `weir status` warns. To use one, declare it here
 * too with `weir service create`.
 */
const MAX_SERVICES = 64;

export interface PeerServicesOptions {
  known: KnownServices;
  declared: Declarations;
  store: ServiceStore;
  writer: ServiceWriter;
  /** Whether all containers have joined after the start of the agent. */
  isOpen: () => boolean;
  /** Runs a task while no other change runs. */
  change: (task: () => Promise<void>) => Promise<void>;
  remove: (service: ServiceRef) => Promise<void>;
}

export class PeerServices {
  readonly #options: PeerServicesOptions;

  constructor(options: PeerServicesOptions) {
    this.#options = options;
  }

  /** Replaces the ports that a cluster has for a service. If the service exists, they are in effect when it returns. */
  set(service: ServiceRef, cluster: string, ports: readonly PeerPort[]): void {
    const { declared, writer } = this.#options;
    if (declared.peers.set(service, cluster, ports)) writer.update(service);
  }

  /** Whether `settle` must create the service, give it an address, or update its ports. */
  isDue(service: ServiceRef): boolean {
    const { known, declared, store, isOpen } = this.#options;
    const [before, ports] = [known.find(serviceKey(service)), declared.peers.portsOf(service)];
    if (!isOpen() || ports.length === 0) return false;
    if (before === undefined) return declared.portsOf(service).length === 0;
    if (before.cluster === undefined) return false;
    if (before.addresses.length === 0 && store.isUsed(service)) return true;
    return (
      ports.length !== before.ports.length || !before.ports.every((port) => declared.peers.has(service, port))
    );
  }

  /**
   * Creates a service that only other clusters declare, or updates its ports. Rejects with UserError SERVICE_INVALID at
   * the limit, and also if no address is free.
   */
  settle(service: ServiceRef): Promise<void> {
    const { known, declared, store, writer, change } = this.#options;
    return change(async () => {
      if (!this.isDue(service)) return;
      const before = known.find(serviceKey(service));
      const ports = declared.peers.portsOf(service);
      const cluster = before?.cluster ?? (await this.#clusterWithRoom(declared.peers.clustersOf(service)));
      await known.set(service, ports, { virtual: undefined, needsAddresses: store.isUsed(service), cluster });
      writer.update(service);
      if (!before?.addresses.length && store.isUsed(service)) writer.updateNames();
    });
  }

  /** Removes the services of clusters that are no longer connected. `isConnected` takes the name of a cluster. */
  async removeFormer(isConnected: (cluster: string) => boolean): Promise<void> {
    const { known, isOpen, change, remove } = this.#options;
    const former = (): KnownService[] =>
      known
        .all()
        .filter(
          (each) => each.cluster !== undefined && !isConnected(each.cluster) && this.#isUndeclared(each),
        );
    if (!isOpen() || former().length === 0) return;
    await change(async () => {
      for (const service of former()) await remove(service);
    });
  }

  /** Whether no other cluster declares the service any more. */
  #isUndeclared(service: ServiceRef): boolean {
    return this.#options.declared.peers.clustersOf(service).length === 0;
  }

  /**
   * Returns the first of the clusters that is below its limit of services. A service that a cluster no longer declares
   * still counts, and is removed when a new one needs the room.
   */
  async #clusterWithRoom(clusters: readonly string[]): Promise<string> {
    const { known, remove } = this.#options;
    for (const cluster of clusters) {
      const created = known.all().filter((each) => each.cluster === cluster);
      if (created.length < MAX_SERVICES) return cluster;
      const abandoned = created.find((each) => this.#isUndeclared(each));
      if (abandoned === undefined) continue;
      await remove(abandoned);
      return cluster;
    }
    throw new UserError(
      'SERVICE_INVALID',
      `${MAX_SERVICES} services that only that cluster declares exist already; declare this one with \`weir service create\``,
    );
  }
}
