/**
 * When the user removes a cluster-wide network on one host, the cluster must keep it if another host still has
 * containers on it, running or not. So each host records in the cluster's etcd which networks it uses, and `hostsUsing`
 * reads that.
 *
 * The record is a "claim" (cluster/claims/claims.ts), which stays while the host is switched off. Claims normally
 * reserve ranges of addresses or numbers, so the claimed thing is called a "range". Here it is a text such as "network
 * app".
 */
import type { Claims } from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { ConfiguredContainers } from '../../../network/endpoint/index.ts';
import type { ClusterContainers } from '../containers/containers.ts';

/** The prefix of the claimed range, which is followed by the network's name. */
const RANGE = 'network ';

interface Network {
  id: string;
  name: string;
}

export class NetworkUsers {
  readonly #claims: Claims;
  readonly #datapath: Pick<Datapath, 'endpoints'>;
  readonly #containers: Pick<ConfiguredContainers, 'networks'> | undefined;
  /** Whether the last `update` had to read Docker's files of containers. No event reports changes of these files. */
  #readsFiles = false;

  constructor(
    claims: Claims,
    datapath: Pick<Datapath, 'endpoints'>,
    containers?: Pick<ConfiguredContainers, 'networks'>,
  ) {
    this.#claims = claims;
    this.#datapath = datapath;
    this.#containers = containers;
  }

  /** Whether a container of this host, running or not, is configured with this network. */
  isUsedHere(network: Network): boolean {
    return isAmong(network, this.#containers?.networks());
  }

  /**
   * Returns what `update` depends on beside networks and endpoints, as text. The caller compares it with the previous
   * result, to know when `update` is due.
   */
  configured(): string {
    return this.#readsFiles ? [...(this.#containers?.networks() ?? [])].join() : '';
  }

  /** Claims those of `networks` that this host uses, and releases all others. Rejects if a change cannot be stored. */
  async update(networks: readonly Network[]): Promise<void> {
    const active = new Set(this.#datapath.endpoints.list().map(({ networkId = '' }) => networkId));
    // The files of all containers are read only if some network has no endpoint.
    this.#readsFiles = !networks.every(({ id }) => active.has(id));
    const configured = this.#readsFiles ? this.#containers?.networks() : active;
    if (configured === undefined) return;
    const used = networks.filter((network) => isAmong(network, configured)).map(({ name }) => RANGE + name);
    for (const range of this.#claims.ranges(RANGE))
      if (!used.includes(range)) await this.#claims.release(range);
    for (const range of used)
      // All hosts claim the range with the same constant value, so any number of them can hold it together.
      if (!this.#claims.isShared(range, 'used')) await this.#claims.share(range, 'used');
  }
}

/** Returns the other hosts that use a network. Rejects if the shared store is not reachable. */
export async function hostsUsing(
  { claims, containers }: { claims: Claims; containers: Pick<ClusterContainers, 'others'> },
  name: string,
): Promise<string[]> {
  // Running containers count too, because hosts of earlier versions publish only these, and no claims.
  const running = [...containers.others].filter(([, { network }]) => network === name);
  const hosts = running.map(([key]) => key.slice(0, key.indexOf('/')));
  return [...new Set([...hosts, ...(await claims.otherOwners(RANGE + name))])].toSorted();
}

function isAmong({ id, name }: Network, configured: ReadonlySet<string> = new Set()): boolean {
  return configured.has(id) || configured.has(name);
}
