/**
 * Reads, creates and removes the networks of any runtime. A host with Docker creates them there: containers of other
 * runtimes can join Docker's networks, but not the reverse.
 */
import { cidrsOverlap, type Listeners, parseCidr } from '../../base/core/index.ts';
import { asksForMesh, networkSpan } from './network-options.ts';
import type { DockerNetworkSpec, NetworkSpecs } from './network-specs.ts';
import type { Network, Networks } from './networks.ts';
import type { OwnNetworks } from './own-networks.ts';
import { isOfDocker } from './requests.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Clock } from '../../base/core/index.ts';

/** How long a network is expected. Docker does not report a creation that fails before it reaches the driver. */
const EXPECTED_MS = 3_000;
const POLL_MS = 20;

export interface RuntimeNetworksOptions {
  networks: Networks;
  own: OwnNetworks;
  docker: NetworkSpecs;
  expected?: ExpectedNetworks;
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
    return own === undefined ? this.#options.docker.read(id) : (own.spec ?? specOfLeft(own));
  }

  async create(spec: DockerNetworkSpec): Promise<string> {
    const { docker, hasDocker, own, expected } = this.#options;
    if (!hasDocker()) return (await own.create(spec)).id;
    // the copy of a network has all its subnets
    if (spec.IPAM.Config.length > (spec.EnableIPv6 ? 1 : 0)) return docker.create(spec);
    const isMesh = asksForMesh(spec.Options);
    await expected?.add(isMesh);
    return docker.create(spec).finally(() => expected?.remove(isMesh));
  }

  /**
   * Creates a network with `weir.span=cluster` and given subnets on a single host. It spans the host's later cluster.
   * Other runtimes get it also if Docker is away or refuses it.
   */
  async createBeforeCluster(spec: DockerNetworkSpec): Promise<string> {
    const { docker, own, expected, isDockerRunning } = this.#options;
    const subnets = spec.IPAM.Config.flatMap(({ Subnet }) => Subnet ?? []);
    for (const subnet of subnets) expected?.beforeCluster.add(subnet);
    const isPossible = isDockerRunning() && own.named(spec.Name) === undefined;
    const id = isPossible ? await docker.create(spec).catch(() => undefined) : undefined;
    for (const subnet of subnets) expected?.beforeCluster.delete(subnet);
    return id ?? (await own.createBeforeCluster(spec)).id;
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
    if (this.#own(id)?.spec !== undefined) await own.remove(id); // a lasting network
  }

  isMissingInDocker(id: string): boolean {
    return this.#own(id)?.spec !== undefined && this.#options.isDockerRunning();
  }

  #own(id: string): Network | undefined {
    const network = this.#options.networks.find(id);
    return network === undefined || isOfDocker(network) ? undefined : network;
  }
}

/** Returns what is still known of a network that Docker has removed. */
function specOfLeft(network: Network): DockerNetworkSpec {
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

/** The containers of this host, also stopped ones. */
export interface ConfiguredContainers {
  /** Returns the IDs of their networks, or names before a container's first start; undefined if they are not known. */
  networks(): ReadonlySet<string> | undefined;
  onRemoved: Listeners;
}

/**
 * Networks that Docker is about to create. It asks for their pools before it sends their options, and the requests have
 * nothing in common. So mesh networks and others are not expected at the same time.
 */
export class ExpectedNetworks {
  /** The subnets of those that may have `weir.span=cluster` on a single host. */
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

  /** Waits until no network of the other kind is expected. */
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
