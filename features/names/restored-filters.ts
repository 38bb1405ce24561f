/**
 * Keeps a restart of the agent from stalling on a host with many containers.
 *
 * weir has BPF programs, the "filters", in each container's network namespace, which copy the answers of Docker's DNS
 * server (served-container.ts). After a restart, docker-dns.ts attaches them again, and has to enter each namespace for
 * that. This file spreads that work over several of its updates. It postpones only containers that keep Docker's
 * server, whose filters from the previous process work meanwhile. A `Client` is a container, identified by one of its
 * network endpoints.
 */
import type { Client } from './served-container.ts';

/** The number of containers whose filters one update renews. They take about 10 ms. */
export const AT_ONCE = 32;

type Renewed = Pick<Client, 'endpointId' | 'needsResolver'>;

export class RestoredFilters {
  /** The IDs of the restored endpoints whose filters are not renewed yet. */
  readonly #notRenewed: Set<number>;

  /** `endpoints` are those of the previous process. */
  constructor(endpoints: readonly Pick<Client, 'endpointId'>[]) {
    this.#notRenewed = new Set(endpoints.map(({ endpointId }) => endpointId));
  }

  /** Returns the clients that have to wait for a later update. All others count as renewed. */
  postpone<Each extends Renewed>(clients: readonly Each[]): Set<Each> {
    const postponable = clients.filter(
      ({ endpointId, needsResolver }) => !needsResolver && this.#notRenewed.has(endpointId),
    );
    const postponed = new Set(postponable.slice(AT_ONCE));
    for (const client of clients) if (!postponed.has(client)) this.#notRenewed.delete(client.endpointId);
    return postponed;
  }
}
