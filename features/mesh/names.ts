/**
 * Lets containers find those of any cluster of a mesh by DNS, as NAME.CLUSTER.weir. For example, `api.us.weir` resolves
 * to the addresses of `api` in the cluster `us`. One `ClusterNames` maintains the names of one cluster. The datapath
 * answers the names that fit into its map, and the agent answers the rest with `resolve`. The time that a change takes
 * does not depend on the number of containers.
 *
 * A name resolves only for clients in its network group.
 */
import { describeError, ipFamily } from '../../base/core/index.ts';
import type { NameMap } from '../../network/datapath/index.ts';
import { listShortNames } from '../multi-host/index.ts';
import { readDeclaration } from './declaration.ts';
import type { PeerContainer } from './peer-view.ts';

/**
 * @limit DNS | [mesh names](mesh.md#names) such as `api.us.weir` that the datapath can answer | The limit is divided
 * equally among the clusters of the mesh, including this one. A cluster's further names resolve only for Docker's
 * containers, and their first lookup needs the agent. `weir status` warns.
 */
const MAX_NAMES = 24_000;
/**
 * @limit DNS | mesh names such as `api.us.weir` for one container: one for each of its services, its own name, and each
 * alias | Its further aliases do not resolve as `ALIAS.CLUSTER.weir`.
 */
const MAX_OF_CONTAINER = 64;
const VALID = /^[\w-]{1,63}(\.[\w-]{1,63})*$/;
const MAX_LENGTH = 253;

export interface ClusterNamesOptions {
  cluster: string;
  /** True for another cluster, and false for this host's own. */
  isOfPeer: boolean;
  names: Pick<NameMap, 'setMesh'>;
}

export interface Named {
  container: Pick<PeerContainer, 'name' | 'aliases' | 'labels' | 'backend'>;
  /** The network group of the container's network. A name resolves only for clients in that group. */
  group: number;
  /** Whether its host does not answer. */
  isLost: boolean;
}

interface Name {
  name: string;
  group: number;
  /** The addresses of reachable containers by IP version, and in `lost` those whose host does not answer. */
  addresses: Record<4 | 6 | 'lost', Set<string>>;
}

export class ClusterNames {
  readonly #options: ClusterNamesOptions;
  readonly #domain: string;
  /** The names by "GROUP NAME", where GROUP is the number of the network group. */
  readonly #names = new Map<string, Name>();
  readonly #namesByAddress = new Map<string, Name[]>();
  readonly #changed = new Set<Name>();
  /** The names that the datapath's map has. */
  readonly #written = new Set<Name>();
  /** The names that do not fit into this cluster's share of the datapath's map. */
  readonly #omitted = new Set<Name>();
  /** The number of names that this cluster may have in the datapath's map: its equal part of `MAX_NAMES`. */
  #maxWritten = MAX_NAMES;
  #failure: string | undefined;

  constructor(options: ClusterNamesOptions) {
    this.#options = options;
    this.#domain = `.${options.cluster.toLowerCase()}.weir`;
  }

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  get problem(): string | undefined {
    const { cluster } = this.#options;
    if (this.#failure !== undefined) return `cannot update the names of cluster ${cluster}: ${this.#failure}`;
    if (this.#omitted.size === 0) return undefined;
    return `cluster ${cluster} has more than ${this.#maxWritten} names: ${this.#omitted.size} resolve only for containers of Docker, while the agent runs`;
  }

  /**
   * Returns the addresses of the reachable containers with this name. Returns null if the name does not exist, and
   * undefined if it does not end with this cluster's ".CLUSTER.weir".
   */
  resolve(name: string, group: number): string[] | null | undefined {
    if (!name.endsWith(this.#domain)) return undefined;
    const { addresses } = this.#names.get(`${group} ${name}`) ?? {};
    return addresses === undefined ? null : [...addresses[4], ...addresses[6]];
  }

  /** Sets the container that has an address, or none. `flush` writes the change. */
  set(address: string, named: Named | undefined): void {
    const before = this.#namesByAddress.get(address) ?? [];
    const names = named === undefined ? [] : this.#meshNames(named);
    const kind = named?.isLost ? 'lost' : ipFamily(address);
    for (const name of before)
      for (const each of [4, 6, 'lost'] as const)
        if (each !== kind || !names.includes(name)) name.addresses[each].delete(address);
    for (const name of names) name.addresses[kind].add(address);
    for (const name of [...before, ...names]) this.#changed.add(name);
    if (names.length > 0) this.#namesByAddress.set(address, names);
    else this.#namesByAddress.delete(address);
  }

  /**
   * Recomputes this cluster's share of the names, and marks those that must be added or removed. `clusters` is the
   * number of clusters that share the map.
   */
  review(clusters: number): void {
    this.#maxWritten = Math.floor(MAX_NAMES / clusters);
    const excess = this.#written.size > this.#maxWritten ? [...this.#written].slice(this.#maxWritten) : [];
    for (const name of excess) {
      this.#written.delete(name);
      this.#changed.add(name);
    }
    let room = this.#maxWritten - this.#written.size;
    for (const name of this.#omitted) {
      if (room-- <= 0) break;
      this.#changed.add(name);
    }
  }

  /** Writes the changed names to the datapath. After a failure, the next call continues with the rest. */
  flush(): void {
    try {
      for (const name of this.#changed) {
        this.#write(name);
        this.#changed.delete(name);
      }
      this.#failure = undefined;
    } catch (error) {
      this.#failure = describeError(error);
    }
  }

  #write(item: Name): void {
    const { names, isOfPeer } = this.#options;
    const { name, group, addresses: all } = item;
    const exists = Object.values(all).some(({ size }) => size > 0);
    const isWritten = exists && (this.#written.has(item) || this.#written.size < this.#maxWritten);
    // The datapath gets one address of each family.
    const [[ip4], [ip6]] = [all[4], all[6]];
    const addresses = [ip4, ip6].filter((address) => address !== undefined);
    names.setMesh({ name, group, addresses, isOfPeer }, isWritten);
    this.#written.delete(item);
    this.#omitted.delete(item);
    if (exists) (isWritten ? this.#written : this.#omitted).add(item);
    else this.#names.delete(`${group} ${name}`);
  }

  /** Returns the entries for a container's services, name and aliases, and creates those that are missing. */
  #meshNames({ container, group }: Named): Name[] {
    const declared = container.backend === undefined ? '' : readDeclaration(container.backend);
    // A string means that the container has no valid declaration of services.
    const services = typeof declared === 'string' ? [] : declared.ports.map(({ name }) => name);
    const texts = [...services, ...listShortNames(container)]
      .filter((text) => text.length + this.#domain.length <= MAX_LENGTH && VALID.test(text))
      .map((text) => text.toLowerCase() + this.#domain);
    return [...new Set(texts)].slice(0, MAX_OF_CONTAINER).map((name) => {
      const key = `${group} ${name}`;
      const known = this.#names.get(key) ?? {
        name,
        group,
        addresses: { 4: new Set(), 6: new Set(), lost: new Set() },
      };
      this.#names.set(key, known);
      return known;
    });
  }
}
