/**
 * Finds the container for which dockerd requests an address. Before Docker 29, the request does not contain its name.
 */
import { readFileSync } from 'node:fs';
import { ipFamily, KeyedLock, Listeners, parseCidr } from '../../base/core/index.ts';
import type { DockerClient, DockerEvent } from '../client/docker-client.ts';
import type { EndpointView, Network } from '../../network/endpoint/index.ts';
import type { ContainerFile } from './container-file.ts';
import { ContainerList } from './container-list.ts';
import type { DockerFolder, DockerFolderSource } from './docker-folder.ts';
import { type StartedContainer, startedContainers } from './started-containers.ts';

export interface AddressClaims {
  /** Undefined if it cannot be determined. */
  claimant?: { id: string; name: string };
  /** IDs of all containers, running or not, except those that are being replaced. */
  existing: ReadonlySet<string>;
  /** Addresses that containers are configured with, running or not. */
  configured: ReadonlySet<string>;
}

export interface AddressClaimantsOptions {
  folder: DockerFolderSource;
  networks: { list(): Network[] };
  endpoints: { list(): EndpointView[] };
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
  readonly #containers = new ContainerList();
  /** Runs one call at a time, because each result affects the next one. */
  readonly #calls = new KeyedLock();
  readonly #stoppedAt = new Map<string, number>();
  readonly #copiedAt = new Map<string, number>();
  /** Pending containers by network, the oldest first. dockerd creates one endpoint of a network at a time. */
  readonly #pending = new Map<string, PendingContainer[]>();
  /** Containers that were on a network, by network id. */
  readonly #former = new Map<string, Set<string>>();

  constructor(options: AddressClaimantsOptions) {
    this.#options = options;
  }

  /** Records an event about a container. */
  handleEvent({ action, id, time }: Pick<DockerEvent, 'action' | 'id' | 'time'>): void {
    if (action === 'stop') this.#stoppedAt.set(id, time);
    else if (action === 'archive-path') this.#copiedAt.set(id, time);
    else if (action === 'destroy') for (const times of [this.#stoppedAt, this.#copiedAt]) times.delete(id);
    if (action === 'destroy') this.onRemoved.emit();
  }

  /**
   * Returns the networks of all containers, running or not: their IDs, or names before a container's first start.
   * Undefined if Docker's files cannot be read.
   */
  networks(): Set<string> | undefined {
    try {
      const folder = this.#options.folder();
      const all = folder && this.#containers.read(folder.path).flatMap(({ networks }) => [...networks]);
      return all && new Set(all.map(([name, { id }]) => id || name));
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

  async #find(subnet: string, name: string): Promise<AddressClaims | undefined> {
    const folder = this.#options.folder();
    if (folder === undefined) return undefined;
    try {
      const containers = this.#containers.read(folder.path);
      const claimant =
        name === ''
          ? await this.#starting(subnet, containers, folder)
          : containers.find((container) => container.name === name);
      const networks = containers.flatMap((container) => [...container.networks.values()]);
      return {
        ...(claimant && { claimant: { id: claimant.id, name: claimant.name } }),
        existing: new Set(containers.filter((container) => !isReplaced(container)).map(({ id }) => id)),
        configured: new Set(networks.flatMap(({ addresses }) => addresses)),
      };
    } catch {
      return undefined;
    }
  }

  async #starting(
    subnet: string,
    containers: ContainerFile[],
    folder: DockerFolder,
  ): Promise<ContainerFile | undefined> {
    const networks = this.#options.networks.list().filter(({ pools }) => pools.includes(subnet));
    const [network] = networks; // several networks share a subnet only if an earlier version created them
    if (network === undefined) return undefined;
    const members = this.#options.endpoints
      .list()
      .filter(({ networkId }) => networks.some(({ id }) => id === networkId));
    const joined = new Set(members.map(({ containerId }) => containerId));
    const joining = members.filter(({ containerId }) => containerId === '').length;
    const pending = (this.#pending.get(network.id) ?? []).filter(({ id }) => !joined.has(id));
    const last = pending.at(-1);
    // A request for the other address family of the same endpoint.
    if (last !== undefined && last.subnet !== subnet && pending.length > joining)
      return containers.find(({ id }) => id === last.id);
    // If a wrong container was assigned, it stays pending after its endpoint has joined. It is the oldest one.
    this.#pending.set(network.id, pending.slice(Math.max(0, pending.length - joining)));
    const busy = new Set([...joined, ...[...this.#pending.values()].flat().map(({ id }) => id)]);
    const stopped = containers.filter(
      (container) =>
        !container.isRunning &&
        !busy.has(container.id) &&
        networks.some((item) => needsAddress(container, item, subnet)),
    );
    const signs = {
      now: Date.now(),
      folder: folder.path,
      mounts: mountPoints(folder),
      stoppedAt: this.#stoppedAt,
      copiedAt: this.#copiedAt,
    };
    const first = await this.#firstLocked(startedContainers(stopped, signs));
    if (first !== undefined) this.#pending.get(network.id)?.push({ id: first.id, subnet });
    const known = [
      ...(this.#former.get(network.id) ?? []),
      ...joined,
      ...(first === undefined ? [] : [first.id]),
    ];
    const present = containers.filter(({ id }) => known.includes(id));
    this.#former.set(network.id, new Set(present.map(({ id }) => id)));
    return first ?? onlyOne(present.filter(({ id, isRunning }) => isRunning && !joined.has(id)));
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
  // Before the first start of a container, Docker may list its network only by name or only by id.
  const config =
    networks.get(name) ?? networks.get(id) ?? [...networks.values()].find((network) => network.id === id);
  const family = ipFamily(parseCidr(subnet).address);
  return config !== undefined && !config.addresses.some((address) => ipFamily(address) === family);
}

/** Returns whether Compose 1 has renamed the container in order to replace it. */
function isReplaced({ id, name }: ContainerFile): boolean {
  return name.startsWith(`${id.slice(0, 12)}_`);
}

/**
 * Returns the container for `docker network connect` of a running container: the only one that was disconnected before.
 */
function onlyOne(containers: ContainerFile[]): ContainerFile | undefined {
  return containers.length === 1 ? containers[0] : undefined;
}

function mountPoints({ mounts }: DockerFolder): string[] {
  const lines = readFileSync(mounts, 'utf8').split('\n');
  return lines.map((line) => line.split(' ')[4] ?? '');
}
