/**
 * Only Docker resolves the names of its containers, and only for them. So on a network with a container of another
 * runtime, the datapath gets the names and aliases of all containers of this host, each also as NAME.NETWORK.
 */
import type { Subsystem, Task } from '../../base/core/index.ts';
import type { Endpoint, Owner, ServiceName } from '../../network/datapath/index.ts';
import { isPodName } from '../../base/identity/index.ts';
import type { NamesOptions } from './options.ts';

/** Time between attempts to read the aliases of a container that Docker has not stored yet, and their number. */
const STARTING_MS = 100;
const MAX_ATTEMPTS = 100;

export type LocalNamesOptions = Pick<NamesOptions, 'datapath' | 'networks' | 'runtime'>;

interface Named {
  group: number;
  network: string;
  container: string;
  /** Undefined while they are unknown. */
  aliases: string[] | undefined;
  attempts: number;
  /** Whether it has the search domain "weir", as containers of other runtimes do if they have any other. */
  isSearching: boolean;
}

export class LocalNames {
  readonly #options: LocalNamesOptions;
  readonly #named = new Map<Endpoint, Named>();
  /** "GROUP NAME" → name. */
  readonly #names = new Map<string, ServiceName>();
  /** Those that the datapath does not have yet. */
  readonly #changed = new Map<string, ServiceName>();

  constructor(options: LocalNamesOptions) {
    this.#options = options;
  }

  /** Whether there is anything to remove or to repeat. */
  get isUsed(): boolean {
    return this.#named.size + this.#changed.size > 0;
  }

  /** Writes the changes. Returns whether aliases are due. Throws MapFullError, and continues with the next call. */
  update(): boolean {
    const wanted = new Map(this.#endpoints().map((endpoint) => [endpoint, this.#describe(endpoint)]));
    for (const endpoint of new Set([...this.#named.keys(), ...wanted.keys()]))
      this.#replace(endpoint, wanted.get(endpoint));
    const ofPods = [...wanted].flatMap(([{ owner }, named]) => (owner?.isPod && named ? named.group : []));
    this.#options.datapath.names.setPodGroups([...new Set(ofPods)].toSorted((a, b) => a - b));
    const searching = [...wanted.values()].flatMap((named) => (named?.isSearching ? named.group : []));
    this.#options.datapath.names.setSearchGroups([...new Set(searching)].toSorted((a, b) => a - b));
    for (const [key, name] of this.#changed) {
      this.#options.datapath.names.setLocal(name);
      this.#changed.delete(key);
    }
    return [...this.#named.values()].some(isDue);
  }

  /** Returns the endpoints of the network groups that have a container of another runtime. */
  #endpoints(): Endpoint[] {
    const { datapath, networks } = this.#options;
    const groupOf = ({ networkId = '' }: Endpoint): number | undefined => networks.find(networkId)?.group;
    const all = datapath.endpoints.list();
    const groups = new Set(all.filter(({ owner }) => owner?.lacksResolver === true).map(groupOf));
    return groups.size === 0 ? [] : all.filter((endpoint) => groups.has(groupOf(endpoint)));
  }

  /** Returns the known object if nothing has changed, and undefined while the container or its network is unknown. */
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

  #replace(endpoint: Endpoint, next: Named | undefined): void {
    const known = this.#named.get(endpoint);
    if (known === next) return;
    if (known !== undefined)
      this.#change(known, (all) => all.filter((address) => !endpoint.addresses.includes(address)));
    this.#named.delete(endpoint);
    if (next === undefined) return;
    this.#named.set(endpoint, next);
    this.#change(next, (all) => [...all, ...endpoint.addresses]);
  }

  #change(named: Named, change: (addresses: readonly string[]) => string[]): void {
    for (const name of containerNames(named)) {
      const key = `${named.group} ${name}`;
      const next = { name, group: named.group, addresses: change(this.#names.get(key)?.addresses ?? []) };
      if (next.addresses.length > 0) this.#names.set(key, next);
      else this.#names.delete(key);
      this.#changed.set(key, next);
    }
  }
}

function isCurrent(known: Named | undefined, container: string, network: string): boolean {
  return known?.container === container && known.network === network && !isDue(known);
}

function isDue({ aliases, attempts }: Named): boolean {
  return aliases === undefined && attempts < MAX_ATTEMPTS;
}

function containerNames({ container, aliases = [], network }: Named): Set<string> {
  const names = [container, ...aliases]
    .filter((name) => !isPodName(name))
    .flatMap((name) => [name, `${name}.${network}`]);
  return new Set(names.map((name) => name.toLowerCase()));
}

/** A container has its names when its endpoint is active. Must be opened before anything is restored. */
export function openLocalNames(options: LocalNamesOptions & Pick<NamesOptions, 'supervisor'>): Subsystem {
  const { datapath, supervisor } = options;
  const names = new LocalNames(options);
  let task: Task | undefined;
  datapath.names.pause();
  datapath.onActivated.add(async () => {
    try {
      if (names.update()) task?.wake();
    } catch {
      task?.wake(); // the task reports the error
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
