/**
 * Lets containers of Docker and of other runtimes, such as Podman, find each other by name on a shared network.
 * Docker's DNS server knows only Docker's containers, and answers only them. So when a network has a container of
 * another runtime, this file writes the names and aliases of all its containers on this host to `nameMap`, each also as
 * NAME.NETWORK. From that map, the datapath answers DNS queries.
 *
 * `lacksResolver` marks the endpoints of other runtimes. A name resolves within its network group.
 */
import { Groups, type Subsystem, type Task, withNetworkSuffix } from '../../base/core/index.ts';
import type { Endpoint, Owner } from '../../network/datapath/index.ts';
import { isPodName } from '../../base/identity/index.ts';
import { NameAddresses } from './name-addresses.ts';
import type { NamesOptions } from './options.ts';

/**
 * The interval between attempts to read the aliases of a container that Docker has not stored yet, and the limit of
 * attempts.
 */
const STARTING_MS = 100;
const MAX_ATTEMPTS = 100;

export type LocalNamesOptions = Pick<NamesOptions, 'datapath' | 'nameMap' | 'networks' | 'runtime'>;

/** What the names of one endpoint are made of. `group` is the network group in which they resolve. */
interface Named {
  group: number;
  network: string;
  container: string;
  /** The container's aliases; undefined while they are unknown. */
  aliases: string[] | undefined;
  /** How often the aliases were requested from the runtime. */
  attempts: number;
  isPod: boolean;
  /**
   * Whether the container has the DNS search domain "weir", so that NAME.weir also answers NAME. Containers of other
   * runtimes get that domain if they have any other search domain.
   */
  isSearching: boolean;
}

export class LocalNames {
  readonly #options: LocalNamesOptions;
  readonly #named = new Map<Endpoint, Named>();
  readonly #addresses = new NameAddresses();
  /**
   * The endpoints that the next update looks at: those that have changed, and those whose aliases are still unknown.
   */
  readonly #due = new Set<Endpoint>();
  /** The endpoints of other runtimes, by the ID of their network. */
  readonly #ofOtherRuntimes = new Groups<string, Endpoint>();
  /** The networks that needed names at the last update, as JSON. If they change, all endpoints are looked at again. */
  #networks = '[]';

  constructor(options: LocalNamesOptions) {
    this.#options = options;
    const { endpoints } = options.datapath;
    for (const endpoint of endpoints.list()) this.#noteChange(endpoint);
    endpoints.onChange.add((endpoint) => this.#noteChange(endpoint));
  }

  /** Whether any endpoint has names, or any change is still to be written. */
  get isUsed(): boolean {
    return this.#named.size > 0 || !this.#addresses.isWritten;
  }

  /**
   * Writes the changes to the datapath. Returns whether some aliases are still unknown. If it throws MapFullError, the
   * next call continues.
   */
  update(): boolean {
    const { nameMap } = this.#options;
    const networks = this.#namedNetworks();
    for (const endpoint of this.#due) {
      const isWanted = this.#exists(endpoint) && networks.has(endpoint.networkId ?? '');
      const named = isWanted ? this.#describe(endpoint) : undefined;
      this.#replace(endpoint, named);
      if (named === undefined || !awaitsAliases(named)) this.#due.delete(endpoint);
    }
    nameMap.setPodGroups(this.#groupsWith('isPod'));
    nameMap.setSearchGroups(this.#groupsWith('isSearching'));
    this.#addresses.writeChanges((name) => nameMap.setLocal(name));
    return this.#due.size > 0;
  }

  /** Returns the network groups in which a named endpoint has this property. */
  #groupsWith(property: 'isPod' | 'isSearching'): number[] {
    const groups = new Set<number>();
    for (const named of this.#named.values()) if (named[property]) groups.add(named.group);
    return [...groups].toSorted((a, b) => a - b);
  }

  #exists(endpoint: Endpoint): boolean {
    return this.#options.datapath.endpoints.get(endpoint.key) === endpoint;
  }

  /** Notes that an endpoint was added, changed or removed, so that the next update looks at it. */
  #noteChange(endpoint: Endpoint): void {
    const exists = this.#exists(endpoint);
    if (exists && endpoint.owner?.lacksResolver === true)
      this.#ofOtherRuntimes.add(endpoint.networkId, endpoint);
    else this.#ofOtherRuntimes.delete(endpoint.networkId, endpoint);
    if (exists || this.#named.has(endpoint)) this.#due.add(endpoint);
    else this.#due.delete(endpoint);
  }

  /** Returns the IDs of the networks whose group has a container of another runtime. */
  #namedNetworks(): Set<string> {
    const { datapath, networks } = this.#options;
    const groups = new Set(this.#ofOtherRuntimes.keys().map((id) => networks.find(id)?.group));
    const found = groups.size === 0 ? [] : networks.list().filter(({ group }) => groups.has(group));
    const text = JSON.stringify(found.map(({ id, name }) => [id, name]));
    if (text !== this.#networks) for (const endpoint of datapath.endpoints.list()) this.#due.add(endpoint);
    this.#networks = text;
    return new Set(found.map(({ id }) => id));
  }

  /**
   * Returns what an endpoint's names are made of: the same object if nothing has changed, and undefined while the
   * container or its network is unknown.
   */
  #describe(endpoint: Endpoint): Named | undefined {
    const { networkId: id = '', owner } = endpoint;
    const { name: network, group = 0 } = this.#options.networks.find(id) ?? {};
    if (network === undefined || !owner?.containerId) return undefined;
    const known = this.#named.get(endpoint);
    if (isCurrent(known, owner.containerName, network)) return known;
    const aliases = this.#options.runtime.aliasesOf(owner.containerId, { id, name: network });
    const attempts = (known?.attempts ?? 0) + 1;
    return {
      group,
      network,
      container: owner.containerName,
      aliases,
      attempts,
      isPod: owner.isPod === true,
      isSearching: this.#isSearching(owner),
    };
  }

  #isSearching({ lacksResolver, isPod, containerId }: Owner): boolean {
    return (
      lacksResolver === true &&
      isPod !== true &&
      this.#options.runtime.searchDomainsOf(containerId).length > 0
    );
  }

  /** Replaces the names of an endpoint in memory by those of `next`, or removes them. `update` writes the result. */
  #replace(endpoint: Endpoint, next: Named | undefined): void {
    const known = this.#named.get(endpoint);
    if (known === next) return;
    if (known !== undefined)
      this.#changeAddresses(known, (all) => all.filter((address) => !endpoint.addresses.includes(address)));
    this.#named.delete(endpoint);
    if (next === undefined) return;
    this.#named.set(endpoint, next);
    this.#changeAddresses(next, (all) => [...all, ...endpoint.addresses]);
  }

  #changeAddresses(named: Named, change: (addresses: readonly string[]) => string[]): void {
    for (const name of containerNames(named)) this.#addresses.change(named.group, name, change);
  }
}

function isCurrent(known: Named | undefined, container: string, network: string): boolean {
  return known?.container === container && known.network === network && !awaitsAliases(known);
}

/** Whether the aliases are still unknown, and should be requested again. */
function awaitsAliases({ aliases, attempts }: Named): boolean {
  return aliases === undefined && attempts < MAX_ATTEMPTS;
}

function containerNames({ container, aliases = [], network }: Named): Set<string> {
  const names = [container, ...aliases].filter((name) => !isPodName(name));
  return new Set(withNetworkSuffix(names, network));
}

/**
 * Opens the subsystem, which gives a container its names when its endpoint becomes active. Open it before anything is
 * restored.
 */
export function openLocalNames(options: LocalNamesOptions & Pick<NamesOptions, 'supervisor'>): Subsystem {
  const { datapath, nameMap, supervisor } = options;
  const names = new LocalNames(options);
  let task: Task | undefined;
  // Keep the names that the previous agent has written, until these are restored.
  nameMap.pause();
  datapath.onActivated.add(async () => {
    try {
      if (names.update()) task?.wake();
    } catch {
      task?.wake(); // The task retries, and reports the error.
    }
  });
  datapath.onRemoving.add(() => names.isUsed && queueMicrotask(() => task?.wake()));
  const run = (): number | undefined => (names.update() ? STARTING_MS : undefined);
  return {
    serve: () => {
      task = supervisor.start({ name: 'update the names of containers', run });
    },
    close: () => task?.stop(),
  };
}
