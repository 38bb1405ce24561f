/**
 * Reads, creates and removes networks when the request comes from weir itself, for example to copy a cluster-wide
 * network of another host. It hides whether Docker has the network or only weir does.
 *
 * A network either exists in Docker, and is managed through Docker's API (the option `docker`), or it is an "own"
 * network that exists only in weir's store (the option `own`, own-networks.ts). Containers of other runtimes, such as
 * Podman and containerd, can join both kinds, but Docker's containers only the first. So a host with Docker creates
 * networks in Docker. If Docker removes a network that must stay, it becomes an own network (`Networks.takeOver`).
 *
 * For example, another host creates the cluster-wide network `shop`. Here, `create` does what `docker network create`
 * does if this host has Docker, and stores an own network if it has only containerd. `read` and `remove` work for both.
 *
 * `ExpectedNetworks`, at the end of this file, tells the address allocator which kind of network Docker is creating.
 */
import { cidrsOverlap, type Listeners, parseCidr } from '../../base/core/index.ts';
import { asksForMesh, networkSpan } from './network-options.ts';
import type { DockerNetworkSpec, NetworkSpecs } from './network-specs.ts';
import type { Network, Networks } from './networks.ts';
import type { OwnNetworks } from './own-networks.ts';
import { isOfDocker } from './requests.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Clock } from '../../base/core/index.ts';

/**
 * How long `ExpectedNetworks` keeps a record. A timeout is needed because Docker does not report a creation that fails
 * before it reaches the driver.
 */
const EXPECTED_MS = 3_000;
const POLL_MS = 20;

export interface RuntimeNetworksOptions {
  networks: Networks;
  /** Manages the networks that exist only in weir. */
  own: OwnNetworks;
  /** Manages the networks that exist in Docker, through its API. */
  docker: NetworkSpecs;
  expected?: ExpectedNetworks;
  /** Whether this host has Docker, even if it does not run now. */
  hasDocker: () => boolean;
  /** Whether Docker answers now. */
  isDockerRunning: () => boolean;
}

export class RuntimeNetworks implements NetworkSpecs {
  readonly #options: RuntimeNetworksOptions;

  constructor(options: RuntimeNetworksOptions) {
    this.#options = options;
  }

  async read(id: string): Promise<DockerNetworkSpec> {
    const own = this.#own(id);
    return own === undefined ? this.#options.docker.read(id) : (own.spec ?? specOfRemovedNetwork(own));
  }

  async create(spec: DockerNetworkSpec): Promise<string> {
    const { docker, hasDocker, own, expected } = this.#options;
    if (!hasDocker()) return (await own.create(spec)).id;
    // If the settings name all subnets, as in the copy of another host's network, the allocator has none to choose.
    // Otherwise it must know whether this is a mesh network: see `ExpectedNetworks`.
    if (spec.IPAM.Config.length > (spec.EnableIPv6 ? 1 : 0)) return docker.create(spec);
    const isMesh = asksForMesh(spec.Options);
    await expected?.add(isMesh);
    return docker.create(spec).finally(() => expected?.remove(isMesh));
  }

  /**
   * Creates a network with `weir.span=cluster` and given subnets on a single host. It will span the cluster that the
   * host later joins. If Docker is not running or refuses the network, it is still created for other runtimes.
   */
  async createBeforeCluster(spec: DockerNetworkSpec): Promise<{ id: string; isRefused: boolean }> {
    const { docker, own, expected, isDockerRunning } = this.#options;
    const subnets = spec.IPAM.Config.flatMap(({ Subnet }) => Subnet ?? []);
    for (const subnet of subnets) expected?.beforeCluster.add(subnet);
    const isPossible = isDockerRunning() && own.named(spec.Name) === undefined;
    const id = isPossible ? await docker.create(spec).catch(() => undefined) : undefined;
    for (const subnet of subnets) expected?.beforeCluster.delete(subnet);
    if (id !== undefined) return { id, isRefused: false };
    return { id: (await own.createBeforeCluster(spec)).id, isRefused: isPossible && isDockerRunning() };
  }

  async overlapping(subnets: readonly string[]): Promise<string[]> {
    const { docker, hasDocker, networks } = this.#options;
    const overlaps = (pool: string): boolean =>
      subnets.some((subnet) => cidrsOverlap(parseCidr(subnet), parseCidr(pool)));
    const own = networks.list().filter((network) => !isOfDocker(network) && network.pools.some(overlaps));
    return [
      ...own.flatMap(({ name }) => name ?? []),
      ...(hasDocker() ? await docker.overlapping(subnets) : []),
    ];
  }

  async remove(id: string): Promise<void> {
    const { docker, own } = this.#options;
    if (this.#own(id) !== undefined) return own.remove(id);
    own.requireUnused(id, (endpoint) => !isOfDocker(endpoint));
    await docker.remove(id);
    // Some networks, such as that of Kubernetes, become own networks when Docker removes them (`Networks.lasting`).
    if (this.#own(id)?.spec !== undefined) await own.remove(id);
  }

  isMissingInDocker(id: string): boolean {
    return this.#own(id)?.spec !== undefined && this.#options.isDockerRunning();
  }

  /** Returns the network if it exists only in weir. */
  #own(id: string): Network | undefined {
    const network = this.#options.networks.find(id);
    return network === undefined || isOfDocker(network) ? undefined : network;
  }
}

/** Returns what is still known of a network that Docker has removed. */
function specOfRemovedNetwork(network: Network): DockerNetworkSpec {
  const { id, name = id, internal, pools, gateway6, isSpanned } = network;
  return {
    Name: name,
    Driver: 'weir',
    EnableIPv6: gateway6 !== undefined,
    Internal: internal,
    Attachable: false,
    IPAM: { Driver: 'weir', Config: pools.map((Subnet) => ({ Subnet })) },
    Options: isSpanned === true ? { 'weir.span': networkSpan(network) } : {},
    Labels: {},
  };
}

/** What the runtime knows about the containers of this host, including stopped ones. */
export interface ConfiguredContainers {
  /**
   * Returns the IDs of the containers' networks. For a container that has never started, it has the networks' names
   * instead. Returns undefined if the containers are not known.
   */
  networks(): ReadonlySet<string> | undefined;
  onRemoved: Listeners;
}

/**
 * Tracks the networks that Docker is about to create, so that each gets a subnet from the right range.
 *
 * A mesh network (`weir.span=mesh`) is visible to other clusters, and needs a subnet from the range that `weir mesh init`
 * has set. But Docker's request for a subnet has no options, and nothing links it to the call that has them. So whoever
 * learns the options first calls `add`, and the allocator reads `isMesh` (network/pool-use.ts). That answer is
 * unambiguous because `add` waits while a network of the other kind is expected.
 */
export class ExpectedNetworks {
  /** The subnets of the expected networks that may have `weir.span=cluster` although this host is in no cluster. */
  readonly beforeCluster = new Set<string>();
  readonly #clock: Clock;
  readonly #hasMesh: () => boolean;
  #expected: { isMesh: boolean; until: number }[] = [];

  /** Without a mesh, nothing is recorded and nothing waits. */
  constructor(clock: Clock, hasMesh: () => boolean) {
    this.#clock = clock;
    this.#hasMesh = hasMesh;
  }

  /** Whether the expected networks are mesh networks; undefined if none is expected. */
  get isMesh(): boolean | undefined {
    this.#expected = this.#expected.filter(({ until }) => until > this.#clock.now());
    return this.#expected[0]?.isMesh;
  }

  /** Records an expected network, after waiting until none of the other kind is expected. */
  async add(isMesh: boolean): Promise<void> {
    if (!this.#hasMesh()) return;
    while (this.isMesh === !isMesh) await sleep(POLL_MS);
    this.#expected.push({ isMesh, until: this.#clock.now() + EXPECTED_MS });
  }

  /** Records that a network has its pools, or has failed. */
  remove(isMesh: boolean): void {
    if (this.isMesh === isMesh) this.#expected.shift();
  }
}
