/**
 * A container should get its previous address again when it restarts. But before Docker 29, dockerd's request for an
 * address does not say which container it is for. This file infers that container, the "claimant", from Docker's files.
 *
 * Candidates are the stopped containers that are configured with the network and have no fixed address. dockerd mounts
 * a container's root file system before it requests an address, so started-containers.ts ranks the candidates by their
 * mounts. `docker commit` mounts it too, so an uncertain candidate counts only if dockerd has also locked it. The
 * chosen container stays "pending" until it joins the network, so that a concurrent request is not attributed to the
 * same container.
 *
 * Example: `docker start web` causes a request for 10.210.1.0/24. Both `web` and `db` are stopped and on that network,
 * but only `web` is mounted, so it is the claimant. A request for the network's IPv6 subnet, which follows before
 * Docker creates the endpoint, is attributed to `web` too.
 */
import { readFileSync } from 'node:fs';
import { ipFamily, KeyedLock, Listeners, parseCidr } from '../../base/core/index.ts';
import type { DockerClient, DockerEvent } from '../client/docker-client.ts';
import { type Endpoints, type EndpointView, isOfDocker, type Network } from '../../network/endpoint/index.ts';
import type { ContainerFile } from './container-file.ts';
import { ContainerIndex } from './container-index.ts';
import type { DockerFolder, DockerFolderSource } from './docker-folder.ts';
import { MountTable } from './mount-table.ts';
import { type StartedContainer, startedContainers, type StartSigns } from './started-containers.ts';

export interface AddressClaims {
  /** The container that the request is for; undefined if it cannot be determined. */
  claimant?: { id: string; name: string };
  /** IDs of all containers, running or not, except those that Compose 1 has renamed in order to replace them. */
  existing: ReadonlySet<string>;
  /** The fixed addresses (`--ip`, `--ip6`) of all containers, running or not. */
  configured: ReadonlySet<string>;
}

export interface AddressClaimantsOptions {
  folder: DockerFolderSource;
  networks: { list(): Network[] };
  endpoints: Pick<Endpoints, 'list' | 'ofContainer' | 'withoutContainer' | 'onContainer'>;
  docker: Pick<DockerClient, 'isLocked'>;
}

/** A container that was found for a request but has not joined the network yet. */
interface PendingContainer {
  id: string;
  subnet: string;
}

export class AddressClaimants {
  /** Called after a container was removed. */
  readonly onRemoved = new Listeners();
  readonly #options: AddressClaimantsOptions;
  readonly #containers = new ContainerIndex();
  /** Runs one call at a time, because each result affects the next one. */
  readonly #calls = new KeyedLock();
  /** The wall time in milliseconds of each container's last stop. */
  readonly #stoppedAt = new Map<string, number>();
  /** The wall time in milliseconds of the last `docker cp` from each container. */
  readonly #copiedAt = new Map<string, number>();
  /** Pending containers by network, the oldest first. dockerd creates one endpoint of a network at a time. */
  readonly #pending = new Map<string, PendingContainer[]>();
  /** Containers that are or were on a network, by network id. `#reconnected` chooses among them. */
  readonly #seenOnNetwork = new Map<string, Set<string>>();
  /** Containers that have joined a network since the last request for it, by network id. */
  readonly #arrived = new Map<string, Set<string>>();

  constructor(options: AddressClaimantsOptions) {
    this.#options = options;
    options.endpoints.onContainer.add((endpoint, id) => {
      const { networkId } = endpoint;
      if (isOfDocker(endpoint))
        this.#arrived.set(networkId, (this.#arrived.get(networkId) ?? new Set<string>()).add(id));
    });
  }

  /** Records an event about a container. */
  handleEvent({ action, id, time }: Pick<DockerEvent, 'action' | 'id' | 'time'>): void {
    if (action === 'stop') this.#stoppedAt.set(id, time);
    else if (action === 'archive-path') this.#copiedAt.set(id, time);
    if (action !== 'destroy') return;
    for (const known of [
      this.#stoppedAt,
      this.#copiedAt,
      ...this.#seenOnNetwork.values(),
      ...this.#arrived.values(),
    ])
      known.delete(id);
    this.onRemoved.emit();
  }

  /**
   * Returns the networks of all containers, running or not: their IDs, or names before a container's first start.
   * Undefined if Docker's files cannot be read.
   */
  networks(): Set<string> | undefined {
    try {
      const folder = this.#options.folder();
      if (folder === undefined) return undefined;
      this.#containers.update(folder.path);
      const all = this.#containers.all().flatMap(({ networks }) => [...networks]);
      return new Set(all.map(([name, { id }]) => id || name));
    } catch {
      return undefined;
    }
  }

  /**
   * Finds the container for a request from `subnet`. `name` is the container's name if Docker has sent it. Resolves to
   * undefined if Docker's files cannot be read.
   */
  find(subnet: string, name = ''): Promise<AddressClaims | undefined> {
    return this.#calls.run('', () => this.#find(subnet, name));
  }

  close(): void {
    this.#containers.close();
  }

  async #find(subnet: string, name: string): Promise<AddressClaims | undefined> {
    const folder = this.#options.folder();
    if (folder === undefined) return undefined;
    try {
      const containers = this.#containers;
      containers.update(folder.path, () => this.#running(subnet, name));
      const claimant = name === '' ? await this.#inferClaimant(subnet, folder) : containers.named(name);
      return {
        ...(claimant && { claimant: { id: claimant.id, name: claimant.name } }),
        existing: containers.existing,
        configured: containers.configured(),
      };
    } catch {
      return undefined;
    }
  }

  /** Returns the networks that have a subnet, and a test for their endpoints. */
  #networksWith(subnet: string): { networks: Network[]; isMember: (endpoint: EndpointView) => boolean } {
    const networks = this.#options.networks.list().filter(({ pools }) => pools.includes(subnet));
    const ids = new Set(networks.map(({ id }) => id));
    return { networks, isMember: (endpoint) => ids.has(endpoint.networkId) && isOfDocker(endpoint) };
  }

  /**
   * Returns the containers that already run on this subnet. They request no address in it, so the index may put off
   * reading their changed files.
   */
  #running(subnet: string, name: string): Set<string> {
    const running = this.#options.endpoints
      .list()
      .filter(this.#networksWith(subnet).isMember)
      .filter(({ state, containerName }) => state === 'ready' && containerName !== name);
    return new Set(running.map(({ containerId }) => containerId));
  }

  /** Infers the container for a request without a name, as the head of this file describes. */
  async #inferClaimant(subnet: string, folder: DockerFolder): Promise<ContainerFile | undefined> {
    const { endpoints } = this.#options;
    const { networks, isMember } = this.#networksWith(subnet);
    const [network] = networks; // several networks share a subnet only if an earlier version created them
    if (network === undefined) return undefined;
    const hasJoined = (id: string): boolean => endpoints.ofContainer(id).some(isMember);
    // The number of endpoints that Docker has created, but whose container is not known yet.
    const joining = endpoints.withoutContainer().filter(isMember).length;
    const pending = (this.#pending.get(network.id) ?? []).filter(({ id }) => !hasJoined(id));
    const last = pending.at(-1);
    // This request is for the second address family of the last pending container.
    if (last !== undefined && last.subnet !== subnet && pending.length > joining)
      return this.#containers.get(last.id);
    // Keep only as many pending containers as endpoints are joining. A wrong guess never joins and would stay pending,
    // so the oldest are dropped.
    this.#pending.set(network.id, pending.slice(Math.max(0, pending.length - joining)));
    const former = this.#seenOnNetwork.get(network.id) ?? new Set();
    this.#seenOnNetwork.set(network.id, former);
    for (const id of this.#takeArrived(networks).filter(hasJoined)) former.add(id);
    const pendingIds = new Set([...this.#pending.values()].flat().map(({ id }) => id));
    const stopped = this.#containers
      .stopped()
      .filter((each) => networks.some((item) => needsAddress(each, item, subnet)))
      .filter(({ id }) => !pendingIds.has(id) && !hasJoined(id));
    const first = await this.#firstLocked(startedContainers(stopped, this.#startSigns(folder)));
    if (first === undefined) return this.#reconnected(former, hasJoined);
    this.#pending.get(network.id)?.push({ id: first.id, subnet });
    former.add(first.id);
    return first;
  }

  /** Returns the containers that have joined these networks since the last call. */
  #takeArrived(networks: readonly Network[]): string[] {
    const arrived = networks.flatMap(({ id }) => [...(this.#arrived.get(id) ?? [])]);
    for (const { id } of networks) this.#arrived.delete(id);
    return arrived;
  }

  #startSigns({ path, mounts }: DockerFolder): StartSigns {
    return {
      now: Date.now(),
      folder: path,
      readMounts: () => new MountTable(readFileSync(mounts, 'latin1')),
      stoppedAt: this.#stoppedAt,
      copiedAt: this.#copiedAt,
    };
  }

  /**
   * Returns the container for `docker network connect` of a running container: the only one that was disconnected before.
   */
  #reconnected(former: Set<string>, hasJoined: (id: string) => boolean): ContainerFile | undefined {
    for (const id of former) if (this.#containers.get(id) === undefined) former.delete(id);
    const files = [...former].flatMap((id) => this.#containers.get(id) ?? []);
    const disconnectedFiles = files.filter(({ id, isRunning }) => isRunning && !hasJoined(id));
    return disconnectedFiles.length === 1 ? disconnectedFiles[0] : undefined;
  }

  /**
   * Returns the first container that dockerd is starting. dockerd locks a container while it starts it, but not while
   * it commits or exports it.
   */
  async #firstLocked(started: StartedContainer[]): Promise<ContainerFile | undefined> {
    for (const { file, isCertain } of started)
      if (isCertain || (await this.#options.docker.isLocked(file.id))) return file;
    return undefined;
  }
}

/**
 * Returns whether the container is configured with the network but without a fixed address. Docker requests fixed
 * addresses explicitly.
 */
function needsAddress({ networks }: ContainerFile, { id, name = id }: Network, subnet: string): boolean {
  // Before the first start of a container, Docker may list its network only by name or only by ID.
  const config =
    networks.get(name) ?? networks.get(id) ?? [...networks.values()].find((network) => network.id === id);
  const family = ipFamily(parseCidr(subnet).address);
  return config !== undefined && !config.addresses.some((address) => ipFamily(address) === family);
}
