/** This host's containers on networks of the cluster. */
import { cidrContains, ipFamily, parseCidr } from '../../../base/core/index.ts';
import type { Endpoint } from '../../../network/datapath/index.ts';
import { networkLabel } from '../../../base/identity/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import type { SharedContainer } from './shared-container.ts';

export class OwnContainers {
  readonly #options: ClusterContainersOptions;
  readonly #aliases = new WeakMap<Endpoint, string[] | undefined>();

  constructor(options: ClusterContainersOptions) {
    this.#options = options;
  }

  isShared(networkId: string | undefined): boolean {
    return networkId !== undefined && this.#options.networks.find(networkId)?.isSpanned === true;
  }

  /** Returns the addresses that containers of this host have on networks with slices, with their subnets. */
  addresses(): { subnet: string; address: string; container: string }[] {
    const { cluster, datapath, networks } = this.#options;
    return datapath.endpoints.list().flatMap(({ addresses, networkId = '', owner }) => {
      if (!this.isShared(networkId)) return [];
      const { pools: subnets = [], isOfSwarm } = networks.find(networkId) ?? {};
      if (isOfSwarm === true) return [];
      return addresses.flatMap((address) => {
        const subnet =
          subnets.find((each) => ipFamily(each) === ipFamily(address) && cluster.slices.has(each, address)) ??
          subnets.find((each) => cidrContains(parseCidr(each), address));
        return subnet === undefined ? [] : [{ subnet, address, container: owner?.containerName ?? '' }];
      });
    });
  }

  /** Returns the addresses that a swarm's managers have given to containers of this host. */
  #addressesOfSwarm(): string[] {
    const { datapath, networks } = this.#options;
    return datapath.endpoints
      .list()
      .filter(({ networkId = '' }) => networks.find(networkId)?.isOfSwarm === true)
      .flatMap(({ addresses }) => addresses);
  }

  /** Returns the addresses of this host's containers that no other host can have. */
  #claimed(): Set<string> {
    const { slices } = this.#options.cluster;
    const claimed = this.addresses().filter(({ subnet, address }) => slices.has(subnet, address));
    return new Set([...this.#addressesOfSwarm(), ...claimed.map(({ address }) => address)]);
  }

  #meshField(networkId: string, labels: readonly string[]): Pick<SharedContainer, 'mesh'> {
    const { networks } = this.#options;
    if (networks.find(networkId)?.isMesh !== true) return {};
    const names = networks.list().flatMap(({ isMesh, name }) => (isMesh && name) ?? []);
    return { mesh: names.filter((name) => labels.includes(networkLabel(name))) };
  }

  /** Returns this host's containers by address. Omits those with an address or identity that it has not claimed. */
  records(): Map<string, SharedContainer> {
    const { datapath, networks, address, aliasesOf, backendOf } = this.#options;
    const host = address();
    const own = new Map<string, SharedContainer>();
    if (host === undefined) return own;
    const [claimed, blocks] = [this.#claimed(), this.#options.cluster.blocks];
    for (const endpoint of datapath.endpoints.list()) {
      const { key, addresses, networkId = '', owner } = endpoint;
      const network = networks.find(networkId)?.name;
      if (network === undefined || owner === undefined || !this.isShared(networkId)) continue;
      const { containerName: name, identity, labels, containerId } = owner;
      if (!blocks.has(identity, labels)) continue;
      const aliases = this.#aliases.get(endpoint) ?? aliasesOf(containerId, { id: networkId, name: network });
      this.#aliases.set(endpoint, aliases);
      const record = {
        name,
        ...(aliases && { aliases }),
        network,
        ...this.#meshField(networkId, labels),
        identity,
        labels,
        host,
        ...backendOf(containerId, key),
      };
      for (const each of addresses.filter((address) => claimed.has(address))) own.set(each, record);
    }
    return own;
  }
}
