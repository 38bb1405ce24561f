/**
 * Resolves a name to all containers that have it (its "replicas") on a network that spans several hosts. Docker's DNS
 * server knows only the containers of its own host. So if `web` runs on three hosts, Docker would return only the local
 * one. The resolver answers such a query instead (resolver/remote-names.ts), with the addresses from this file.
 *
 * `nameMap` has the names of weir's services and of containers on other hosts, by network `group`. `files` knows which
 * names Docker resolves.
 */
import { tryAddress } from '../../base/core/index.ts';
import type { Endpoint, Owner } from '../../network/datapath/index.ts';
import type { NamesOptions } from './options.ts';

interface ClusterNetwork {
  id: string;
  name: string;
  group: number;
}

export type ReplicasOptions = Pick<NamesOptions, 'datapath' | 'nameMap' | 'files' | 'networks' | 'runtime'>;

export class Replicas {
  readonly #options: ReplicasOptions;
  /**
   * The aliases of each endpoint, in lower case. They are cached, because they do not change while an endpoint exists.
   */
  readonly #aliases = new WeakMap<Endpoint, string[] | undefined>();

  constructor(options: ReplicasOptions) {
    this.#options = options;
  }

  /**
   * Returns the IDs of the containers that may resolve names of other hosts, because one of these endpoints is on a
   * network that spans hosts and has names in `nameMap`.
   */
  clients(endpoints: readonly Endpoint[]): Set<string> {
    const { nameMap: names } = this.#options;
    const clients = new Set<string>();
    for (const endpoint of endpoints) {
      const { containerId = '' } = endpoint.owner ?? {};
      const network = this.#clusterNetwork(endpoint);
      if (containerId !== '' && network && names.isUsedBy([network.group])) clients.add(containerId);
    }
    return clients;
  }

  /**
   * Returns the addresses for a container's query of NAME or NAME.NETWORK, which must be in lower case. As in Docker,
   * all addresses are from one network. Returns undefined if no other host has the name, or if a service or a container
   * on another network takes precedence. It also answers names in other clusters of a mesh, such as `api.us.weir`, with
   * null if that cluster has no such name.
   */
  of(client: Owner, name: string): readonly string[] | null | undefined {
    const networks = this.#clientNetworks(client);
    for (const network of networks) {
      const addresses = this.#addressesOn(network, client, name);
      if (addresses !== undefined) return addresses;
    }
    const { nameMap, files } = this.#options;
    const ofMesh = nameMap.ofMesh(
      name,
      networks.map(({ group }) => group),
    );
    return ofMesh === undefined || files.resolves(client.containerId, name) ? undefined : ofMesh;
  }

  /**
   * Answers a reverse lookup, such as `2.1.0.10.in-addr.arpa`, as Docker does: with NAME.NETWORK. Returns undefined unless
   * a container of another host has the address on a network of the client.
   */
  nameAt(client: Owner, reverseName: string): string | undefined {
    const { datapath, nameMap } = this.#options;
    const address = parseReverseName(reverseName);
    const remote = address === undefined ? undefined : datapath.overlay.list().get(address);
    if (address === undefined || remote === undefined) return undefined;
    const network = this.#clientNetworks(client).find(({ name, group }) =>
      nameMap.replicasOf(`${remote.name}.${name}`.toLowerCase(), group)?.includes(address),
    );
    return network && `${remote.name}.${network.name}`;
  }

  /** Returns the cluster-wide networks of a container, sorted by name. */
  #clientNetworks({ containerId }: Owner): ClusterNetwork[] {
    return this.#options.datapath.endpoints
      .list()
      .filter(({ owner }) => owner?.containerId === containerId)
      .flatMap((endpoint) => this.#clusterNetwork(endpoint) ?? [])
      .toSorted((one, other) => one.name.localeCompare(other.name));
  }

  /**
   * Returns the addresses of a name on one network, or undefined unless another host has it and nothing takes
   * precedence.
   */
  #addressesOn(network: ClusterNetwork, client: Owner, name: string): readonly string[] | undefined {
    const { datapath, nameMap, files } = this.#options;
    const suffix = `.${network.name.toLowerCase()}`;
    // `web.net` may be a container's whole name, or the container `web` on the network `net`.
    const containerNames = name.endsWith(suffix) ? [name, name.slice(0, -suffix.length)] : [name];
    const remote = containerNames.map((each) => nameMap.replicasOf(each + suffix, network.group));
    if (remote.every((addresses) => addresses === undefined)) return undefined;
    const local = datapath.endpoints
      .list()
      .filter((endpoint) => endpoint.networkId === network.id)
      .filter((endpoint) =>
        this.#replicaNames(endpoint, network).some((each) => containerNames.includes(each)),
      )
      .flatMap(({ addresses }) => addresses);
    if (local.length === 0 && nameMap.hasService(name, client.groups)) return undefined;
    if (files.resolvesOutside(client.containerId, name, network.name)) return undefined;
    return [...new Set([...local, ...remote.flatMap((addresses) => addresses ?? [])])];
  }

  #replicaNames(endpoint: Endpoint, network: ClusterNetwork): string[] {
    const { owner } = endpoint;
    if (owner === undefined) return [];
    const aliases =
      this.#aliases.get(endpoint) ??
      this.#options.runtime.aliasesOf(owner.containerId, network)?.map((alias) => alias.toLowerCase());
    this.#aliases.set(endpoint, aliases);
    return [owner.containerName.toLowerCase(), ...(aliases ?? [])];
  }

  /**
   * Returns an endpoint's network if it is cluster-wide. Swarm networks do not count: Docker knows the names of all
   * hosts there.
   */
  #clusterNetwork({ networkId: id = '' }: Endpoint): ClusterNetwork | undefined {
    const { name, group, isSpanned, isOfSwarm } = this.#options.networks.find(id) ?? {};
    const isOfCluster = isSpanned === true && isOfSwarm !== true;
    return isOfCluster && name !== undefined && group !== undefined ? { id, name, group } : undefined;
  }
}

/** Returns the address that the name of a reverse lookup stands for; undefined for any other name. */
function parseReverseName(name: string): string | undefined {
  if (!name.endsWith('.arpa')) return undefined;
  const parts = name.split('.').slice(0, -2).toReversed();
  if (name.endsWith('.in-addr.arpa')) return tryAddress(parts.join('.'));
  if (!/^([\da-f]\.){32}ip6\.arpa$/.test(name)) return undefined;
  return tryAddress(parts.join('').replaceAll(/.{4}(?!$)/g, '$&:'));
}
