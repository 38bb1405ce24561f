/**
 * Gives a cluster-wide network the same subnets on all hosts, although Docker cannot change the subnet of a network.
 *
 * A network whose address blocks all belong to hosts grows: the host that needs a block adds a subnet to the field
 * `further` of the network's record, and each host adds that to its own network.
 *
 * If two hosts create a network of one name at the same moment, each gets another subnet, because Docker does not say
 * the name in time. One of them publishes its network. The other cannot replace its own, since Compose may be starting
 * containers on it. So it "adopts" the cluster's subnet as a further one, and gives its containers addresses only from
 * there. The subnet that its Docker shows is then a "stand-in".
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, ipFamily, KeyedLock, UserError } from '../../../base/core/index.ts';
import type { Entry, Store } from '../../../base/kvstore/index.ts';
import { NETWORKS, type Nodes } from '../../../cluster/index.ts';
import type { Ipam } from '../../../ipam/index.ts';
import {
  type DockerNetworkSpec,
  type Endpoints,
  type Networks,
  usedSubnets,
} from '../../../network/endpoint/index.ts';
import {
  type Common,
  COPY_LABEL,
  isMesh,
  type SharedNetwork,
  specAddresses,
  specSubnets,
} from './network-record.ts';

export interface NetworkSubnetsOptions {
  shared: Store;
  networks: Networks;
  endpoints: Pick<Endpoints, 'addSubnets'>;
  ipam: Ipam;
  nodes: Pick<Nodes, 'list'>;
}

export class NetworkSubnets {
  readonly #options: NetworkSubnetsOptions;
  readonly #growing = new KeyedLock();

  constructor(options: NetworkSubnetsOptions) {
    this.#options = options;
  }

  /** Returns the record with which this host publishes a network that has these settings in Docker. */
  record(id: string, spec: DockerNetworkSpec): SharedNetwork {
    const network = this.#options.networks.get(id);
    const used = usedSubnets(network);
    const firsts = [4, 6].flatMap((family) => used.find((each) => ipFamily(each) === family) ?? []);
    const Config = network.standIns === undefined ? spec.IPAM.Config : firsts.map((Subnet) => ({ Subnet }));
    const record: SharedNetwork = { ...spec, IPAM: { ...spec.IPAM, Config }, origin: id };
    return this.#completed(id, record);
  }

  /** Whether a new network with these subnets can use those of `spec`, because its user has chosen no others. */
  canAdopt(pools: readonly string[], spec: SharedNetwork): boolean {
    const wanted = specSubnets(spec);
    const plain = { ...spec, IPAM: { ...spec.IPAM, Config: wanted.map((Subnet) => ({ Subnet })) } };
    return (
      !isMesh(spec) &&
      wanted.length === pools.length &&
      isDeepStrictEqual(specAddresses(plain), specAddresses(spec)) &&
      pools.every((subnet) => wanted.includes(subnet) || this.#options.ipam.isAutomatic(subnet))
    );
  }

  /**
   * Gives a network the subnets of the cluster's network of its name. Resolves to false if the user has chosen its
   * subnets, if it has given out addresses, or if this host cannot have the cluster's subnets.
   */
  async adopt(id: string, spec: SharedNetwork): Promise<boolean> {
    const { networks, ipam } = this.#options;
    const { pools, standIns, isMesh: isOfMesh } = networks.get(id);
    if (standIns !== undefined || isOfMesh === true || !this.canAdopt(pools, spec)) return false;
    const wanted = specSubnets(spec);
    const own = pools.filter((subnet) => !wanted.includes(subnet));
    // The one address of an unused subnet is the gateway.
    if (!own.every((subnet) => ipam.list().some((row) => row.cidr === subnet && row.allocated <= 1)))
      return false;
    try {
      for (const subnet of wanted) await this.#addToPool(id, subnet);
    } catch (error) {
      if (error instanceof UserError) return false;
      throw error;
    }
    await networks.adopt(id, { subnets: wanted, standIns: own });
    return true;
  }

  /**
   * Adds the further subnets of the cluster's network to this host's. Writes what the record lacks, as after etcd was
   * restored, or if weir 0.4.0 has published the network. Returns the problems for `weir status`.
   */
  async compare({ id, name }: Common, spec: SharedNetwork): Promise<string[]> {
    const { shared } = this.#options;
    if (!this.#isOf(id, spec)) return [];
    const problems = await this.#follow(id, spec);
    if (!isDeepStrictEqual(this.#completed(id, spec), spec)) {
      const entry = await shared.get(NETWORKS + name);
      const stored = entry?.value as SharedNetwork | undefined;
      if (entry !== undefined && stored !== undefined && this.#isOf(id, stored))
        await shared.compareAndSwap(entry.key, this.#completed(id, stored), entry.revision);
    }
    return [...problems, ...this.#hostsBehind(spec)];
  }

  /** Returns a message for each other host that has the network without one of its further subnets. */
  #hostsBehind(spec: SharedNetwork): string[] {
    const { further } = spec;
    if (further === undefined) return [];
    const [first = ''] = specSubnets(spec);
    return this.#options.nodes.list().flatMap(({ name, subnets, isLocal }) => {
      const missing = further.find((subnet) => !subnets.includes(subnet));
      if (isLocal || missing === undefined || !subnets.includes(first)) return [];
      return `${name} lacks its subnet ${missing}: see its \`weir status\``;
    });
  }

  /** Whether the network can get a further IPv4 subnet. */
  canGrow(id: string, spec: SharedNetwork): boolean {
    const { networks, ipam } = this.#options;
    const first = specSubnets(spec).find((subnet) => ipFamily(subnet) === 4);
    if (first === undefined || spec.isFixed === true || networks.find(id)?.isMesh === true) return false;
    // The record of an earlier version does not say who has chosen the subnet, so its position decides.
    return spec.IPAM.Config.every(({ IPRange }) => !IPRange) && ipam.canFollow(first);
  }

  /**
   * Gives a network an IPv4 subnet other than the `full` ones: one that another host has added, or a new one. Resolves
   * to false if it cannot grow. Rejects if the shared store is not reachable.
   */
  grow(id: string, full: readonly string[]): Promise<boolean> {
    const { shared, networks, ipam } = this.#options;
    return this.#growing.run(id, async () => {
      for (;;) {
        const entry = await this.#findRecord(id);
        if (entry === undefined) return false;
        const spec = entry.value as SharedNetwork;
        await this.#follow(id, spec);
        if (usedSubnets(networks.get(id), 4).some((subnet) => !full.includes(subnet))) return true;
        if (!this.canGrow(id, spec)) return false;
        // Of the hosts that find the network full at once, one writes its subnet. All read that in the next round.
        const isFree = await ipam.withFreeSubnet(async (subnet) => {
          const further = [...(spec.further ?? []), subnet];
          await shared.compareAndSwap(entry.key, { ...spec, further }, entry.revision);
        });
        if (!isFree) return false;
      }
    });
  }

  /**
   * Reads the cluster's record of a network. A container may need it before this host has compared the network with the
   * cluster's, and even before Docker has told its name.
   */
  async #findRecord(id: string): Promise<Entry | undefined> {
    const { shared, networks } = this.#options;
    const name = networks.find(id)?.name;
    const entries = name === undefined ? await shared.list(NETWORKS) : [await shared.get(NETWORKS + name)];
    return entries.find(
      (entry) => entry?.value !== undefined && this.#isOf(id, entry.value as SharedNetwork),
    );
  }

  /** Whether a network of this host has the first subnets of a record. */
  #isOf(id: string, spec: SharedNetwork): boolean {
    const network = this.#options.networks.find(id);
    return network !== undefined && specSubnets(spec).every((each) => usedSubnets(network).includes(each));
  }

  /** Returns a record with what only this host knows about the network. */
  #completed(id: string, spec: SharedNetwork): SharedNetwork {
    const { networks, ipam } = this.#options;
    const network = networks.get(id);
    const known = [...specSubnets(spec), ...(spec.further ?? [])];
    const missing = usedSubnets(network).filter((subnet) => !known.includes(subnet));
    const first = network.pools.find((subnet) => ipFamily(subnet) === 4);
    const isCreator = spec.origin === id && !(COPY_LABEL in spec.Labels);
    return {
      ...spec,
      ...(missing.length > 0 && { further: [...(spec.further ?? []), ...missing] }),
      ...(isCreator && first !== undefined && !ipam.isAutomatic(first) && { isFixed: true }),
    };
  }

  /** Adds the further subnets of a record to a network. Returns a message for each that this host cannot have. */
  async #follow(id: string, { further = [] }: SharedNetwork): Promise<string[]> {
    const { networks, endpoints } = this.#options;
    const problems: string[] = [];
    for (const subnet of further.filter((each) => !networks.get(id).pools.includes(each)))
      try {
        await this.#addToPool(id, subnet);
        await endpoints.addSubnets(id, [subnet]);
      } catch (error) {
        if (!(error instanceof UserError)) throw error;
        problems.push(`this host cannot have its further subnet: ${describeError(error)}`);
      }
    return problems;
  }

  #addToPool(id: string, subnet: string): Promise<void> {
    const { networks, ipam } = this.#options;
    const first = networks.get(id).pools.find((each) => ipFamily(each) === ipFamily(subnet));
    return ipam.addSubnet(first ?? '', subnet);
  }
}
