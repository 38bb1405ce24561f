/**
 * Keeps this host's weir networks, with their subnets (`pools`), gateways and options, in memory and in the store, so
 * that they survive a restart of the agent. Most networks belong to Docker. The others exist only in weir, for runtimes
 * such as Podman.
 *
 * Docker does not send a network's name to the driver that creates it, so weir reads the name later from Docker's API.
 * The name matters because it is a label of each container on the network, and rules refer to it.
 *
 * Each network also belongs to a network group, whose containers reach each other without rules. A network normally has
 * a group of its own, and all networks with `weir.isolation=none` share one.
 *
 * While rules hold on Docker's own bridges, those have a name and a network group here too. They are no weir networks, so
 * only `bridges`, `findAny`, `get`, `groupOf` and `policyOf` know them.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  cidrContains,
  ipFamily,
  HostError,
  KeyedLock,
  Listeners,
  parseCidr,
  UserError,
} from '../../base/core/index.ts';
import type { Outside, Subnet } from '../datapath/index.ts';
import type { PolicyTexts } from '../../policy/index.ts';
import type { NetworkSpec, Records } from './contract.ts';
import { createOutside, type OutsideOptions } from './outside.ts';
import type { DockerNetworkSpec } from './network-specs.ts';
import { isOfDocker, type NetworkOptions, type NetworkRequest, type Owned } from './requests.ts';

export interface Network
  extends
    Owned,
    OutsideOptions,
    Pick<
      NetworkOptions,
      'hostBinding' | 'isClosed' | 'isRouted' | 'isSpanned' | 'isMesh' | 'isOfSwarm' | 'policy' | 'ignored'
    > {
  id: string;
  /** The network's name, or undefined until Docker's API has returned it. */
  name?: string;
  /** The number of its network group. Containers of one group reach each other without rules. */
  group: number;
  isolation: 'network' | 'none';
  internal: boolean;
  /**
   * Gateways of its containers: addresses in its own subnets, or link-local addresses for networks of earlier versions.
   */
  gateway4?: string;
  gateway6?: string;
  /** Subnets. The list grows when they are full. */
  pools: string[];
  /**
   * The subnets of a cluster-wide network that only this host's Docker has, because another host has created the network
   * at the same moment. They hold only the gateways.
   */
  standIns?: string[];
  /** Whether the ports of `-p` are published. */
  ports: 'publish' | 'ignore';
  mtu?: number;
  /** The settings of a network that was created without Docker. */
  spec?: DockerNetworkSpec;
  /**
   * Set if Docker has removed the network while containers of other runtimes were on it. weir keeps the network until
   * these have left.
   */
  isLeft?: true;
}

/** The owner of the networks that no container runtime has created. */
export const OWN_RUNTIME = 'weir';

/** A stored network. The network group is called `space` there. */
type NetworkRecord = Omit<Network, 'group'> & { space: number };

const PREFIX = 'networks/';
const BRIDGES = 'bridges/networks/';
/** The network group that all networks with `weir.isolation=none` share. */
const COMMON_GROUP = 1;
const LAST_GROUP = 0xffff;
/** @limit containers | weir networks on one host | A further network is not created (NETWORKS_EXHAUSTED). */
const MAX_NETWORKS = LAST_GROUP - COMMON_GROUP;

/** A new network, with the driver options as the user has written them. */
export interface NetworkSettings extends Pick<NetworkRequest, 'pools' | 'internal'> {
  options: Record<string, string>;
}

export interface NetworksOptions {
  records: Records;
  /** Monotonic milliseconds. */
  now: () => number;
}

export class Networks {
  /** Called after a network was created, extended, renamed or removed, before Docker gets the response. */
  readonly onChange = new Listeners();
  /** Called before any network is created. A listener refuses it by throwing. */
  readonly onRequest = new Listeners<[NetworkSettings]>();
  /** Called with a new network. A listener returns whether it is the copy of one that the cluster has. */
  readonly onCopyCheck = new Listeners<[NetworkSettings], boolean>();
  /** Called before a network that spans the cluster is created. A listener refuses it by rejecting. */
  readonly onSpanRequest = new Listeners<[NetworkSettings], Promise<void>>();
  /**
   * Called with the ID of a cluster-wide network before this host claims addresses of it. A listener resolves when the
   * hosts agree on its subnets.
   */
  readonly onSliceRequest = new Listeners<[id: string], Promise<void>>();
  /** Called when hosts have all addresses of a cluster-wide network. A listener resolves to whether it has a further subnet now. */
  readonly onFull = new Listeners<[id: string, full: readonly string[]], Promise<boolean>>();
  /** A listener returns whether this host has got the cluster's networks since its start, or has found that it cannot. */
  readonly onClusterCheck = new Listeners<[], boolean>();
  /**
   * Functions with which features keep a network when Docker removes it, as Kubernetes does for its own. Each returns
   * the settings of a network that must stay, and undefined for other networks.
   */
  readonly lasting: ((network: Network) => DockerNetworkSpec | undefined)[] = [];
  readonly #records: Records;
  readonly #now: () => number;
  readonly #byId = new Map<string, Network>();
  readonly #bridges = new Map<string, Network>();
  /** When this process created or loaded each network. */
  readonly #since = new Map<string, number>();
  /** The names that Docker's networks could not get because another runtime's network has them, by network ID. */
  readonly #refusedNames = new Map<string, string>();
  readonly #locks = new KeyedLock();

  constructor(options: NetworksOptions) {
    this.#records = options.records;
    this.#now = options.now;
  }

  /** Restores all networks. Must be called once, before any other method. */
  async load(): Promise<void> {
    for (const { value } of await this.#records.list(PREFIX)) {
      const { space: group, ...network } = value as NetworkRecord;
      this.#install({ ...network, group });
    }
    for (const { value } of await this.#records.list(BRIDGES))
      this.#bridges.set((value as Network).id, value as Network);
  }

  /** Adds one of Docker's own bridges, unless it is known. Durable when it resolves. Rejects with NETWORK_EXISTS. */
  addBridge(
    bridge: Pick<
      Network,
      'id' | 'name' | 'internal' | 'pools' | 'gateway4' | 'gateway6' | 'policy' | 'ignored'
    >,
  ): Promise<void> {
    return this.#locks.run(bridge.id, async () => {
      requireOtherName(bridge.name, this.list());
      if (this.#bridges.has(bridge.id)) return;
      if (
        this.bridges().some(
          ({ name, policy }) => name === bridge.name && !isDeepStrictEqual(policy, bridge.policy),
        )
      )
        throw new UserError('NETWORK_EXISTS', `another bridge with the name ${bridge.name} has other rules`);
      const network: Network = { ...bridge, group: this.#freeGroup(), isolation: 'network', ports: 'ignore' };
      this.#bridges.set(network.id, network);
      await this.#records.put(BRIDGES + network.id, network).catch((error: unknown) => {
        this.#bridges.delete(network.id);
        throw error;
      });
    });
  }

  async removeBridge(id: string): Promise<void> {
    await this.#records.delete(BRIDGES + id);
    this.#bridges.delete(id);
  }

  bridges(): Network[] {
    return [...this.#bridges.values()];
  }

  /** Whether rules hold on all these networks. */
  hasAll(names: readonly string[]): boolean {
    const known = [...this.list(), ...this.bridges()];
    return names.every((text) => known.some((network) => namesNetwork(text, network)));
  }

  /** Returns a network on which rules hold: one of weir, or one of `bridges`. */
  findAny(id: string): Network | undefined {
    return this.#byId.get(id) ?? this.#bridges.get(id);
  }

  /** Creates a network. Durable when it resolves. Does nothing if the id exists. */
  create(request: NetworkRequest): Promise<Network> {
    return this.#locks.run(request.id, async () => {
      const known = this.#byId.get(request.id);
      if (known !== undefined) return known;
      const network = this.#plan(request);
      requireOtherName(network.name, this.bridges());
      // The network is added before it is stored, so that a concurrent call cannot use the same network group or
      // gateway.
      this.#install(network);
      try {
        await this.#persist(network);
      } catch (error) {
        this.#byId.delete(network.id);
        throw error;
      }
      this.onChange.emit();
      return network;
    });
  }

  /** Removes a network. Idempotent. */
  remove(id: string): Promise<void> {
    return this.#locks.run(id, async () => {
      if (!this.#byId.has(id)) return;
      await this.#records.delete(PREFIX + id);
      this.#byId.delete(id);
      this.#since.delete(id);
      this.#refusedNames.delete(id);
      this.onChange.emit();
    });
  }

  /**
   * Call it when Docker removes a network. If containers of other runtimes still use the network (`isUsed`), or if a
   * function in `lasting` wants to keep it, it stays as a network that exists only in weir. Does nothing for other
   * networks. Durable when it resolves.
   */
  takeOver(id: string, isUsed: boolean): Promise<void> {
    return this.#locks.run(id, async () => {
      const network = this.#byId.get(id);
      if (network === undefined || !isOfDocker(network)) return;
      const [spec] = this.lasting.flatMap((specOf) => specOf(network) ?? []);
      if (spec === undefined && !isUsed) return;
      const change = { runtime: OWN_RUNTIME, ...(spec === undefined ? { isLeft: true as const } : { spec }) };
      await this.#persist({ ...network, ...change });
      Object.assign(network, change);
      this.onChange.emit();
    });
  }

  /** Returns the milliseconds since the network was created or the agent started; 0 if it is unknown. */
  ageMs(id: string): number {
    const now = this.#now();
    return now - (this.#since.get(id) ?? now);
  }

  find(id: string): Network | undefined {
    return this.#byId.get(id);
  }

  /**
   * Returns a network. Throws UserError NETWORK_UNKNOWN.
   * @error NETWORK_UNKNOWN A container runtime uses a network that weir has no record of. With Docker, this means that
   * weir's stored state was lost after the network was created: remove the network and create it again. With CNI, the
   * field `name` of the configuration must be the name of a weir network. Correct it, or run
   * `weir network create NAME`.
   */
  get(id: string): Network {
    const network = this.findAny(id);
    if (network !== undefined) return network;
    throw new UserError('NETWORK_UNKNOWN', `network ${id.slice(0, 12)} is not known to weir`, {
      hint: 'its state was lost; remove the network and create it again',
    });
  }

  list(): Network[] {
    return [...this.#byId.values()];
  }

  /**
   * Returns the subnets of all networks, with their options for the datapath. A subnet that contains its network's
   * gateway has the field `gateway`, and the host gets that address.
   */
  subnets(): (Subnet & { outside?: Outside; isRouted?: true; isInternal?: true })[] {
    return this.list().flatMap(({ pools, gateway4, gateway6, isSpanned, ...options }) =>
      [gateway4, gateway6].flatMap((gateway) => {
        if (gateway === undefined) return [];
        const ofFamily = pools.map(parseCidr).filter(({ family }) => family === ipFamily(gateway));
        if (!ofFamily.some((pool) => cidrContains(pool, gateway))) return []; // An earlier version created this network.
        const outside = createOutside(options, ipFamily(gateway));
        return ofFamily.map((pool) => ({
          cidr: pool.text,
          ...(cidrContains(pool, gateway) && { gateway }),
          ...(isSpanned && { isSpanned }),
          ...(options.isRouted && { isRouted: options.isRouted }),
          ...(options.internal && { isInternal: options.internal }),
          ...(outside && { outside }),
        }));
      }),
    );
  }

  /** Returns the network group of the networks with this name; undefined if there is none. */
  groupOf(name: string): number | undefined {
    return [...this.list(), ...this.bridges()].find((network) => network.name === name)?.group;
  }

  /**
   * Returns whether containers on networks with this name reach each other only if a policy allows it
   * (enable_icc=false).
   */
  isClosed(name: string): boolean {
    return this.list().some((network) => network.name === name && network.isClosed === true);
  }

  /** Returns the rules in the options of the network with this name. */
  policyOf(name: string): PolicyTexts {
    const all = [...this.list(), ...this.bridges()];
    return all.find((network) => network.name === name && network.policy !== undefined)?.policy ?? {};
  }

  /**
   * Returns whether other clusters see the containers on networks with this name. All networks with the name must be
   * mesh networks.
   */
  isMesh(name: string): boolean {
    const namesakes = this.list().filter((network) => network.name === name);
    return namesakes.length > 0 && namesakes.every((network) => network.isMesh === true);
  }

  /** Returns whether a network with this name connects containers of several hosts. */
  isSpanned(name: string): boolean {
    return this.list().some((network) => network.name === name && network.isSpanned === true);
  }

  spec(id: string): NetworkSpec {
    const { name, internal, gateway4, gateway6, mtu, isSpanned, isMesh } = this.get(id);
    const spec: NetworkSpec = { id, name: name ?? id.slice(0, 12), internal };
    if (gateway4 !== undefined) spec.gateway4 = gateway4;
    if (gateway6 !== undefined) spec.gateway6 = gateway6;
    if (mtu !== undefined) spec.mtu = mtu;
    if (isSpanned !== undefined) spec.isSpanned = isSpanned;
    if (isMesh !== undefined) spec.isMesh = isMesh;
    return spec;
  }

  /**
   * Adds the subnet of a container's address to the network. Returns false if it is known. Durable when it resolves.
   */
  extend(id: string, subnet: string): Promise<boolean> {
    return this.#locks.run(id, async () => {
      const network = this.get(id);
      if (network.pools.some((pool) => cidrContains(parseCidr(pool), parseCidr(subnet)))) return false;
      const extended = { ...network, pools: [...network.pools, subnet] };
      await this.#persist(extended);
      network.pools = extended.pools;
      this.onChange.emit();
      return true;
    });
  }

  /** Adds the cluster's subnets to a network without containers, in place of `standIns`. Durable when it resolves. */
  adopt(id: string, { subnets, standIns }: { subnets: string[]; standIns: string[] }): Promise<void> {
    return this.#locks.run(id, async () => {
      const network = this.get(id);
      const change = { pools: [...new Set([...network.pools, ...subnets])], standIns };
      await this.#persist({ ...network, ...change });
      Object.assign(network, change);
      this.onChange.emit();
    });
  }

  /** Sets the name of a network, unless it is taken. Returns the IDs of all networks whose name or network group changed. */
  async setName(id: string, name: string): Promise<string[]> {
    const network = this.#byId.get(id);
    if (network === undefined || network.name === name) return [];
    if (this.#isTaken(name, network)) {
      this.#refusedNames.set(id, name);
      return [];
    }
    this.#refusedNames.delete(id);
    const groups = new Map(this.list().map((item) => [item, item.group]));
    const oldName = network.name;
    network.name = name;
    const changed = new Set([network, ...this.#shareGroup(name)]);
    try {
      await Promise.all([...changed].map((item) => this.#persist(item)));
    } catch (error) {
      // The old state is restored, so that the next call tries again.
      if (oldName === undefined) delete network.name;
      else network.name = oldName;
      for (const [item, group] of groups) item.group = group;
      throw error;
    }
    this.onChange.emit();
    return [...changed].map((item) => item.id);
  }

  /**
   * Returns an error for each network of Docker that has the same name as a network of another runtime. Containers
   * cannot join such a network. With `id`, only that network is checked.
   * @error NETWORK_EXISTS A new network has the name of a weir network that already exists. Names must be unique,
   * because rules refer to them. Choose another name, or use the existing network. Docker does not tell weir the name
   * while it creates a network, so `docker network create` can succeed with the name of a network that was created
   * without Docker. Containers that join Docker's network then get this error. Remove one of the two, with
   * `docker network rm` or `weir network delete`.
   */
  nameConflicts(id?: string): UserError[] {
    return [...this.#refusedNames]
      .filter(([key, name]) => (id ?? key) === key && this.#isTaken(name, this.get(key)))
      .map(
        ([, name]) =>
          new UserError('NETWORK_EXISTS', `Docker's network ${name} has the name of another weir network`, {
            hint: `remove one of them, with \`docker network rm\` or \`weir network delete\`; other runtimes can join Docker's`,
          }),
      );
  }

  /**
   * Whether another runtime's network has this name. Names must be unique, because identities and rules refer to them.
   * There is one exception: Docker has removed a network that other runtimes still use (`isLeft`), and creates it
   * again. The two may share the name if they have the same isolation and rules.
   */
  #isTaken(name: string, { policy, isolation }: Network): boolean {
    const isEqual = (other: Network): boolean =>
      other.isLeft === true && other.isolation === isolation && isDeepStrictEqual(other.policy, policy);
    return this.list().some((other) => other.name === name && !isOfDocker(other) && !isEqual(other));
  }

  /**
   * Puts all networks with this name into the same network group, and returns those whose group has changed. They use
   * the group of `weir.isolation=none` only if all of them were in it.
   */
  #shareGroup(name: string): Network[] {
    const namesakes = this.list().filter((network) => network.name === name);
    const isolatedGroups = namesakes
      .map((network) => network.group)
      .filter((group) => group !== COMMON_GROUP);
    const group = isolatedGroups.length === 0 ? COMMON_GROUP : Math.min(...isolatedGroups);
    const moved = namesakes.filter((network) => network.group !== group);
    for (const network of moved) network.group = group;
    return moved;
  }

  #install(network: Network): void {
    this.#byId.set(network.id, network);
    this.#since.set(network.id, this.#now());
  }

  #persist(network: Network): Promise<unknown> {
    const { group: space, ...rest } = network;
    const record: NetworkRecord = { ...rest, space };
    return this.#records.put(PREFIX + network.id, record);
  }

  #plan({ id, internal, options, pools, gateways, own }: NetworkRequest): Network {
    const network: Network = {
      id,
      internal,
      pools,
      group: options.isolation === 'none' ? COMMON_GROUP : this.#freeGroup(),
      ...options,
      ...own,
    };
    if (gateways.ipv4 !== undefined) network.gateway4 = gateways.ipv4;
    if (gateways.ipv6 !== undefined) network.gateway6 = gateways.ipv6;
    return network;
  }

  /**
   * @error NETWORKS_EXHAUSTED A network cannot be created, because this host already has 65,534 weir networks, which is
   * the limit. Remove networks that are not in use.
   */
  #freeGroup(): number {
    const taken = new Set([...this.list(), ...this.bridges()].map((network) => network.group));
    for (let group = COMMON_GROUP + 1; group <= LAST_GROUP; group++) if (!taken.has(group)) return group;
    throw new HostError('NETWORKS_EXHAUSTED', `this host already has ${MAX_NETWORKS} weir networks`);
  }
}

/** Returns the subnets from which a network's containers get addresses, of both families or of one. */
export function usedSubnets(
  { pools, standIns = [] }: Pick<Network, 'pools' | 'standIns'>,
  family?: number,
): string[] {
  return pools.filter((pool) => !standIns.includes(pool) && (family ?? ipFamily(pool)) === ipFamily(pool));
}

/** Whether `text` stands for the network. Until a container has started, Docker may name its networks by their IDs. */
export function namesNetwork(text: string, { id, name }: Pick<Network, 'id' | 'name'>): boolean {
  return name === text || (text.length >= 12 && id.startsWith(text));
}

/** Rules know a network by its name, so those for a weir network would also admit the containers of a bridge with its name. */
function requireOtherName(name: string | undefined, others: readonly Network[]): void {
  if (name !== undefined && others.some((other) => other.name === name))
    throw new UserError(
      'NETWORK_EXISTS',
      `a bridge of Docker and a weir network cannot both have the name ${name}`,
      {
        hint: 'give one of them another name',
      },
    );
}
