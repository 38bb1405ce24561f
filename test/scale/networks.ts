/** Docker's networks on a simulated host. */
import type { DockerNetworkSpec, NetworkSpecs } from '../../network/endpoint/index.ts';
import type { Networks } from '../../network/endpoint/index.ts';
import type { Ipam } from '../../ipam/index.ts';

export const NETWORK = 'shop';

export class SimulatedNetworks implements Pick<NetworkSpecs, keyof NetworkSpecs> {
  readonly #specs = new Map<string, DockerNetworkSpec>();
  readonly #networks: Networks;
  readonly #ipam: Ipam;
  /** Pool that containers get their addresses from. */
  pool = '';

  constructor(networks: Networks, ipam: Ipam) {
    this.#networks = networks;
    this.#ipam = ipam;
  }

  async read(id: string): Promise<DockerNetworkSpec> {
    return this.#specs.get(id)!;
  }

  async create(spec: DockerNetworkSpec): Promise<string> {
    const id = `${spec.Name}-1`;
    const subnet = spec.IPAM.Config[0]?.Subnet ?? '';
    const request = { addressSpace: 'local', subnet, range: '', ipv6: false };
    const { id: pool, cidr } = await this.#ipam.requestPool(request);
    this.pool = pool;
    this.#specs.set(id, spec);
    const options = { isolation: 'network', ports: 'publish', isSpanned: true } as const;
    await this.#networks.create({ id, internal: false, options, pools: [cidr], gateways: {} });
    await this.#networks.setName(id, spec.Name);
    return id;
  }

  async overlapping(): Promise<string[]> {
    return [];
  }

  async remove(id: string): Promise<void> {
    await this.#networks.remove(id);
    this.#specs.delete(id);
  }
}
