/**
 * Keeps the cluster-wide networks the same on all hosts. A network that one host creates with `-o weir.span=cluster` is
 * created on all others. When it is removed on any host, it is removed everywhere, unless a container of another host
 * uses it, running or not.
 *
 * Docker's networks are local to each host, so `compare` reconciles three lists: this host's networks, the cluster's
 * ("wanted"), and those that both had at the last comparison ("common"). The last list tells a new network from a
 * removed one.
 *
 * For example, Docker has the network `app`, but the shared store does not. If `app` is not among the common networks,
 * the user has just created it, and it is published. If it is, another host has removed it, and this host removes it
 * too, unless it has containers on it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import {
  backoffMs,
  Changes,
  type Clock,
  describeError,
  HostError,
  isPluginRefusal,
  type Log,
  monotonicClock,
} from '../../../base/core/index.ts';
import type { Entry, Store, Watch, WatchEvent } from '../../../base/kvstore/index.ts';
import { NETWORKS as PREFIX, type SubnetClaims } from '../../../cluster/index.ts';
import {
  type Networks,
  type NetworkSettings,
  type NetworkSpecs,
  usedSubnets,
} from '../../../network/endpoint/index.ts';
import { CopyTurn } from './copy-turn.ts';
import { KeptNetworks } from './kept-networks.ts';
import {
  type Common,
  COPY_LABEL,
  hasOptionsOf,
  hasSameOptions,
  isRequestFor,
  originField,
  type SharedNetwork,
  specAddresses,
  specSubnets,
} from './network-record.ts';
import { ReturningNetworks } from './returning-networks.ts';
import type { NetworkSubnets } from './subnets.ts';

export interface ClusterNetworksOptions {
  shared: Store;
  local: Store;
  networks: Networks;
  docker: NetworkSpecs;
  subnets: Pick<NetworkSubnets, 'record' | 'canAdopt' | 'adopt' | 'compare' | 'canGrow'>;
  /** Shows whether a client of Docker is creating networks. */
  creations: Pick<SubnetClaims, 'isCreating' | 'requests'>;
  /** Returns the other hosts that have containers on a network, running or not. */
  usersOf: (network: string) => Promise<string[]>;
  /** Returns whether this host has containers on a network, running or not. */
  isUsedHere: (network: Common) => boolean;
  /**
   * Writes this host's "claims" again if the shared store (etcd) has lost them. Claims reserve addresses and identity
   * numbers for one host. Returns false if something was lost.
   */
  confirm: () => Promise<boolean>;
  /**
   * Claims the parts of subnets that containers of this host use. Returns a message for each container whose address
   * another host has claimed.
   */
  claim: () => Promise<string[]>;
  /** Releases this host's part of the subnet of a removed network. */
  release: (subnet: string) => Promise<void>;
  /** Called after a network was removed from this host. `isEverywhere` is true if the cluster does not have it either. */
  onRemoved: (network: Common, isEverywhere: boolean) => Promise<void>;
  log: Log;
  clock?: Clock;
}

/** Key in the local store of the networks that both this host and the cluster have. */
const COMMON = 'cluster/networks';
/** Delays between attempts to create a network whose subnet is in use. Each attempt causes a warning in the log. */
const [FIRST_RETRY_MS, MAX_RETRY_MS] = [1_000, 60_000];
/** Time for which a new network waits for the shared store. */
const CHECK_MS = 1_000;

/** The longest time for which a container waits until its new network is compared with the cluster's. */
const SETTLE_MS = 10_000;
/** The age at which an empty network may be replaced. A Compose that still creates its containers would miss it. */
const IDLE_MS = 30_000;

export class ClusterNetworks {
  readonly #options: ClusterNetworksOptions;
  /** The cluster's networks by name; undefined until they are known. */
  #wanted: Map<string, SharedNetwork> | undefined;
  /**
   * Set at the start, and whenever the watch has listed the shared store again. The store may have been replaced or
   * restored from a backup by then, so `compare` first checks that it still has this host's claims.
   */
  #mustConfirm = true;
  #common = new Map<string, Common>();
  readonly #problems = new Map<string, string>();
  /**
   * The time of the next attempt for each network whose subnet was in use. A network whose definition has changed has
   * no entry.
   */
  readonly #retries = new WeakMap<SharedNetwork, { at: number; count: number }>();
  readonly #returning = new ReturningNetworks({ now: () => this.#now() });
  #conflicts: string[] = [];
  #subnetProblems: string[] = [];
  #watch: Watch | undefined;
  /** The IDs of the networks that were compared with the cluster's network of their name, or published. */
  #settled = new Set<string>();
  readonly #changes = new Changes();
  /** The IDs of the networks that have adopted the cluster's subnets (subnets.ts) and have had no container yet. */
  readonly #idle = new Set<string>();
  readonly #turn: CopyTurn;
  readonly #kept: KeptNetworks;
  /** Whether a copy has to wait, because a client is creating networks. */
  #isCopyDue = false;
  /** Whether this host has got the cluster's networks since its start, or has found that it cannot. */
  hasNetworks = false;

  constructor(options: ClusterNetworksOptions) {
    this.#options = options;
    this.#turn = new CopyTurn({ ...options, clock: options.clock ?? monotonicClock });
    this.#kept = new KeptNetworks(options);
  }

  /** Why networks of the cluster differ on this host. */
  get problems(): string[] {
    const networks = [...this.#problems].map(
      ([name, problem]) => `network ${name} of the cluster: ${problem}`,
    );
    return [...networks, ...this.#subnetProblems, ...this.#conflicts];
  }

  /** Whether `compare` has work left that no change announces. */
  get isWaiting(): boolean {
    return this.#isCopyDue || this.#idle.size > 0 || !this.#kept.isEmpty;
  }

  /** Whether a network gets a further subnet when it is full. */
  canGrow({ id, name }: Common): boolean {
    const spec = this.#wanted?.get(name);
    return spec !== undefined && this.#options.subnets.canGrow(id, spec);
  }

  /** Resolves when a network has the subnets that it will keep, or if that takes too long. */
  async settled(id: string): Promise<void> {
    const isCommon = (): boolean => [...this.#common.values()].some((network) => network.id === id);
    if (this.#options.shared.isConnected !== false)
      await this.#changes.until(() => isCommon() || this.#settled.has(id), SETTLE_MS);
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

  /** Whether a new network has the subnets and options of one that the cluster has. */
  isCopy(request: NetworkSettings): boolean {
    return [...(this.#wanted?.values() ?? [])].some((spec) => isRequestFor(request, spec));
  }

  /**
   * Rejects with UserError NETWORK_IN_USE if a new network may replace one that other hosts use. Compose removes a
   * network and creates another one to change its options: see returning-networks.ts. Also keeps a
   * client's network and a copy apart (copy-turn.ts).
   */
  async check(request: NetworkSettings): Promise<void> {
    await this.#turn.admit(request);
    if (this.isCopy(request)) return;
    const removed = [...this.#common.values()].filter(
      ({ id }) => this.#options.networks.find(id) === undefined,
    );
    const checked = Promise.allSettled(removed.map((network) => this.#keepIfUsed(network)));
    await Promise.race([checked, sleep(CHECK_MS, undefined, { ref: false })]);
    const { subnets } = this.#options;
    this.#returning.requireUnchanged(
      (spec) => hasOptionsOf(request, spec) && subnets.canAdopt(request.pools, spec),
    );
  }

  /** Publishes, creates and removes networks, so that this host has those of the cluster. */
  async compare(): Promise<void> {
    const { local, claim } = this.#options;
    const wanted = this.#wanted;
    if (wanted === undefined) return;
    if (this.#mustConfirm) await this.#confirm();
    const before = [...this.#common.values()];
    try {
      await this.#compareAll(wanted);
      this.hasNetworks ||= !this.#isCopyDue;
    } catch (error) {
      // The shared store may answer the next attempt, but Docker may be stopped for long.
      this.hasNetworks ||= !(error instanceof HostError && error.code.startsWith('STORE_'));
      throw error;
    } finally {
      this.#changes.notify();
    }
    const after = [...this.#common.values()];
    if (!isDeepStrictEqual(before, after)) await local.put(COMMON, after);
    this.#conflicts = await claim();
  }

  async #compareAll(wanted: ReadonlyMap<string, SharedNetwork>): Promise<void> {
    const { networks } = this.#options;
    await this.#kept.removeUnused();
    for (const network of [...this.#common.values()])
      if (networks.find(network.id) === undefined) await this.#removeFromCluster(network);
    for (const id of this.#idle) if (networks.find(id) === undefined) this.#idle.delete(id);
    const settled = new Set<string>();
    for (const network of networks.list()) {
      const { id, name, isSpanned, isOfSwarm } = network;
      // `isSpanned` marks a cluster-wide network. Those of a swarm are left out, because its managers create them.
      if (isSpanned !== true || isOfSwarm === true || name === undefined || !networks.find(id)) continue;
      const spec = wanted.get(name);
      await this.#compareOne({ id, name, subnets: usedSubnets(network) }, spec);
      if (spec !== undefined) settled.add(id);
    }
    this.#settled = settled;
    await this.#createMissing(wanted);
    await this.#compareFurtherSubnets(wanted);
  }

  async #compareFurtherSubnets(wanted: ReadonlyMap<string, SharedNetwork>): Promise<void> {
    const { subnets } = this.#options;
    const problems: string[] = [];
    for (const network of this.list()) {
      const spec = wanted.get(network.name);
      const found = spec === undefined ? [] : await subnets.compare(network, spec);
      problems.push(...found.map((problem) => `network ${network.name} of the cluster: ${problem}`));
    }
    this.#subnetProblems = problems;
  }

  /** Compares a cluster-wide network of this host with `spec`, the cluster's network of that name, if there is one. */
  async #compareOne(network: Common, spec: SharedNetwork | undefined): Promise<void> {
    if (spec === undefined) return this.#publishOrRemove(network);
    await this.#removeSpareCopy(network.name);
    if (this.#options.networks.find(network.id) === undefined) return;
    const known = this.#common.get(network.name);
    const namesakes = this.#options.networks.list().filter(({ name }) => name === network.name);
    if (known !== undefined && namesakes.length > 1) {
      const others = namesakes.filter(({ id }) => id !== known.id).map(({ id }) => id.slice(0, 12));
      return this.#report(
        network.name,
        `this host has another one of that name: remove its containers, then \`docker network rm ${others.join(' ')}\``,
      );
    }
    if (this.#options.docker.isMissingInDocker?.(network.id) === true)
      return this.#replace(network, spec, 'no network in Docker');
    return this.#compareSettings(network, spec, known);
  }

  /**
   * Removes the agent's copy of a network if a client has created another one of that name, which Docker 20.10 permits
   * while the copy is being created. The client's network stays, because the client may refer to its ID.
   */
  async #removeSpareCopy(name: string): Promise<void> {
    const { networks, docker, isUsedHere } = this.#options;
    const namesakes = networks.list().filter((network) => network.name === name);
    for (const { id, pools: subnets } of namesakes.length > 1 ? namesakes : []) {
      // A container that has never started refers to the name, and so works with the other network too.
      if (isUsedHere({ id, name: id, subnets }) || !(COPY_LABEL in (await docker.read(id)).Labels)) continue;
      if (await this.#tryRemove(id)) return this.#forget({ id, name, subnets }, false);
    }
  }

  /** Resolves to false if Docker does not remove the network, as when a container has just joined it. */
  #tryRemove(id: string): Promise<boolean> {
    return this.#options.docker.remove(id).then(
      () => true,
      () => false,
    );
  }

  /**
   * Records a network as common if it matches `spec`. Otherwise replaces it, or reports the difference. `known` is the
   * common network of that name from the last comparison.
   */
  async #compareSettings(network: Common, spec: SharedNetwork, known: Common | undefined): Promise<void> {
    const isShared = known?.id === network.id;
    // A network that has matched this same definition before is not read from Docker again.
    const own = isShared && known.origin === spec.origin ? spec : await this.#options.docker.read(network.id);
    if (!hasSameOptions(own, spec))
      // weir replaces the network only if it has matched the cluster's before, or if the agent has created it. A
      // network that the user has created here may have restrictions that the cluster's lacks, so it is only reported.
      return isShared || COPY_LABEL in own.Labels
        ? this.#replace(network, spec, 'other options')
        : this.#report(
            network.name,
            'it has other options on this host: remove it here to get those of the cluster',
          );
    const { id, name } = network;
    if (!(await this.#hasSubnets(network, spec, isShared)))
      return this.#replace(network, spec, 'another subnet');
    const current = this.#options.networks.get(id);
    if (current.standIns === undefined && !isDeepStrictEqual(specAddresses(own), specAddresses(spec)))
      return this.#replace(network, spec, 'another gateway or address range');
    if (!isShared) this.#returning.handleCreated(name);
    this.#common.set(name, { id, name, subnets: usedSubnets(current), ...originField(spec) });
    this.#problems.delete(name);
  }

  /** Whether a network can stay with its subnets. A new one, which is not `isShared` yet, may adopt those of `spec`. */
  async #hasSubnets(network: Common, spec: SharedNetwork, isShared: boolean): Promise<boolean> {
    const { networks, subnets, isUsedHere } = this.#options;
    const { id } = network;
    if (!specSubnets(spec).every((subnet) => network.subnets.includes(subnet))) {
      if (isShared || !(await subnets.adopt(id, spec))) return false;
      this.#idle.add(id);
    }
    if (this.#idle.has(id) && isUsedHere(network)) this.#idle.delete(id);
    // A network that has stayed empty is replaced after all, so that Docker shows the cluster's subnet.
    return networks.ageMs(id) < IDLE_MS || !this.#idle.delete(id);
  }

  /**
   * Checks that the shared store still has this host's claims. A store that has lost claims may have lost networks too,
   * so these are published again instead of removed.
   */
  async #confirm(): Promise<void> {
    this.#mustConfirm = false;
    try {
      if (!(await this.#options.confirm())) this.#common.clear();
    } catch (error) {
      this.#mustConfirm = true;
      throw error;
    }
  }

  /** Removes a network from the cluster that was removed on this host, unless containers of other hosts use it. */
  async #removeFromCluster(network: Common): Promise<void> {
    const { name } = network;
    const { shared, log } = this.#options;
    const hosts = await this.#keepIfUsed(network);
    if (hosts.length > 0)
      log.warn('a removed network is created again: containers of other hosts use it', {
        network: name,
        hosts: hosts.join(),
      });
    else if (this.#isStillInCluster(network)) {
      await shared.delete(PREFIX + name);
      this.#forgetWanted(name);
    }
    await this.#forget(network, this.#wanted?.has(name) !== true);
  }

  /**
   * Returns the other hosts that use a network that was removed here. If there are any, the network will be created
   * here again.
   */
  async #keepIfUsed(network: Common): Promise<string[]> {
    const hosts = this.#isStillInCluster(network) ? await this.#options.usersOf(network.name) : [];
    // The ID is checked, because `compare` may have created the network again in the meantime.
    const spec = this.#wanted?.get(network.name);
    if (spec && this.#common.get(network.name)?.id === network.id) this.#returning.add(spec, hosts);
    return hosts;
  }

  /** Whether the cluster still has this network, and not a later one with the same name. */
  #isStillInCluster({ name, origin }: Common): boolean {
    return this.#wanted?.has(name) === true && this.#wanted.get(name)?.origin === origin;
  }

  /** Removes a network from the common ones, and releases this host's slices of its subnets. */
  async #forget(network: Common, isEverywhere: boolean): Promise<void> {
    await this.#options.onRemoved(network, isEverywhere);
    // The slices are kept if a new network has the same subnet, because its containers may have addresses of them already.
    const isUsed = (subnet: string): boolean =>
      this.#options.networks
        .list()
        .some(
          ({ id, isSpanned, pools }) => id !== network.id && isSpanned === true && pools.includes(subnet),
        );
    for (const subnet of network.subnets) if (!isUsed(subnet)) await this.#options.release(subnet);
    this.#common.delete(network.name);
  }

  /** Publishes a new network. Removes one that another host has removed, if no container uses it. */
  async #publishOrRemove(network: Common): Promise<void> {
    const { shared, docker, isUsedHere, log } = this.#options;
    const { name, id } = network;
    if (this.#common.get(name)?.id === id) {
      if ((await shared.get(PREFIX + name)) !== undefined) return; // the watch is behind
      try {
        if (isUsedHere(network)) throw new Error('this host has containers on it');
        if (await this.#kept.keep(network)) throw new Error('Compose may be starting its project');
        await docker.remove(id);
        return;
      } catch (error) {
        const reason = describeError(error);
        log.warn('a network that another host has removed is still in use', { network: name, reason });
      }
    }
    const spec = this.#options.subnets.record(id, await docker.read(id));
    if (!(await shared.create(PREFIX + name, spec))) return;
    this.#wanted?.set(name, spec);
    this.#common.set(name, { ...network, origin: id });
  }

  /** Removes a network that differs from that of the cluster, so that it is created again. */
  async #replace(network: Common, spec: SharedNetwork, difference: string): Promise<void> {
    try {
      await this.#options.docker.remove(network.id);
    } catch (error) {
      this.#report(spec.Name, `it has ${difference} on this host: ${describeError(error)}`);
      return;
    }
    this.#options.log.warn('a network is replaced by that of the cluster', {
      network: spec.Name,
      difference,
    });
    await this.#forget(network, false);
  }

  async #createMissing(wanted: ReadonlyMap<string, SharedNetwork>): Promise<void> {
    const spanned = this.#options.networks
      .list()
      .filter(({ isSpanned, isOfSwarm }) => isSpanned === true && isOfSwarm !== true);
    const present = new Set([...this.#common.keys(), ...spanned.map(({ name }) => name)]);
    this.#isCopyDue = false;
    for (const [name, spec] of wanted) if (!present.has(name)) await this.#create(spec);
  }

  async #create(shared: SharedNetwork): Promise<void> {
    const { Name: name } = shared;
    if (this.#now() < (this.#retries.get(shared)?.at ?? -Infinity)) return;
    try {
      const id = await this.#turn.create(shared);
      this.#isCopyDue ||= id === undefined;
      if (id === undefined) return;
      this.#common.set(name, { name, id, subnets: specSubnets(shared), ...originField(shared) });
      this.#returning.handleCreated(name);
      this.#problems.delete(name);
    } catch (error) {
      const reason = describeError(error);
      this.#report(
        name,
        isPluginRefusal(error, 'POOL_OVERLAP') ? await this.#postpone(shared, reason) : reason,
      );
    }
  }

  /** Delays the next attempt to create a network whose subnet is in use. Returns the reason for the user. */
  async #postpone(spec: SharedNetwork, reason: string): Promise<string> {
    const count = (this.#retries.get(spec)?.count ?? 0) + 1;
    this.#retries.set(spec, { at: this.#now() + backoffMs(count, FIRST_RETRY_MS, MAX_RETRY_MS), count });
    const [other] = await this.#options.docker.overlapping(specSubnets(spec)).catch(() => []);
    return other === undefined
      ? reason
      : `its subnet overlaps network ${other} of this host: remove one of them`;
  }

  #now(): number {
    return (this.#options.clock ?? monotonicClock).now();
  }

  #report(name: string, reason: string): void {
    if (this.#problems.get(name) !== reason)
      this.#options.log.warn('a network of the cluster differs on this host', { network: name, reason });
    this.#problems.set(name, reason);
  }

  #follow(event: WatchEvent): void {
    if (event.type === 'resync') {
      this.#mustConfirm = true;
      this.#wanted = new Map();
      for (const entry of event.entries) this.#rememberWanted(entry);
    } else if (event.type === 'put') this.#rememberWanted(event.entry);
    else this.#forgetWanted(event.key.slice(PREFIX.length));
    for (const name of this.#problems.keys())
      if (this.#wanted?.has(name) !== true) this.#problems.delete(name);
  }

  #forgetWanted(name: string): void {
    const spec = this.#wanted?.get(name);
    if (spec !== undefined) this.#returning.add(spec, []);
    this.#wanted?.delete(name);
  }

  #rememberWanted({ key, value }: Entry): void {
    if (value !== undefined) this.#wanted?.set(key.slice(PREFIX.length), value as SharedNetwork);
  }
}
