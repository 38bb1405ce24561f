/**
 * Which hosts have containers on a network of the cluster, running or not. Each of them has a claim, which stays while the
 * host is switched off.
 */
import type { Claims } from '../../../cluster/index.ts';
import type { Datapath } from '../../../network/datapath/index.ts';
import type { ConfiguredContainers } from '../../../network/endpoint/index.ts';
import type { ClusterContainers } from '../containers/containers.ts';

/** The network's name follows. */
const RANGE = 'network ';

interface Network {
  id: string;
  name: string;
}

export class NetworkUsers {
  readonly #claims: Claims;
  readonly #datapath: Pick<Datapath, 'endpoints'>;
  readonly #containers: Pick<ConfiguredContainers, 'networks'> | undefined;
  /** Whether the last `update` has had to read the files of containers, whose changes no event reports. */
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

  isUsedHere(network: Network): boolean {
    return isAmong(network, this.#containers?.networks());
  }

  /** Returns what `update` depends on beside networks and endpoints, as text. */
  configured(): string {
    return this.#readsFiles ? [...(this.#containers?.networks() ?? [])].join() : '';
  }

  /** Claims those of `networks` that this host uses, and releases all others. Rejects if a change cannot be stored. */
  async update(networks: readonly Network[]): Promise<void> {
    const active = new Set(this.#datapath.endpoints.list().map(({ networkId = '' }) => networkId));
    // only a network without endpoints needs a look at the files of all containers
    this.#readsFiles = !networks.every(({ id }) => active.has(id));
    const configured = this.#readsFiles ? this.#containers?.networks() : active;
    if (configured === undefined) return;
    const used = networks.filter((network) => isAmong(network, configured)).map(({ name }) => RANGE + name);
    for (const range of this.#claims.ranges(RANGE))
      if (!used.includes(range)) await this.#claims.release(range);
    for (const range of used)
      if (!this.#claims.isShared(range, 'used')) await this.#claims.share(range, 'used');
  }
}

/** Returns the other hosts that use a network. Rejects if the shared store is not reachable. */
export async function hostsUsing(
  { claims, containers }: { claims: Claims; containers: Pick<ClusterContainers, 'others'> },
  name: string,
): Promise<string[]> {
  // hosts of earlier versions publish only running containers
  const running = [...containers.others].filter(([, { network }]) => network === name);
  const hosts = running.map(([key]) => key.slice(0, key.indexOf('/')));
  return [...new Set([...hosts, ...(await claims.otherOwners(RANGE + name))])].toSorted();
}

function isAmong({ id, name }: Network, configured: ReadonlySet<string> = new Set()): boolean {
  return configured.has(id) || configured.has(name);
}
