/**
 * Creates and removes the networks that exist only in weir's store and not in Docker, called "own" networks. Containers
 * of other runtimes, such as Podman and containerd, need them on a host without Docker.
 *
 * For its networks, Docker checks the name and requests the subnets and gateways. Here this file does that itself: it
 * gets a pool from the address allocator (IPAM), and releases it with the network. It also keeps a network that Docker
 * removes while other runtimes still use it (`isLeft`), until their last container has left.
 */
import { randomBytes } from 'node:crypto';
import { ipFamily, KeyedLock, type Log, UserError } from '../../base/core/index.ts';
import type { Ipam, PoolRequest } from '../../ipam/index.ts';
import type { EndpointView } from './endpoint.ts';
import type { Endpoints } from './endpoints.ts';
import { type NetworkConditions, checkedNetworkOptions, requireConditions } from './network-options.ts';
import type { DockerNetworkSpec } from './network-specs.ts';
import { type Network, type Networks, OWN_RUNTIME } from './networks.ts';
import { isOfDocker, type NetworkOptions } from './requests.ts';

/** The network names that CNI, Podman and Docker all accept. */
const NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/;
/** The number of containers that the error NETWORK_IN_USE names. */
const MAX_NAMED = 3;

type Subnet = DockerNetworkSpec['IPAM']['Config'][number];

interface Plan {
  wanted: { family: 4 | 6; subnet: Subnet }[];
  EnableIPv6: boolean;
  options: NetworkOptions;
}

export interface OwnNetworksOptions extends NetworkConditions {
  networks: Networks;
  endpoints: Pick<Endpoints, 'list'>;
  ipam: Pick<Ipam, 'pools' | 'requestPool' | 'requestAddress' | 'releasePool'>;
  log: Log;
}

export class OwnNetworks {
  readonly #options: OwnNetworksOptions;
  readonly #changes = new KeyedLock();

  constructor(options: OwnNetworksOptions) {
    this.#options = options;
  }

  /** Returns the network that a new container gets by this name, of any runtime. */
  named(name: string): Network | undefined {
    const namesakes = this.#options.networks.list().filter((network) => network.name === name);
    return namesakes.find(({ isLeft }) => isLeft !== true) ?? namesakes[0];
  }

  /**
   * Creates a network, with free subnets where the settings name none. Durable when it resolves. Rejects with UserError
   * without changing anything.
   */
  create(spec: DockerNetworkSpec, runtime = OWN_RUNTIME): Promise<Network> {
    return this.#create(spec, runtime, this.#options);
  }

  /**
   * Like `create`, but accepts `weir.span=cluster` on a host that is in no cluster yet. The network becomes
   * cluster-wide when the host joins one.
   */
  createBeforeCluster(spec: DockerNetworkSpec): Promise<Network> {
    return this.#create(spec, OWN_RUNTIME, { ...this.#options, isClustered: true });
  }

  #create(spec: DockerNetworkSpec, runtime: string, conditions: NetworkConditions): Promise<Network> {
    return this.#change(async () => {
      const { networks, log } = this.#options;
      const { Name: name, Internal: internal } = spec;
      const { wanted, EnableIPv6, options } = await this.#plan(spec, conditions);
      try {
        const Config: Required<Pick<Subnet, 'Subnet' | 'Gateway'>>[] = [];
        const use = options.isMesh === true ? 'mesh' : 'other';
        for (const { family, subnet } of wanted)
          Config.push(await this.#allocate(subnet, { ipv6: family === 6, runtime, use }));
        const pools = Config.map(({ Subnet }) => Subnet);
        const settings = { pools, internal, options: spec.Options };
        networks.onRequest.emit(settings);
        if (options.isSpanned === true) await Promise.all(networks.onSpanRequest.emit(settings));
        const gateways = Object.fromEntries(
          Config.map(({ Gateway }) => [`ipv${ipFamily(Gateway)}`, Gateway]),
        );
        const own = { name, runtime, spec: { ...spec, EnableIPv6, IPAM: { ...spec.IPAM, Config } } };
        const id = randomBytes(32).toString('hex');
        for (const option of options.ignored ?? [])
          log.warn('network option has no effect', { network: name, option });
        return await networks.create({ id, internal, options, pools, gateways, own });
      } catch (error) {
        await this.#releaseUnused();
        throw error;
      }
    });
  }

  /** Rejects with UserError if the name is taken, or this host cannot have a network with these options. */
  async check(spec: DockerNetworkSpec): Promise<void> {
    await this.#plan(spec, this.#options);
  }

  /** Removes a network. Idempotent. Rejects with UserError NETWORK_IN_USE if it has containers. */
  remove(id: string): Promise<void> {
    return this.#change(async () => {
      const network = this.#options.networks.find(id);
      if (network === undefined) return;
      this.requireUnused(id);
      await this.#remove(network);
    });
  }

  /**
   * Throws UserError NETWORK_IN_USE if a network, of any runtime, has an endpoint for which `counts` returns true.
   * @error NETWORK_IN_USE A network cannot be deleted or changed while it has containers. Stopped containers and
   * containers on other hosts count too. Remove them first. The error also appears if you change a cluster-wide network
   * in a Compose file while other hosts use it. Compose stops this host's containers, removes the network, and tries to
   * create it with the new settings. weir refuses that and restores the old network, but the containers stay stopped.
   * To start them again, undo the change in the file and run `docker compose up -d --force-recreate`. To make the
   * change, first run `docker compose down` on all hosts. While weir restores the old network, for at most 10 seconds,
   * it also refuses a new cluster-wide network with other options on this host. If that is an unrelated network,
   * repeat the command.
   */
  requireUnused(id: string, counts: (endpoint: EndpointView) => boolean = () => true): void {
    const members = this.#networkMembers(id).filter(counts);
    if (members.length === 0) return;
    const names = members
      .slice(0, MAX_NAMED)
      .map(({ containerName, ipv4, ipv6 }) => containerName || ipv4 || ipv6);
    const some = names.join(', ') + (members.length > MAX_NAMED ? ', …' : '');
    throw new UserError('NETWORK_IN_USE', `network ${members[0]?.network} has containers: ${some}`, {
      hint: 'stop them first',
    });
  }

  /**
   * Call it before Docker releases a subnet, which it does when it removes a network. If containers of other runtimes
   * or a feature still need that network, weir becomes its owner. Resolves to whether the network stays.
   */
  async keeps(subnet: string): Promise<boolean> {
    const { networks } = this.#options;
    const network = networks.list().find(({ pools }) => pools.includes(subnet));
    if (network === undefined) return false;
    await networks.takeOver(network.id, !this.#networkMembers(network.id).every(isOfDocker));
    return !isOfDocker(network);
  }

  /**
   * Removes the networks that Docker has removed and that have no containers left, and the pools that a crash has
   * leaked.
   */
  collect(): Promise<void> {
    return this.#change(async () => {
      for (const network of this.#options.networks.list())
        if (network.isLeft === true && this.#networkMembers(network.id).length === 0)
          await this.#remove(network);
      await this.#releaseUnused();
    });
  }

  #change<T>(work: () => Promise<T>): Promise<T> {
    return this.#changes.run('', work);
  }

  async #plan(spec: DockerNetworkSpec, conditions: NetworkConditions): Promise<Plan> {
    this.#requireNewName(spec.Name);
    const wanted = wantedSubnets(spec);
    const EnableIPv6 = wanted.some(({ family }) => family === 6);
    const options = checkedNetworkOptions(spec.Options, { hasIpv6: EnableIPv6, internal: spec.Internal });
    await requireConditions(options, conditions);
    return { wanted, EnableIPv6, options };
  }

  #networkMembers(id: string): EndpointView[] {
    return this.#options.endpoints.list().filter(({ networkId }) => networkId === id);
  }

  /**
   * @error NETWORK_NAME The name of the new network is not valid. A name has up to 128 letters, digits, dots, dashes
   * and underscores, and starts with a letter or digit.
   */
  #requireNewName(name: string): void {
    if (!NAME.test(name))
      throw new UserError(
        'NETWORK_NAME',
        `${JSON.stringify(name.slice(0, 140))} is not possible as the name of a network`,
        {
          hint: 'use up to 128 letters, digits, dots, dashes and underscores, and start with a letter or digit',
        },
      );
    if (this.named(name) !== undefined)
      throw new UserError('NETWORK_EXISTS', `network ${name} exists already`, {
        hint: 'compare its subnets, --internal, --ipv6 and options in `weir network list -o json`; containers of every runtime can join it',
      });
  }

  /** Allocates a pool with its gateway and its auxiliary addresses. */
  async #allocate(
    given: Subnet,
    request: Pick<PoolRequest, 'ipv6' | 'runtime' | 'use'>,
  ): Promise<Subnet & { Subnet: string; Gateway: string }> {
    const { ipam } = this.#options;
    const { Subnet: subnet = '', IPRange: range = '', Gateway = '', AuxiliaryAddresses = {} } = given;
    const pool = await ipam.requestPool({ ...request, addressSpace: 'local', subnet, range });
    const gateway = await ipam.requestAddress({ poolId: pool.id, address: Gateway, isGateway: true });
    for (const address of Object.values(AuxiliaryAddresses))
      await ipam.requestAddress({ poolId: pool.id, address, isGateway: false });
    return { ...given, Subnet: pool.cidr, Gateway: gateway.replace(/\/.*/, '') };
  }

  async #remove({ id, pools }: Network): Promise<void> {
    const { networks, ipam } = this.#options;
    await networks.remove(id);
    for (const pool of ipam.pools()) if (pools.includes(pool.subnet)) await ipam.releasePool(pool.id);
  }

  /** Releases the pools of other runtimes than Docker that no network has. */
  async #releaseUnused(): Promise<void> {
    const { networks, ipam } = this.#options;
    const used = new Set(networks.list().flatMap(({ pools }) => pools));
    for (const pool of ipam.pools())
      if (!pool.isOfDocker && !used.has(pool.subnet)) await ipam.releasePool(pool.id);
  }
}

/** Returns one subnet of each family. There is one for IPv4 unless Docker's option turns that off. */
function wantedSubnets({ IPAM, EnableIPv6, Options }: DockerNetworkSpec): Plan['wanted'] {
  const isWanted = { 4: Options['com.docker.network.enable_ipv4'] !== 'false', 6: EnableIPv6 };
  return ([4, 6] as const).flatMap((family) => {
    const [subnet, other] = IPAM.Config.filter(
      (each) => ipFamily(each.Subnet ?? each.Gateway ?? '') === family,
    );
    if (other !== undefined)
      throw new UserError('SUBNET_INVALID', `a network without Docker has one IPv${family} subnet`, {
        hint: `leave out ${other.Subnet ?? other.Gateway}`,
      });
    return subnet === undefined && !isWanted[family] ? [] : { family, subnet: subnet ?? {} };
  });
}
