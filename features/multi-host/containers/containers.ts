/**
 * Lets containers on a cluster-wide network reach each other across hosts. To forward a packet and apply policy to it,
 * a host must know the host and the identity behind each remote address. So each host publishes its containers in the
 * shared store, and reads those of the others. A host publishes only addresses and identities that it has "claimed",
 * which means reserved for itself in that store.
 *
 * `OwnContainers` builds one record for each local address, and `SharedRecords` publishes these. `RemoteContainers`
 * writes the records of other hosts to the datapath, the DNS names and the services. The local store has a copy of
 * them, for a start while the shared store is not reachable.
 *
 * For example, `web` starts on host a with 10.77.0.2. Before its process runs, a writes "containers/a/10.77.0.2" with
 * the name, identity and labels. Host b adds the address to its maps, and confirms the revision. `Announcements` waits
 * for that, so that b's containers can reply to the first packet of `web`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  cidrContains,
  describeError,
  ipFamily,
  Listeners,
  type Log,
  monotonicClock,
  parseCidr,
} from '../../../base/core/index.ts';
import { networkLabel } from '../../../base/identity/index.ts';
import { CONTAINERS as PREFIX, SharedRecords } from '../../../cluster/index.ts';
import type { Endpoint } from '../../../network/datapath/index.ts';
import type { EndpointDatapath } from '../../../network/endpoint/index.ts';
import type { ServiceView } from '../../../network/service/index.ts';
import { Announcements } from './announcements.ts';
import type { ClusterContainersOptions } from './options.ts';
import { RemoteContainers } from './remote-containers.ts';
import type { SharedContainer } from './shared-container.ts';

/** The longest time for which the start of a container waits for the steps in `beforeStart`. */
const START_MS = 200;
/**
 * The longest wait for the cluster's state. It is enough for this host's member of etcd to start and to find the
 * others.
 */
const TIMEOUT_MS = 10_000;
const CHECK_MS = 10;

export class ClusterContainers {
  /**
   * Called with the key of a container of another host that has changed. The key is undefined if any container, or any
   * result of `isAbsent`, may have changed.
   */
  readonly onOthers = new Listeners<[key: string | undefined]>();
  /** Called when `ownRecords` may have changed, also while the shared store is not reachable. */
  readonly onPublishing = new Listeners();
  readonly #options: ClusterContainersOptions;
  readonly #records: SharedRecords<SharedContainer>;
  readonly #remote: RemoteContainers;
  readonly announcements: Announcements;
  readonly own: OwnContainers;
  /**
   * Steps that run before a container on a cluster-wide network starts. The start waits for at most 200 ms. Background
   * tasks repeat the steps that fail.
   */
  readonly beforeStart: (() => Promise<void> | undefined)[] = [];
  /** The revision of the shared store up to which this host has received the containers of other hosts. */
  #receivedRevision = 0;
  /** Whether the last `publish` has failed. */
  #hasFailed = false;
  #isOpen = false;
  /** Waits until this host has the cluster's current state after its start. See `catchingUp`. */
  #caughtUp: (() => Promise<void>) | undefined;

  constructor(options: ClusterContainersOptions) {
    this.#options = options;
    const { shared: store, local, journals, node, cluster, health, log } = options;
    const { confirmations } = cluster;
    this.#records = new SharedRecords({
      store,
      local,
      journals,
      prefix: PREFIX,
      node,
      onChange: (others, changed) => {
        this.#remote.update(others, changed);
        this.onOthers.emit(changed);
      },
      onFollowed: (revision) => {
        this.#receivedRevision = revision;
        this.#confirm();
      },
    });
    this.own = new OwnContainers(options);
    this.#remote = new RemoteContainers({ ...options, isAbsent: (name, boot) => health.isLost(name, boot) });
    health.onChange.add(() => {
      this.#remote.updateNames();
      void this.#remote.settle();
      this.onOthers.emit(undefined);
    });
    cluster.nodes.onPresence.add(() => {
      this.#remote.updateNames();
      this.onOthers.emit(undefined);
    });
    this.announcements = new Announcements({
      confirmations,
      log,
      publish: () => this.publish(),
      followed: (revision, ms) => this.#records.followed(revision, ms),
      hosts: () => this.#confirmingHosts(),
    });
  }

  /**
   * Connects the containers of other hosts that were known before a restart: writes them to the datapath, the DNS names
   * and the services. With `current`, it reads the shared store as well as the local copy.
   */
  async restore(options?: { current: boolean }): Promise<void> {
    this.#remote.update(await this.#records.restore(options));
    await this.#remote.settle();
  }

  /** Starts to watch the containers of other hosts. */
  open(): void {
    const { cluster, hasPolicy, log } = this.#options;
    this.#caughtUp = catchingUp(
      () => hasPolicy() && cluster.claims.isConfirmed && this.#records.isFollowed,
      log,
    );
    this.#isOpen = true;
    this.#records.open();
  }

  close(): void {
    this.#records.close();
    this.#remote.close();
  }

  /** The containers of other hosts, by "NODE/ADDRESS". */
  get others(): ReadonlyMap<string, SharedContainer> {
    return this.#remote.all;
  }

  /**
   * Returns whether the host of a container in `others` is unreachable, or has rebooted since it published the
   * container.
   */
  isAbsent(key: string): boolean {
    return this.#options.health.isLost(key.slice(0, key.indexOf('/')), this.others.get(key)?.boot);
  }

  /** Connects all containers again. Call it after networks have changed. */
  connect(): void {
    this.#remote.refresh();
  }

  /** Uses containers of other hosts as backends of services. */
  updateBackends(): Promise<void> {
    return this.#remote.updateBackends();
  }

  /** Publishes this host's containers. Returns the revision that has them. Rejects if the shared store is not reachable. */
  async publish(): Promise<number> {
    this.onPublishing.emit();
    await this.#caughtUp?.();
    try {
      if (!this.#options.cluster.claims.isConfirmed)
        throw new Error('the shared store has not confirmed the addresses of this host');
      const revision = await this.#records.publish(this.ownRecords());
      this.#hasFailed = false;
      // With its first container, other hosts begin to wait for this one, also for what it has received before.
      this.#confirm();
      return revision;
    } catch (error) {
      this.#hasFailed = true;
      throw error;
    }
  }

  /** Returns this host's containers by address, as it publishes them. */
  ownRecords(): Map<string, SharedContainer> {
    const [records, { boot }] = [this.own.records(), this.#options.health];
    return boot === undefined
      ? records
      : new Map([...records].map(([key, each]) => [key, { ...each, boot }]));
  }

  /** Publishes a change in the background. */
  publishSoon(): void {
    if (this.#isOpen)
      this.publish().catch((error: unknown) =>
        this.#options.log.debug('cannot publish containers yet', { reason: describeError(error) }),
      );
  }

  /** Returns the services that only other hosts use. */
  servicesElsewhere(): ServiceView[] {
    return this.#options.backends.elsewhere(this.#remote.all);
  }

  /**
   * Publishes the containers in the background, and updates the local copy. Starts of containers do not wait for this.
   */
  async keepPublished(): Promise<void> {
    try {
      await this.publish();
      await this.announcements.review();
    } finally {
      this.#records.review();
      await this.#records.keepCopy();
    }
  }

  /** The event for a change of any host's records in the shared store. */
  get onUpdate(): Listeners {
    return this.#records.onUpdate;
  }

  /** Whether `keepPublished` has work even if nothing changes. */
  get isPending(): boolean {
    return (
      this.#hasFailed || this.announcements.isAnyLate || this.#records.isReceiving || this.own.lacksAliases
    );
  }

  /** Whether the shared store may lack changes of this host's containers. */
  get isUnpublished(): boolean {
    return this.#hasFailed || this.announcements.isStoreLate;
  }

  /** Whether another host may not receive changes from the shared store. */
  isBehind(node: string): boolean {
    return this.announcements.isLate(node) || this.#options.cluster.nodes.isAbsent(node);
  }

  /**
   * Accepts the containers that another host has sent directly. `containers` is undefined when the shared store has
   * them again.
   */
  receive(node: string, containers: [string, SharedContainer][] | undefined): void {
    this.#records.receive(node, containers);
  }

  /** Connects the containers that could not be connected. Throws an error if that fails again. */
  retry(): void {
    this.#remote.retry();
  }

  /** Updates the backends. Rejects if a container of another host cannot be one. */
  async retryBackends(): Promise<void> {
    await this.updateBackends();
    const [problem] = this.#options.backends.problems;
    if (problem !== undefined) throw new Error(problem);
  }

  /** Publishes containers again, if this host could not leave the cluster. */
  resume(): void {
    this.#records.resume();
  }

  /** Removes this host's containers from the cluster. Publishes none afterwards, until `resume`. */
  withdraw(): Promise<void> {
    return this.#records.withdraw();
  }

  /**
   * Wraps the driver's datapath so that it publishes containers. Other hosts can then reach a container before its
   * process starts.
   */
  publishing(datapath: EndpointDatapath): EndpointDatapath {
    const { endpoints } = this.#options.datapath;
    return {
      createEndpoint: (spec) => datapath.createEndpoint(spec),
      activateEndpoint: async (key, owner) => {
        // An endpoint without an owner is being activated for the first time, so its container is about to start.
        if (endpoints.get(key)?.owner === undefined) await this.#caughtUp?.();
        if (this.own.isShared(endpoints.get(key)?.networkId)) await this.#remote.pending;
        await datapath.activateEndpoint(key, owner);
        if (!this.#isOpen || !this.own.isShared(endpoints.get(key)?.networkId)) return;
        void this.updateBackends(); // the first container of a network needs its services
        await this.announcements.announce();
        const prepared = Promise.allSettled(this.beforeStart.map(async (prepare) => prepare()));
        await Promise.race([prepared, sleep(START_MS, undefined, { ref: false })]);
      },
      publishPorts: (key, ports) => datapath.publishPorts(key, ports),
      restorePorts: (key, ports) => datapath.restorePorts(key, ports),
      unpublishPorts: (key) => datapath.unpublishPorts(key),
      removeEndpoint: async (key) => {
        const isShared = this.own.isShared(endpoints.get(key)?.networkId);
        await datapath.removeEndpoint(key);
        if (isShared) this.publishSoon();
      },
    };
  }

  /**
   * Confirms to the other hosts up to which revision this host has written their containers to its datapath. It first
   * waits until none is pending. A host that starts a container waits for this (announcements.ts).
   */
  #confirm(): void {
    const { pending } = this.#remote;
    if (pending !== undefined) void pending.then(() => this.#confirm());
    else if (this.#hasClusterWideEndpoints())
      this.#options.cluster.confirmations.report({ containers: this.#receivedRevision });
  }

  /** Whether this host has containers on networks of the cluster. */
  #hasClusterWideEndpoints(): boolean {
    return this.#options.datapath.endpoints.list().some(({ networkId }) => this.own.isShared(networkId));
  }

  /** Returns the other hosts that run and have containers on cluster-wide networks. Only these confirm a new container. */
  #confirmingHosts(): string[] {
    const names = new Set([...this.#remote.all.keys()].map((key) => key.slice(0, key.indexOf('/'))));
    const { cluster, health } = this.#options;
    return [...names].filter((name) => cluster.nodes.isPresent(name) && !health.isUnreachable(name));
  }
}

/**
 * Returns a function that waits until `isDone` returns true, but at most until ten seconds from now. The policy may
 * have changed while this host was off. So containers that start right after the agent wait with it until this host has
 * the current state of the cluster. If the shared store does not answer in time, they start with the last known state.
 */
export function catchingUp(isDone: () => boolean, log: Log): () => Promise<void> {
  const end = monotonicClock.now() + TIMEOUT_MS;
  let waiting: Promise<void> | undefined;
  const wait = async (): Promise<void> => {
    while (!isDone() && monotonicClock.now() < end) await sleep(CHECK_MS);
    if (!isDone()) log.warn('containers start with the last known policy: the shared store does not answer');
  };
  return () => (waiting ??= wait());
}

/** This host's containers on networks of the cluster. */
export class OwnContainers {
  readonly #options: ClusterContainersOptions;
  readonly #aliases = new WeakMap<Endpoint, string[] | undefined>();
  /** Whether the last `records` had a container whose aliases are not known yet. */
  lacksAliases = false;

  constructor(options: ClusterContainersOptions) {
    this.#options = options;
  }

  /** Whether the network with this ID is cluster-wide (`-o weir.span`). */
  isShared(networkId: string | undefined): boolean {
    return networkId !== undefined && this.#options.networks.find(networkId)?.isSpanned === true;
  }

  /**
   * Returns the addresses that containers of this host have on cluster-wide networks, with their subnets. It omits the
   * networks of a swarm, because their subnets are not divided into slices for each host.
   */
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

  /** Returns the field `mesh` of a record: on a mesh network, the names of all mesh networks in the container's labels. */
  #meshField(networkId: string, labels: readonly string[]): Pick<SharedContainer, 'mesh'> {
    const { networks } = this.#options;
    if (networks.find(networkId)?.isMesh !== true) return {};
    const names = networks.list().flatMap(({ isMesh, name }) => (isMesh && name) ?? []);
    return { mesh: names.filter((name) => labels.includes(networkLabel(name))) };
  }

  #bridgesField(labels: readonly string[]): Pick<SharedContainer, 'bridges'> {
    const { networks } = this.#options;
    const names = networks.bridges().flatMap(({ name }) => name ?? []);
    const bridges = names.filter((name) => labels.includes(networkLabel(name)));
    return bridges.length === 0 ? {} : { bridges };
  }

  /** Returns a container's DNS aliases on a network, cached per endpoint. Sets `lacksAliases` if they are not known yet. */
  #findAliases(
    endpoint: Endpoint,
    containerId: string,
    network: { id: string; name: string },
  ): string[] | undefined {
    const aliases = this.#aliases.get(endpoint) ?? this.#options.aliasesOf(containerId, network);
    this.#aliases.set(endpoint, aliases);
    this.lacksAliases ||= aliases === undefined;
    return aliases;
  }

  /** Returns this host's containers by address. Omits those with an address or identity that it has not claimed. */
  records(): Map<string, SharedContainer> {
    const { datapath, networks, address, backendOf } = this.#options;
    const host = address();
    const own = new Map<string, SharedContainer>();
    this.lacksAliases = false;
    if (host === undefined) return own;
    const [claimed, blocks] = [this.#claimed(), this.#options.cluster.blocks];
    for (const endpoint of datapath.endpoints.list()) {
      const { key, addresses, networkId = '', owner } = endpoint;
      const network = networks.find(networkId)?.name;
      if (network === undefined || owner === undefined || !this.isShared(networkId)) continue;
      const { containerName: name, identity, labels, containerId } = owner;
      if (!blocks.has(identity, labels)) continue;
      const aliases = this.#findAliases(endpoint, containerId, { id: networkId, name: network });
      const record = {
        name,
        ...(containerId !== '' && { id: containerId.slice(0, 12) }),
        ...(aliases && { aliases }),
        network,
        ...this.#meshField(networkId, labels),
        ...this.#bridgesField(labels),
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
