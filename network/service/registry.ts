/**
 * Keeps the services of this host. Containers come and go, but the clients of a service need an address that stays.
 * Several independent sources can ask for the same service, or "declare" it: container labels, `weir service create`
 * (whose ports are called definitions) and Docker Swarm. Other clusters can add backends.
 *
 * `Declarations` has what the sources declare now, `KnownServices` stores each service with its addresses, and
 * `BackendStates` has the health of the backends. `ServiceWriter` combines the three and writes the result to the
 * datapath. This file coordinates them: changes run one at a time, and a change that fails is undone.
 *
 * For example, the first container with `weir.service=web:80` creates the service and reserves its address. The
 * container is `starting`, and gets connections once it is `healthy`. After the last container has left, port 80
 * refuses connections, and the service keeps its address for a day, unless its subnet runs out of addresses.
 *
 * The `node` of a member is set if it runs on another host.
 */
import {
  type Clock,
  describeError,
  KeyedLock,
  Listeners,
  type Log,
  monotonicClock,
} from '../../base/core/index.ts';
import { type BackendState, BackendStates } from './backend-states.ts';
import type {
  Addresses,
  Balancer,
  FloatingAddresses,
  Member,
  Names,
  Networks,
  Protocol,
  Records,
} from './contract.ts';
import { type Declaration, Declarations } from './declarations.ts';
import { checkKey, type FixedCheck } from './sources/definition-source.ts';
import type { Definition } from './sources/definition.ts';
import { HostPortCheck } from './host-port-check.ts';
import { isOwn, isVirtual, KnownServices } from './known-services.ts';
import { PeerServices } from './peer-services.ts';
import { PUBLISH_LABEL } from './sources/labels.ts';
import { requireContainers } from './service-port.ts';
import { ServiceStore } from './service-store.ts';
import { ServiceWriter } from './service-writer.ts';
import { serviceKey, type ServiceRef } from './sources/source.ts';
import type { VirtualService } from './sources/swarm-source.ts';
import { Removals } from './removals.ts';
import type { ServiceView } from './view.ts';

export interface RegistryOptions {
  records: Records;
  networks: Networks;
  addresses: Addresses;
  balancer: Balancer;
  names: Names;
  floating: FloatingAddresses;
  /**
   * Whether this host has addresses to allocate on a network. On a cluster-wide network it has none until it has taken
   * a block of the subnet (a slice, cluster/claims/slices.ts). Default: true.
   */
  hasSubnets?: (networkId: string) => boolean;
  log: Log;
  clock?: Clock;
}

export class ServiceRegistry {
  /** Called with containers that become backends while they run. A listener resolves when it has set their states. */
  readonly onNewBackends = new Listeners<[containerIds: readonly string[]], Promise<void>>();
  /** Called after a definition or the state of a container of this host has changed. */
  readonly onChange = new Listeners();
  /** Called when a container has joined or left. */
  readonly onMembers = new Listeners();
  /** The backends and services of other clusters. */
  readonly peers: PeerServices;
  readonly #options: RegistryOptions;
  readonly #declared: Declarations;
  readonly #known: KnownServices;
  readonly #states: BackendStates;
  readonly #writer: ServiceWriter;
  readonly #hostPorts: HostPortCheck;
  readonly #removals: Removals;
  readonly #store: ServiceStore;
  /** Runs one change at a time. Changes of states do not wait for it. */
  readonly #changes = new KeyedLock();
  /** Whether the datapath is written. While the agent restores its state, the former backends stay in force. */
  #isOpen = false;

  constructor(options: RegistryOptions) {
    this.#options = options;
    this.#declared = new Declarations(options.records);
    this.#known = new KnownServices(options);
    this.#states = new BackendStates(options.records, options.log);
    this.#writer = new ServiceWriter({
      ...options,
      known: this.#known,
      declared: this.#declared,
      states: this.#states,
      isOpen: () => this.#isOpen,
    });
    const { members } = this.#declared;
    const { networks } = options;
    this.#hostPorts = new HostPortCheck({ known: this.#known, members, networks, writer: this.#writer });
    this.#removals = new Removals({
      known: this.#known,
      declared: this.#declared,
      networks: options.networks,
      clock: options.clock ?? monotonicClock,
      isOpen: () => this.#isOpen,
      remove: (service) => this.#forget(service),
    });
    this.#store = new ServiceStore({
      ...options,
      known: this.#known,
      declared: this.#declared,
      removals: this.#removals,
      hasSubnets: options.hasSubnets ?? (() => true),
    });
    this.peers = new PeerServices({
      known: this.#known,
      declared: this.#declared,
      store: this.#store,
      writer: this.#writer,
      isOpen: () => this.#isOpen,
      change: (task) => this.#change(task),
      remove: (service) => this.#forget(service),
    });
  }

  /** The published ports that have an address of their own. */
  get floating(): ServiceWriter['floating'] {
    return this.#writer.floating;
  }

  /** Restores services, definitions and states. Call it once, before `join`. */
  async load(): Promise<void> {
    await this.#known.load();
    for (const service of this.#known.all().filter(isVirtual))
      this.#declared.swarm.set(service, service.addresses);
    await this.#declared.definitions.load();
    await this.#states.load();
  }

  /**
   * Writes all services to the datapath. Call it once, after the containers have joined again. A failed write to the store
   * is only logged: what worked before the restart still works. Rejects with HostError MAP_FULL if a map is too small.
   */
  async open(): Promise<void> {
    this.#isOpen = true;
    await this.#store.setPorts(this.#declared.all());
    this.#writer.start();
    this.#states.deleteOthers(
      new Set([...this.#declared.members.containers(), ...this.fixedBackends().map(({ key }) => key)]),
    );
    try {
      await this.updateNetworks();
    } catch (error) {
      this.#logRemoval(error);
    }
  }

  /**
   * Adds a container that joins a network, before its process starts. Rejects without a change if its labels are wrong
   * (SERVICE_INVALID) or declare a host port that is taken (PORT_IN_USE). Idempotent.
   */
  join(member: Member): Promise<void> {
    return this.#change(async () => {
      if (this.#isOpen) await this.#removals.ofAddresses(member.addresses);
      const before = this.#declared.members.find(member.key);
      const isBackend = this.containerState(member.containerId) !== undefined;
      // If dockerd was killed, it has not removed the container's previous endpoint. So a second endpoint on the same
      // network means that the container has started again.
      const others = this.#declared.members.ofContainer(member.containerId);
      const isRestart = others.some(({ networkId }) => networkId === member.networkId);
      const isStart = before === undefined && (others.length === 0 || isRestart);
      this.#declared.add(member);
      this.onMembers.emit();
      if (!this.#isOpen) return; // `open` writes all services at once.
      const services = this.#declared.servicesOf(member);
      if ((isStart || !isBackend) && services.length > 0) this.#states.set(member.containerId, 'starting');
      const isStrict = before === undefined && this.#mustHaveHostPorts(member, services);
      await this.#apply(services, isStrict, () => this.#remove(member));
      if (member.node === undefined) await this.#assignAddresses();
    });
  }

  /** Gives addresses to the services of networks that this host has begun to use. */
  assignAddresses(): Promise<void> {
    return this.#change(() => this.#assignAddresses());
  }

  /** Removes a container from a network. Idempotent. */
  leave(key: string): Promise<void> {
    return this.#change(async () => {
      const member = this.#declared.members.find(key);
      if (member === undefined) return;
      const services = this.#declared.servicesOf(member);
      this.#remove(member);
      this.onMembers.emit();
      for (const service of services) this.#writer.update(service);
      await this.#store.setPorts(services);
      await this.#removals.ended();
    });
  }

  /** Sets the state of a container. In effect when it returns. */
  setContainerState(id: string, state: BackendState): void {
    const members = this.#declared.members.ofContainer(id);
    const services = members.flatMap((member) => this.#declared.servicesOf(member));
    // The state from another host can arrive before the definition that selects the container, so it is kept anyway.
    const isRemote = members[0]?.node !== undefined;
    if ((services.length === 0 && !isRemote) || !this.#states.set(id, state)) return;
    for (const service of services) this.#writer.update(service);
    if (!isRemote) this.onChange.emit();
  }

  /** Whether any backend is starting or stopping. */
  get isChanging(): boolean {
    return this.#states.isChanging;
  }

  /** Returns the containers of this host that are backends. */
  containers(): string[] {
    const isHere = (id: string): boolean =>
      this.#declared.members.ofContainer(id).some(({ node }) => node === undefined);
    return this.#declared.members
      .containers()
      .filter((id) => isHere(id) && this.containerState(id) !== undefined);
  }

  /** Returns the state of a container, or undefined if it is not a backend. */
  containerState(id: string): BackendState | undefined {
    const isBackend = this.#declared.members
      .ofContainer(id)
      .some((member) => this.#declared.servicesOf(member).length > 0);
    return isBackend ? this.#states.get(id) : undefined;
  }

  /** Returns how the labels of a container declare services; undefined if they do not. */
  declarationOf(id: string): Declaration | undefined {
    return this.#declared.declarationOf(id);
  }

  /** Returns the defined ports that select an endpoint, in the format of the label `weir.service`. */
  definedPortsOf(key: string): string | undefined {
    return this.#declared.definedPortsOf(key);
  }

  /** Returns the backends outside of Docker that need a check. */
  fixedBackends(): FixedCheck[] {
    return this.#declared.definitions.checks();
  }

  /** Sets the result of a check of `fixedBackends`. */
  setCheckState(key: string, state: BackendState): void {
    if (!this.#states.set(key, state)) return;
    for (const definition of this.#declared.definitions.all())
      if (definition.backends.some((backend) => checkKey(definition, backend) === key))
        this.#writer.update(definition);
  }

  /** Assigns a new address to the service that has this one. In effect when it resolves. */
  replaceAddress(address: string): Promise<void> {
    return this.#change(async () => {
      const service = this.#known.at(address);
      if (service === undefined || isVirtual(service)) return;
      await this.#forget(service);
      await this.#apply([service], false, () => {});
    });
  }

  /** Returns the name of the service that has an address. */
  serviceAt(address: string): string | undefined {
    return this.#known.at(address)?.name;
  }

  /**
   * Returns the networks with a running task of Docker Swarm for whose service `setVirtualServices` has not been called
   * yet. The virtual addresses of these networks must be read from Docker.
   */
  unreportedNetworks(): string[] {
    const running = this.#declared.swarm
      .unreported()
      .filter(({ containerId }) => this.#states.get(containerId) === 'healthy');
    return [...new Set(running.map(({ networkId }) => networkId))];
  }

  /** Sets the virtual addresses of all services that Docker Swarm has on a network. In effect when it resolves. */
  setVirtualServices(networkId: string, services: readonly VirtualService[]): Promise<void> {
    return this.#change(async () => {
      for (const { name, addresses, endpoints } of services) {
        const service = { networkId, name };
        this.#declared.swarm.set(service, addresses);
        await this.#apply([service], false, () => {});
        this.#declared.swarm.setReported(endpoints);
      }
      await this.#removals.ended();
      this.#writer.updateNames();
    });
  }

  definitions(): Definition[] {
    return this.#declared.definitions.all();
  }

  definitionsOf(service: ServiceRef): Definition[] {
    return this.#declared.definitions.of(service);
  }

  /**
   * Adds or replaces a definition. Durable and in effect when it resolves. Rejects without a change with UserError
   * PORT_IN_USE or POOL_EXHAUSTED. Without `isStrict`, a host port that is taken is only reported by `unpublished`.
   */
  define(definition: Definition, isStrict = true): Promise<void> {
    return this.#change(async () => {
      const before = this.#declared.definitions.find(definition);
      const backends = new Set(this.containers());
      await this.#declared.definitions.set(definition);
      await Promise.all(this.onNewBackends.emit(this.containers().filter((id) => !backends.has(id))));
      await this.#apply([definition], isStrict, () =>
        before === undefined
          ? this.#declared.definitions.delete(definition)
          : this.#declared.definitions.set(before),
      );
      this.onChange.emit();
    });
  }

  /** Removes definitions of a service. If nothing declares the service any more, removes it with its address. */
  undefine(service: ServiceRef, definitions: readonly Definition[]): Promise<void> {
    return this.#change(async () => {
      for (const definition of definitions) await this.#declared.definitions.delete(definition);
      this.onChange.emit();
      const ports = this.#declared.portsOf(service);
      if (ports.length === 0) return this.#forget(service);
      this.#writer.update(service);
      await this.#store.setOnly(service, ports);
      this.#writer.update(service); // This second write removes the ports that only other clusters have now.
    });
  }

  /** Removes services of removed networks, and updates names. Call it after networks have changed. */
  updateNetworks(): Promise<void> {
    return this.#change(async () => {
      try {
        await this.#removals.gone();
      } finally {
        this.#writer.updateNames();
      }
    });
  }

  /** Removes services that nothing has declared for a day. */
  removeUnused(): Promise<void> {
    return this.#change(async () => {
      await this.#removals.gone(); // This is repeated here in case it failed before.
      await this.#removals.expired();
    });
  }

  /**
   * Frees an address of a full subnet: removes the service that nothing has declared for the longest time. Returns false
   * if there is none.
   */
  reclaim(subnet: string): Promise<boolean> {
    return this.#change(() => this.#removals.oldest(subnet));
  }

  /** Calls `updateNetworks` in the background. */
  networksChanged(): void {
    if (!this.#isOpen) return;
    this.updateNetworks().catch((error: unknown) => this.#logRemoval(error));
  }

  /** Returns why services are not reachable by host ports that they declare. */
  unpublished(): ReturnType<ServiceWriter['unpublished']> {
    return this.#writer.unpublished();
  }

  /** Tries again to publish services on host ports that were taken. */
  publishAgain(): void {
    this.#writer.publishAgain();
  }

  /** Frees a host port for a container of this host, if only containers of other hosts declare it for a service. */
  releasePort(hostPort: number, protocol: Protocol): void {
    this.#writer.release(hostPort, protocol);
  }

  /** Returns the addresses of all services. */
  addresses(): string[] {
    return this.#known.all().flatMap(({ addresses }) => addresses);
  }

  /** Returns one item for each port of each service. */
  list(): ServiceView[] {
    return this.#writer.list();
  }

  /**
   * Whether a new container must fail to start if a host port of its services is in use. That never applies to a
   * container of another host. A local container without the label `weir.publish` is not refused for a port that its
   * service already fails to publish, such as one that only containers of other hosts declare.
   */
  #mustHaveHostPorts({ node, labels }: Member, services: readonly ServiceRef[]): boolean {
    if (node !== undefined) return false;
    return PUBLISH_LABEL in labels || services.every((service) => this.#writer.isComplete(service));
  }

  async #assignAddresses(): Promise<void> {
    const services = this.#isOpen ? this.#store.lackingAddresses() : [];
    if (services.length === 0) return;
    await this.#store.setPorts(services);
    for (const service of services) this.#writer.update(service);
    this.#writer.updateNames();
  }

  #logRemoval(error: unknown): void {
    this.#options.log.error('cannot remove the services of a network', { reason: describeError(error) });
  }

  /** Runs a change after all earlier ones. If a write to the store fails, the next change repeats it. */
  #change<T>(task: () => Promise<T>): Promise<T> {
    return this.#changes.run('', task);
  }

  /**
   * Puts changed services into force. If it fails, reverts the change with `undo` and rejects. With `isStrict`, a
   * published port that is taken is such a failure; otherwise the service works without that port.
   */
  async #apply(
    services: readonly ServiceRef[],
    isStrict: boolean,
    undo: () => void | Promise<void>,
  ): Promise<void> {
    const added: ServiceRef[] = [];
    const before = services.map((service) => this.#known.find(serviceKey(service)));
    const mayGetDnsName = before.some((known) => !isOwn(known) || known.addresses.length === 0);
    try {
      for (const service of services) {
        const ports = this.#declared.portsOf(service);
        if (isStrict && this.#isOpen) {
          requireContainers(service, ports, this.#options.networks);
          this.#hostPorts.require(service, ports);
          this.floating.require(service, ports);
        }
        if (ports.length === 0) continue; // Docker has not reported the service's virtual address yet.
        if (await this.#store.set(service, ports, isStrict)) added.push(service);
        this.#writer.update(service, isStrict);
        if (isStrict) await this.floating.assign(service);
      }
      if (mayGetDnsName) this.#writer.updateNames();
    } catch (error) {
      await undo();
      for (const service of services) this.#writer.update(service);
      for (const service of added) await this.#forget(service);
      this.#writer.publishAgain();
      throw error;
    }
  }

  #remove(member: Member): void {
    this.#declared.remove(member);
    if (this.#declared.members.ofContainer(member.containerId).length === 0)
      // `healthy` is the default, so this deletes the stored state.
      this.#states.set(member.containerId, 'healthy');
  }

  async #forget(service: ServiceRef): Promise<void> {
    this.#declared.swarm.set(service, []);
    this.#writer.remove(service);
    await this.#known.delete(service);
    this.#writer.updateNames();
  }
}
