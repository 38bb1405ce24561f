/**
 * Networks of the cluster. A network that one host creates with `-o weir.span=cluster` is created on all others, and removed
 * there when it is removed anywhere while no container uses it.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, parseCidr } from '../../base/index.ts';
import type { Log } from '../../base/index.ts';
import type { DockerNetworkSpec, Networks, NetworkSpecs } from '../../driver/index.ts';
import type { Entry, Store, Watch, WatchEvent } from '../../kvstore/index.ts';

export interface ClusterNetworksOptions {
  shared: Store;
  local: Store;
  networks: Networks;
  docker: NetworkSpecs;
  /** Whether containers of other hosts are on a network. */
  isUsedElsewhere: (network: string) => boolean;
  /** Claims everything again that the shared store has lost. Returns false if something was lost. */
  confirm: () => Promise<boolean>;
  /** Claims the parts of subnets that containers of this host use. Returns why some are not reachable from other hosts. */
  claim: () => Promise<string[]>;
  /** Claims a part of the subnet of a new network, if there are enough. */
  reserve: (subnet: string, isCreator: boolean) => Promise<void>;
  /** Releases this host's part of the subnet of a removed network. */
  release: (subnet: string) => Promise<void>;
  /** Called for a network that was removed from this host, and perhaps from the cluster. */
  onRemoved: (network: Common, isEverywhere: boolean) => Promise<void>;
  log: Log;
}

const PREFIX = 'networks/';
/** Key in the local store of the networks that both this host and the cluster have. */
const COMMON = 'cluster/networks';

/** A network of the cluster on this host. */
interface Common {
  name: string;
  id: string;
  subnets: string[];
}

export class ClusterNetworks {
  readonly #options: ClusterNetworksOptions;
  /** The cluster's networks by name; undefined until they are known. */
  #wanted: Map<string, DockerNetworkSpec> | undefined;
  /** Whether the shared store may be another one than before. */
  #isNew = true;
  #common = new Map<string, Common>();
  readonly #problems = new Map<string, string>();
  #conflicts: string[] = [];
  #watch: Watch | undefined;

  constructor(options: ClusterNetworksOptions) {
    this.#options = options;
  }

  /** Why networks of the cluster differ on this host. */
  get problems(): string[] {
    const networks = [...this.#problems].map(
      ([name, problem]) => `network ${name} of the cluster: ${problem}`,
    );
    return [...networks, ...this.#conflicts];
  }

  /** Returns the networks that both this host and the cluster have. */
  list(): Common[] {
    return [...this.#common.values()].filter(
      ({ id, name }) => this.#wanted?.has(name) === true && this.#options.networks.find(id) !== undefined,
    );
  }

  /** Starts to watch the cluster's networks. */
  async open(onChange: () => void): Promise<void> {
    const { shared, local } = this.#options;
    const known = ((await local.get(COMMON))?.value ?? []) as Common[];
    this.#common = new Map(known.map((network) => [network.name, network]));
    this.#watch = shared.watch(PREFIX, (event) => {
      this.#follow(event);
      onChange();
    });
  }

  close(): void {
    this.#watch?.close();
  }

  /** Publishes, creates and removes networks, so that this host has those of the cluster. */
  async compare(): Promise<void> {
    const { networks, local, claim } = this.#options;
    const wanted = this.#wanted;
    if (wanted === undefined) return;
    if (this.#isNew) await this.#confirm();
    const before = [...this.#common.values()];
    for (const network of before) if (networks.find(network.id) === undefined) await this.#withdraw(network);
    for (const { id, name, pools: subnets, isSpanned, isOfSwarm } of networks.list())
      if (isSpanned === true && isOfSwarm !== true && name !== undefined)
        await this.#compareOne({ id, name, subnets }, wanted.get(name));
    for (const [name, spec] of wanted) if (!this.#common.has(name)) await this.#create(spec);
    const after = [...this.#common.values()];
    if (!isDeepStrictEqual(before, after)) await local.put(COMMON, after);
    this.#conflicts = await claim();
  }

  async #compareOne(network: Common, spec: DockerNetworkSpec | undefined): Promise<void> {
    if (spec === undefined) await this.#publish(network);
    else if (subnetsOf(spec).every((subnet) => network.subnets.includes(subnet)))
      this.#common.set(network.name, network);
    else await this.#replace(network.id, spec);
  }

  /** A store that has lost claims may have lost networks, too: they are published again instead of removed. */
  async #confirm(): Promise<void> {
    this.#isNew = false;
    try {
      if (!(await this.#options.confirm())) this.#common.clear();
    } catch (error) {
      this.#isNew = true;
      throw error;
    }
  }

  /** Removes a network from the cluster that was removed on this host, unless containers of other hosts use it. */
  async #withdraw(network: Common): Promise<void> {
    const { name, subnets } = network;
    const { shared, isUsedElsewhere, onRemoved, release, log } = this.#options;
    if (this.#wanted?.has(name) === true) {
      if (isUsedElsewhere(name))
        log.warn('a removed network is created again: containers of other hosts use it', { network: name });
      else {
        await shared.delete(PREFIX + name);
        this.#wanted.delete(name);
      }
    }
    await onRemoved(network, this.#wanted?.has(name) !== true);
    for (const subnet of subnets) await release(subnet);
    this.#common.delete(name);
  }

  /** Publishes a new network. Removes one that another host has removed, if no container uses it. */
  async #publish(network: Common): Promise<void> {
    const { shared, docker, log } = this.#options;
    const { name, id } = network;
    if (this.#common.get(name)?.id === id) {
      try {
        await docker.remove(id);
        return;
      } catch (error) {
        const reason = describeError(error);
        log.warn('a network that another host has removed is still in use', { network: name, reason });
      }
    }
    const spec = await docker.read(id);
    if (!(await shared.create(PREFIX + name, spec))) return;
    this.#wanted?.set(name, spec);
    this.#common.set(name, network);
    for (const subnet of network.subnets) await this.#options.reserve(subnet, true);
  }

  /** Replaces a network that has other subnets than that of the cluster. */
  async #replace(id: string, spec: DockerNetworkSpec): Promise<void> {
    try {
      await this.#options.docker.remove(id);
      await this.#create(spec);
    } catch (error) {
      this.#report(spec.Name, `it has another subnet on this host: ${describeError(error)}`);
    }
  }

  async #create(spec: DockerNetworkSpec): Promise<void> {
    const { Name: name } = spec;
    try {
      const id = await this.#options.docker.create(spec);
      this.#common.set(name, { name, id, subnets: subnetsOf(spec) });
      this.#problems.delete(name);
    } catch (error) {
      this.#report(name, describeError(error));
      return;
    }
    for (const subnet of subnetsOf(spec)) await this.#options.reserve(subnet, false);
  }

  #report(name: string, reason: string): void {
    if (this.#problems.get(name) !== reason)
      this.#options.log.warn('a network of the cluster differs on this host', { network: name, reason });
    this.#problems.set(name, reason);
  }

  #follow(event: WatchEvent): void {
    if (event.type === 'resync') {
      this.#isNew = true;
      this.#wanted = new Map();
      for (const entry of event.entries) this.#want(entry);
    } else if (event.type === 'put') this.#want(event.entry);
    else this.#wanted?.delete(event.key.slice(PREFIX.length));
    for (const name of this.#problems.keys())
      if (this.#wanted?.has(name) !== true) this.#problems.delete(name);
  }

  #want({ key, value }: Entry): void {
    if (value !== undefined) this.#wanted?.set(key.slice(PREFIX.length), value as DockerNetworkSpec);
  }
}

function subnetsOf({ IPAM }: DockerNetworkSpec): string[] {
  return IPAM.Config.flatMap(({ Subnet }) => (Subnet === undefined ? [] : [parseCidr(Subnet).text]));
}
