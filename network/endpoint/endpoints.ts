/**
 * Connects containers to weir's networks when a runtime such as Docker starts them, and disconnects them again. This
 * file manages the life cycle of endpoints: create, join, leave, remove and restore. A runtime may repeat any call, so
 * every call is idempotent, and a failed one is rolled back.
 *
 * Rules apply to a container by its identity, which includes all its networks. So each join or leave also updates the
 * identity and the routes of the container's other endpoints, which share its sandbox (its network namespace). Calls
 * hold a lock for the endpoint, and then one for the sandbox. An endpoint's "owner" is its container and identity, as
 * the BPF maps have them.
 *
 * For example, `docker network connect back web` creates an endpoint that passes no traffic. When it joins, both
 * endpoints of web get a new identity with the label `weir:network=back`. If weir cannot learn a new container's labels
 * in time, the container starts with the placeholder identity `init`, and `resolve` sets the real one later.
 */
import { BugError, KeyedLock, Listeners, UserError } from '../../base/core/index.ts';
import type { Attachment } from '../datapath/index.ts';
import { ContainerNames } from './container-names.ts';
import { ContainerFinder } from './container-finder.ts';
import { ContainerRoutes, type FamilyRouting } from './container-routes.ts';
import type { Container, EndpointFacts, PodFacts } from './contract.ts';
import {
  endpointAddresses,
  type Endpoint,
  type EndpointView,
  onDemandIdentityNames,
  sameEndpoint,
  setAudit,
  setNetwork,
  endpointSpec,
  endpointState,
  endpointView,
  isOnWeirNetwork,
} from './endpoint.ts';
import type { EndpointsOptions } from './options.ts';
import { DeniedPrivateNames } from './private-names.ts';
import { portsOn, PublishedPorts } from './published-ports.ts';
import type { EndpointRequest, JoinRequest, PublishRequest } from './requests.ts';
import { formerHolder, requireSpace, Sandboxes, listSandboxes } from './sandboxes.ts';
import { ServiceMembership } from './service-membership.ts';
import { allFinished, Steps } from './steps.ts';
import { EndpointTable } from './table.ts';

/** The interface of an endpoint that has joined, and the routes that the runtime has to add to its container. */
export interface Joined {
  attachment: Attachment;
  routing: FamilyRouting[];
}

export class Endpoints {
  /** Called when the labels of an endpoint's container are still unknown after it has joined. */
  readonly onWaiting = new Listeners();
  /** Called when the container of an endpoint is known, also after a restart. */
  readonly onContainer = new Listeners<[Pick<Endpoint, 'networkId' | 'runtime'>, containerId: string]>();
  /** Called when `retryRoutes` has work. */
  readonly onRoutesDue: Listeners;
  readonly names: ContainerNames;
  readonly #privateNames: DeniedPrivateNames;
  readonly #options: EndpointsOptions;
  readonly #table: EndpointTable;
  readonly #sandboxes: Sandboxes;
  readonly #routes: ContainerRoutes;
  readonly #finder: ContainerFinder;
  readonly #steps: Steps;
  readonly #ports: PublishedPorts;
  readonly #services: ServiceMembership;
  /** Runs one call at a time per endpoint. Lock order: endpoint, then sandbox. */
  readonly #calls = new KeyedLock();
  readonly #sandboxLocks = new KeyedLock();

  constructor(options: EndpointsOptions) {
    this.#options = options;
    this.#table = new EndpointTable(options);
    this.names = new ContainerNames(options, this.#table);
    this.#privateNames = new DeniedPrivateNames(options);
    this.#sandboxes = new Sandboxes(options, this.#table, this.#privateNames);
    this.#routes = new ContainerRoutes(options);
    this.onRoutesDue = this.#routes.onDue;
    this.#finder = new ContainerFinder(options, this.#table, (id, name) => this.setNetworkName(id, name));
    this.#steps = new Steps(options.log);
    const persist = (endpoint: Endpoint): Promise<unknown> => this.#table.persist(endpoint);
    this.#ports = new PublishedPorts({ datapath: options.datapath, steps: this.#steps, persist });
    this.#services = new ServiceMembership(options);
  }

  /** Creates an endpoint that passes no traffic until it joins. Returns its MAC address. Durable when it resolves. */
  create(request: EndpointRequest): Promise<string> {
    return this.#calls.run(request.endpointId, async () => {
      // This throws if the network is unknown.
      this.#options.networks.get(request.networkId);
      const known = this.#table.find(request.endpointId);
      if (known?.state === 'left') await this.#removeEndpoint(known);
      else if (known !== undefined) return sameEndpoint(known, request);
      for (const address of endpointAddresses(request.addresses)) await this.#removeUnused(address);
      await this.#addNewSubnets(request);
      const endpoint = this.#table.add(request);
      await this.#steps.withRollback(
        () => allFinished([this.#table.persist(endpoint), this.#attach(endpoint, request.peer)]),
        () => this.#removeEndpoint(endpoint),
      );
      return endpoint.mac;
    });
  }

  /**
   * Assigns an identity to the endpoint and activates it in the datapath. If it rejects, the endpoint stays as it was
   * created.
   */
  join({ networkId, endpointId, sandbox, container }: JoinRequest): Promise<Joined> {
    return this.#calls.run(endpointId, async () => {
      const endpoint = this.#table.get(endpointId, networkId);
      if (endpoint.state !== 'joined') await this.#enterSandbox(endpoint, sandbox, container);
      else if (endpoint.sandbox !== sandbox) {
        throw new UserError(
          'ENDPOINT_BUSY',
          `endpoint ${endpointId.slice(0, 12)} already belongs to another container`,
        );
      }
      const others = this.#routed(sandbox).filter((member) => member !== endpoint);
      const { attachment } = endpoint;
      if (attachment === undefined) throw new BugError('cannot join an endpoint without an interface');
      return { attachment, routing: endpoint.port ? [] : this.#routes.routingOf(endpoint, others) };
    });
  }

  /** Publishes all ports or none. Durable when it resolves. Idempotent. */
  publish({ networkId, endpointId, ports }: PublishRequest): Promise<void> {
    return this.#calls.run(endpointId, async () => {
      const endpoint = this.#table.get(endpointId, networkId);
      const network = this.#options.networks.get(networkId);
      // After a power cut, dockerd may never remove the ports of the container's previous start.
      for (const { key } of this.#table.formerPublishers(endpoint)) await this.unpublish(key);
      await this.#ports.publish(endpoint, portsOn(network, ports, endpointAddresses(endpoint)));
    });
  }

  /** Removes all published ports of an endpoint. Idempotent. */
  unpublish(key: string): Promise<void> {
    return this.#calls.run(key, async () => {
      const endpoint = this.#table.find(key);
      if (endpoint !== undefined) await this.#ports.unpublish(endpoint);
    });
  }

  /** Disconnects the endpoint from its container, whose other endpoints get a new identity. Idempotent. */
  leave(key: string): Promise<void> {
    return this.#calls.run(key, async () => {
      const endpoint = this.#table.find(key);
      if (endpoint?.state !== 'joined') return;
      this.#table.touch(endpoint, 'left');
      await this.#services.leave(key);
      await this.#updateOwners(endpoint.sandbox);
      await this.#updateRoutes(endpoint.sandbox);
    });
  }

  /** Removes an endpoint with its ports and its identity. Idempotent; can be called again after a failure. */
  remove(key: string): Promise<void> {
    return this.#calls.run(key, async () => {
      const endpoint = this.#table.find(key);
      if (endpoint !== undefined) await this.#removeEndpoint(endpoint);
    });
  }

  /** Restores all endpoints after a restart, without Docker's API. After a failure, the record is kept. */
  async restore(): Promise<void> {
    await this.#table.load();
    const endpoints = this.#table.all();
    for (const endpoint of endpoints)
      await this.#steps.attempt(
        `restore endpoint ${endpoint.key}`,
        async () => {
          this.#reportOwner(endpoint);
          await this.#attach(endpoint);
          await this.#options.datapath.restorePorts(endpoint.key, endpoint.ports);
          if (endpoint.state === 'joined') await this.#services.join(endpoint);
        },
        [endpoint],
      );
    for (const sandbox of listSandboxes(endpoints))
      await this.#steps.attempt(
        `restore container in ${sandbox}`,
        () => this.#updateOwners(sandbox),
        this.#table.members(sandbox),
      );
    this.#routes.restore(endpoints.filter(isOnWeirNetwork));
  }

  /**
   * Sets the container of an endpoint, if the runtime could not name it in time while the endpoint joined. The endpoint
   * then gets its real identity instead of `init`.
   */
  resolve(key: string, facts: EndpointFacts): Promise<void> {
    return this.#calls.run(key, async () => {
      const endpoint = this.#table.find(key);
      if (endpoint?.state !== 'joined') return;
      await this.setNetworkName(endpoint.networkId, facts.networkName);
      await this.#setContainer(endpoint, facts.container);
    });
  }

  /**
   * Changes audit mode of an endpoint until it is removed. Durable and in effect when it resolves; unchanged when it
   * rejects. Throws UserError ENDPOINT_UNKNOWN.
   */
  setAudit(key: string, audit: boolean): Promise<void> {
    return this.#calls.run(key, async () => {
      const endpoint = this.#table.known(key);
      const before = endpoint.audit === true;
      const set = (value: boolean): Promise<void> => {
        setAudit(endpoint, value);
        return this.#updateOwners(endpoint.sandbox);
      };
      await this.#steps.withRollback(
        async () => {
          await set(audit);
          await this.#table.persist(endpoint);
        },
        () => set(before),
      );
    });
  }

  /** Completes the routes of a container that was started or connected to a network. */
  started(containerId: string): void {
    this.#routes.complete(this.#table.ofContainer(containerId).filter(isOnWeirNetwork));
  }

  /** Completes the routes of containers that are starting. Must be called after a change of links on this host. */
  completeRoutes(): void {
    this.#routes.completeStarting();
  }

  /** Repeats the updates of routes that have failed or have come too early. Resolves to whether none is left. */
  async retryRoutes(): Promise<boolean> {
    for (const sandbox of listSandboxes(this.#routes.due())) await this.#updateRoutes(sandbox);
    return this.#routes.due().length === 0;
  }

  /** Returns the sandboxes of the containers on mesh networks. */
  meshSandboxes(): Set<string> {
    return listSandboxes(this.#table.all().filter((endpoint) => this.#routes.isOnMesh(endpoint)));
  }

  /**
   * Updates the routes of containers on mesh networks after a change of `meshRanges`. Rejects if that fails for one of
   * them.
   */
  async updateMeshRoutes(): Promise<void> {
    const sandboxes = [...this.meshSandboxes()];
    for (const sandbox of sandboxes) await this.#updateRoutes(sandbox);
    const failed = sandboxes.flatMap((each) => this.#table.members(each)).find((each) => each.routeProblem);
    if (failed !== undefined) throw new Error(`container ${failed.container?.name}: ${failed.routeProblem}`);
  }

  /**
   * Updates the identities of the containers with these names. Call it when a rule uses a name for the first time,
   * because only then does the name become part of the identity.
   */
  async updateNames(names: readonly string[]): Promise<void> {
    const isNamed = (endpoint: Endpoint): boolean =>
      onDemandIdentityNames(endpoint.container).some((name) => names.includes(name));
    for (const sandbox of listSandboxes(this.#table.all().filter(isNamed))) await this.#updateOwners(sandbox);
  }

  /** Updates the identities of containers whose `--add-host` has an address that this host or a service has gained or lost. */
  async updatePlaces(): Promise<void> {
    const outdated = this.#table.all().filter((each) => this.#privateNames.isOutdated(each));
    await allFinished(Array.from(listSandboxes(outdated), (sandbox) => this.#updateOwners(sandbox)));
  }

  /** Updates the identity of a container after a change of `allowIn`, `addressLabels` or `guestLabels`. */
  updateSandbox(sandbox: string): Promise<void> {
    return this.#updateOwners(sandbox);
  }

  /** Changes the name of a container. */
  rename(containerId: string, name: string): Promise<void> {
    return this.#change(containerId, (known) => (known.name === name ? undefined : { ...known, name }));
  }

  /** Changes the labels and rules of a pod. Durable and in effect when it resolves. */
  relabel(containerId: string, facts: PodFacts): Promise<void> {
    return this.#change(containerId, (known) => ({ ...known, ...facts }));
  }

  /**
   * Updates routes after a container has joined or left a network of another driver, which may provide its default
   * route.
   */
  async foreignNetwork(containerId: string, name: string, isOn: boolean): Promise<void> {
    const members = this.#table.ofContainer(containerId);
    for (const { container } of members) if (container !== undefined) setNetwork(container, name, isOn);
    for (const sandbox of listSandboxes(members)) await this.#updateRoutes(sandbox);
  }

  /** Sets the name of a network. It is a label of all containers on the network, so their identities change. */
  async setNetworkName(networkId: string, name: string): Promise<void> {
    const changed = await this.#options.networks.setName(networkId, name);
    if (changed.length === 0) return;
    const touched = this.#table.all().filter((endpoint) => changed.includes(endpoint.networkId));
    for (const sandbox of listSandboxes(touched)) await this.#updateOwners(sandbox);
  }

  list(): EndpointView[] {
    return this.#views(this.#table.all());
  }

  /** Returns the endpoints of one container. */
  ofContainer(containerId: string): EndpointView[] {
    return this.#views(this.#table.ofContainer(containerId));
  }

  /** Returns the endpoints whose container is not known yet. */
  withoutContainer(): EndpointView[] {
    return this.#views(this.#table.withoutContainer());
  }

  /** Returns the endpoints that are not in the state `ready`. */
  incomplete(): EndpointView[] {
    return this.#views(this.#table.all().filter((endpoint) => endpointState(endpoint) !== 'ready'));
  }

  #views(endpoints: Endpoint[]): EndpointView[] {
    const { networks } = this.#options;
    return endpoints.map((each) =>
      endpointView(each, networks.findAny(each.networkId)?.name ?? each.networkId.slice(0, 12)),
    );
  }

  /** Returns the container and the addresses of an endpoint. */
  find(key: string): Pick<Endpoint, 'container' | 'ipv4'> | undefined {
    return this.#table.find(key);
  }

  /** Returns the known containers, once for each endpoint. With `names`, only those that have one of them. */
  containers(names?: readonly string[]): Container[] {
    return (names ? this.#table.withNames(names) : this.#table.all()).flatMap((each) => each.container ?? []);
  }

  /** Returns the sandboxes with their containers; undefined for one that is not known yet. With `label`, only those that have it. */
  sandboxes(label?: string): Map<string, Container | undefined> {
    const all = label === undefined ? this.#table.all() : this.#table.withLabel(label);
    return new Map(all.flatMap(({ sandbox, container }) => (sandbox ? [[sandbox, container]] : [])));
  }

  /** Returns the path of the network namespace of the container with this address. */
  sandboxOf(address: string): string | undefined {
    return this.#table.withAddress(address)?.sandbox;
  }

  /** Returns the keys of the endpoints in a network namespace. */
  keysIn(sandbox: string): string[] {
    return this.#table.keysIn(sandbox);
  }

  /**
   * Whether the container with this address is also on a network where weir's rules do not apply: one of another driver,
   * or a bridge while the rules are off there.
   */
  isMixed(address: string): boolean {
    return !this.#options.networks.hasAll(this.#table.withAddress(address)?.container?.networks ?? []);
  }

  /** Whether the endpoint exists, no call for it is running, and the last one was at least `ms` ago. */
  isIdle(key: string, ms: number): boolean {
    const endpoint = this.#table.find(key);
    return endpoint !== undefined && !this.#calls.isBusy(key) && this.#table.idleMs(endpoint) >= ms;
  }

  /**
   * Removes an endpoint with this address that no container uses. Docker reuses an address only after it was released,
   * so such an endpoint is left from a call that failed, or from a crash: at its start, dockerd deletes the namespaces
   * of dead containers and releases their addresses, but does not call a driver that it has not loaded yet.
   */
  async #removeUnused(address: string): Promise<void> {
    const other = this.#table.withAddress(address);
    if (other === undefined) return;
    const isDead = other.sandbox !== undefined && this.#options.hasNamespace?.(other.sandbox) === false;
    if (!isDead && (other.state === 'joined' || this.#calls.isBusy(other.key))) return;
    await this.#steps.attempt('remove an unused endpoint', () => this.remove(other.key));
  }

  /** Adds the subnets of an endpoint's addresses to its network. */
  #addNewSubnets({ networkId, addresses }: EndpointRequest): Promise<void> {
    return this.addSubnets(
      networkId,
      [addresses.onLink, addresses.onLink6].filter((subnet) => subnet !== undefined),
    );
  }

  /** Adds subnets to a network, and routes to the new ones in its running containers. */
  async addSubnets(networkId: string, subnets: readonly string[]): Promise<void> {
    const { networks } = this.#options;
    const added = await Promise.all(subnets.map((subnet) => networks.extend(networkId, subnet)));
    if (!added.includes(true)) return;
    const members = this.#table.all().filter((endpoint) => endpoint.networkId === networkId);
    for (const sandbox of listSandboxes(members)) await this.#updateRoutes(sandbox);
  }

  async #attach(endpoint: Endpoint, peer?: EndpointRequest['peer']): Promise<void> {
    const { datapath, networks } = this.#options;
    const spec = endpointSpec(endpoint, networks.spec(endpoint.networkId));
    endpoint.attachment = await datapath.createEndpoint(peer === undefined ? spec : { ...spec, peer });
  }

  async #enterSandbox(endpoint: Endpoint, sandbox: string, container?: Container): Promise<void> {
    if (container !== undefined) this.#table.setContainer(endpoint, container);
    await this.#finder.identify(endpoint, sandbox);
    const [conflict] = this.#options.networks.nameConflicts(endpoint.networkId);
    if (conflict !== undefined) throw conflict;
    await this.#steps.withRollback(
      async () => {
        await this.#services.join(endpoint);
        this.names.check(endpoint);
        await this.#sandboxLocks.run(sandbox, () => {
          this.#addToSandbox(endpoint, sandbox);
          return allFinished([
            this.#sandboxes.update(this.#table.members(sandbox)),
            this.#table.persist(endpoint),
          ]);
        });
      },
      () => this.#undoJoin(endpoint, sandbox),
    );
    const isNamed = this.#options.networks.get(endpoint.networkId).name !== undefined;
    if (endpoint.container === undefined || !isNamed) this.onWaiting.emit();
    if (isOnWeirNetwork(endpoint)) this.#routes.expect(endpoint);
    this.#reportOwner(endpoint);
  }

  #addToSandbox(endpoint: Endpoint, sandbox: string): void {
    if (isOnWeirNetwork(endpoint)) {
      const others = this.#routed(sandbox);
      requireSpace(others);
      this.#routes.update(others, endpoint);
    }
    this.#table.setSandbox(endpoint, sandbox);
    this.#table.touch(endpoint, 'joined');
  }

  /** Resets an endpoint after a failed join. Docker deletes it next. */
  async #undoJoin(endpoint: Endpoint, sandbox: string): Promise<void> {
    this.#table.touch(endpoint, 'created');
    this.#table.setSandbox(endpoint, undefined);
    delete endpoint.owner;
    await this.#services.leave(endpoint.key);
    await this.#updateOwners(sandbox);
    await this.#updateRoutes(sandbox);
    await this.#options.identities.release(endpoint.key);
    await this.#table.persist(endpoint);
  }

  /**
   * Changes the stored data of a container. `change` runs after earlier calls have ended, and returns undefined for no
   * change.
   */
  async #change(containerId: string, change: (known: Container) => Container | undefined): Promise<void> {
    for (const endpoint of this.#table.ofContainer(containerId))
      await this.#calls.run(endpoint.key, async () => {
        const next = endpoint.state === 'joined' && endpoint.container && change(endpoint.container);
        if (next) await this.#setContainer(endpoint, next);
      });
  }

  async #setContainer(endpoint: Endpoint, container: Container): Promise<void> {
    this.#table.setContainer(endpoint, container);
    this.#reportOwner(endpoint);
    await this.#steps.attempt(
      `add container ${container.name} to its services`,
      () => this.#services.join(endpoint),
      [endpoint],
    );
    await this.#updateOwners(endpoint.sandbox);
    await this.#updateRoutes(endpoint.sandbox);
    await this.#table.persist(endpoint);
  }

  /** Tells the listeners, such as the address allocator, which container has an endpoint's addresses. */
  #reportOwner(endpoint: Endpoint): void {
    if (endpoint.container === undefined || endpoint.port) return;
    const { id, name } = endpoint.container;
    for (const address of endpointAddresses(endpoint)) this.#options.onOwner?.(address, { id, name });
    this.onContainer.emit(endpoint, id);
  }

  /** Computes the identity of the container in a sandbox again, and writes it to the datapath for all its endpoints. */
  async #updateOwners(sandbox: string | undefined): Promise<void> {
    if (sandbox === undefined) return;
    await this.#sandboxLocks.run(sandbox, () => this.#sandboxes.update(this.#table.members(sandbox)));
  }

  /** Returns a container's endpoints on weir networks. Docker sets the routes of those on its bridges. */
  #routed(sandbox: string): Endpoint[] {
    return this.#table.members(sandbox).filter(isOnWeirNetwork);
  }

  /** Updates the routes of a container whose networks have changed. */
  async #updateRoutes(sandbox: string | undefined): Promise<void> {
    if (sandbox === undefined) return;
    await this.#sandboxLocks.run(sandbox, () => Promise.resolve(this.#routes.update(this.#routed(sandbox))));
  }

  async #removeEndpoint(endpoint: Endpoint): Promise<void> {
    const { datapath, identities } = this.#options;
    this.#table.touch(endpoint, 'left');
    await this.#services.leave(endpoint.key);
    await this.#steps.attempt('update the other endpoints of a container', () =>
      this.#updateOwners(endpoint.sandbox),
    );
    await datapath.removeEndpoint(endpoint.key);
    await identities.release(endpoint.key);
    if (endpoint.owner?.former) await identities.release(formerHolder(endpoint.key));
    await this.#table.forget(endpoint);
  }
}
