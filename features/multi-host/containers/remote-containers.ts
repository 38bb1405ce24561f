/**
 * Makes the containers of the cluster's other hosts usable from this host. To "connect" such a container means to write
 * it to the datapath, to the DNS names, and to the load-balanced services that it declares. There may be thousands, so
 * a single change is applied on its own, and a change of all containers is applied in the background. A key such as
 * "b/10.77.0.2" has the name of the container's host and its address.
 */
import { Backlog, describeError, withNetworkSuffix } from '../../../base/core/index.ts';
import { isPodName, NETWORK_LABEL } from '../../../base/identity/index.ts';
import type { ServiceName } from '../../../network/datapath/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import type { SharedContainer } from './shared-container.ts';

const NETWORK = `${NETWORK_LABEL}=`;
const COMPOSE_SERVICE = 'container:com.docker.compose.service=';

type RemoteOptions = Pick<
  ClusterContainersOptions,
  'datapath' | 'nameMap' | 'networks' | 'backends' | 'onLabels' | 'address' | 'isLocal' | 'log'
> & {
  /** Whether a host is unreachable, or has rebooted since `boot`. */
  isAbsent: (node: string, boot?: number) => boolean;
};

export class RemoteContainers {
  readonly #options: RemoteOptions;
  /** All containers of other hosts, by "NODE/ADDRESS". */
  #all: ReadonlyMap<string, SharedContainer> = new Map();
  /** The containers that declare a service. */
  readonly #serviceBackends = new Map<string, SharedContainer>();
  /** The key of the container at each address. The latest record wins, because another host may have claimed the address. */
  readonly #keys = new Map<string, string>();
  /** The addresses whose container is gone, but which are still in the datapath. `settle` removes them. */
  readonly #removed = new Set<string>();
  /** Addresses that could not be connected. */
  readonly #failed = new Set<string>();
  readonly #names: RemoteNames;
  /** The keys that still wait to be connected after a change of all containers. */
  readonly #backlog = new Backlog<string>((key) => this.#connectLogging(key));
  /** The number of the network group of each cluster-wide network, by name, as of the last change. */
  #groupByNetwork: ReadonlyMap<string, number> = new Map();
  #settling: Promise<void> | undefined;

  constructor(options: RemoteOptions) {
    this.#options = options;
    this.#names = new RemoteNames(options, (address) => {
      const key = this.#keys.get(address) ?? '';
      return options.isAbsent(key.slice(0, key.indexOf('/')), this.#all.get(key)?.boot);
    });
  }

  /** All containers of other hosts, by "NODE/ADDRESS". */
  get all(): ReadonlyMap<string, SharedContainer> {
    return this.#all;
  }

  /** A promise that resolves when all containers are connected. It is undefined if they are connected already. */
  get pending(): Promise<void> | undefined {
    return this.#backlog.pending;
  }

  /**
   * Replaces all containers. If `changed` is set, only the container with that key differs, and it is connected at
   * once. Otherwise all are connected again in the background: see `pending`.
   */
  update(all: ReadonlyMap<string, SharedContainer>, changed?: string): void {
    this.#all = all;
    this.#groupByNetwork = this.#groups();
    if (changed === undefined) this.#backlog.add([...this.#keys.values(), ...all.keys()]);
    else this.#connect(changed, this.#groupByNetwork);
    if (changed !== undefined && this.pending !== undefined) {
      // The key is also queued at the end, because an earlier holder of its address may still be in the backlog.
      this.#backlog.delete(changed);
      this.#backlog.add([changed]);
    }
    void this.settle();
  }

  /** Stops the work in the background. */
  close(): void {
    this.#backlog.clear();
    this.#names.close();
  }

  /** Connects all containers again. Call it after networks have changed. */
  refresh(): void {
    this.update(this.#all);
  }

  /** Connects the containers that could not be connected. Throws an error if that fails again. */
  retry(): void {
    if (this.#failed.size === 0) return;
    const groups = this.#groups();
    const failed = [...this.#failed];
    for (const address of failed) this.#connect(this.#keys.get(address) ?? '', groups);
    const { size } = this.#failed;
    if (size > 0) throw new Error(`${size} have no connection to this host; see the log for reasons`);
  }

  /** Updates the DNS names, so that they resolve only to containers of reachable hosts. */
  updateNames(): void {
    this.#names.reorder();
  }

  /** Uses containers of other hosts as backends of services. */
  updateBackends(): Promise<void> {
    return this.#options.backends.update(this.#serviceBackends);
  }

  /**
   * Removes deleted containers from the datapath, after services have stopped using them. Calls share one run until it
   * begins.
   */
  settle(): Promise<void> {
    this.#settling ??= Promise.resolve().then(async () => {
      while (this.pending !== undefined) await this.pending;
      this.#settling = undefined;
      const removed = [...this.#removed];
      await this.updateBackends();
      for (const address of removed)
        if (this.#removed.delete(address)) this.#options.datapath.overlay.remove(address);
    });
    return this.#settling;
  }

  #connectLogging(key: string): void {
    try {
      this.#connect(key, this.#groupByNetwork);
    } catch (error) {
      this.#options.log.error('cannot connect a container of another host', {
        address: key.slice(key.indexOf('/') + 1),
        reason: describeError(error),
      });
    }
  }

  #connect(key: string, groups: ReadonlyMap<string, number>): void {
    const address = key.slice(key.indexOf('/') + 1);
    const container = this.#findRemote(key, address);
    if (container?.backend === undefined) this.#serviceBackends.delete(key);
    else this.#serviceBackends.set(key, container);
    // The container is gone. Nothing is removed if it was never connected, or if another host's container has its
    // address now.
    if (container === undefined && this.#keys.get(address) !== key) return;
    if (container !== undefined) {
      this.#options.onLabels(container.labels);
      this.#keys.set(address, key);
      this.#removed.delete(address);
      this.#add(address, container, groups);
    } else {
      this.#keys.delete(address);
      this.#failed.delete(address);
      this.#removed.add(address);
    }
    this.#names.set(address, container, groups);
  }

  /**
   * Returns the container of a key. It returns undefined for a record that this host itself has published under a
   * former host name, and for a container whose address belongs to a bridge or another network of this host.
   */
  #findRemote(key: string, address: string): SharedContainer | undefined {
    const { address: ofHost, isLocal } = this.#options;
    const found = this.#all.get(key);
    return found === undefined || found.host === ofHost() || isLocal(address, found.network)
      ? undefined
      : found;
  }

  /**
   * Writes a container to the datapath. Group 0 stands for a network that this host does not have.
   */
  #add(address: string, container: SharedContainer, known: ReadonlyMap<string, number>): void {
    const { name, identity, labels, host, network } = container;
    const groupOf = (network: string): number => known.get(network) ?? 0;
    const groups = labels
      .filter((label) => label.startsWith(NETWORK))
      .map((label) => groupOf(label.slice(NETWORK.length)))
      .filter((group) => group !== 0);
    const { datapath, log } = this.#options;
    try {
      // Its labels would make it a member of the cluster's network with that name.
      const namesake = container.bridges?.find((bridge) => known.has(bridge));
      if (namesake !== undefined) {
        datapath.overlay.remove(address);
        throw new Error(`${name} is on a bridge with the name of the cluster-wide network ${namesake}`);
      }
      datapath.overlay.add(address, { name, identity, labels, host, network: groupOf(network), groups });
      this.#failed.delete(address);
    } catch (error) {
      this.#failed.add(address);
      log.error('cannot connect a container of another host', { address, reason: describeError(error) });
    }
  }

  /** Returns the groups of the cluster's networks by name. This host may have other networks with the same names. */
  #groups(): Map<string, number> {
    const { networks } = this.#options;
    const spanned = networks.list().flatMap(({ name, isSpanned }) => (isSpanned === true && name) || []);
    return new Map(spanned.map((name) => [name, networks.groupOf(name) ?? 0]));
  }
}

interface Name extends Pick<ServiceName, 'name' | 'group'> {
  addresses: Set<string>;
  /** Whether the name has the form NAME.NETWORK. */
  isQualified: boolean;
}

/**
 * Names of containers on other hosts: their own, their short ID, their aliases and their Compose service, each also as
 * NAME.NETWORK.
 */
export class RemoteNames {
  readonly #options: Pick<ClusterContainersOptions, 'nameMap' | 'log'>;
  /** The names, by "GROUP NAME", where GROUP is the number of the network group. */
  readonly #names = new Map<string, Name>();
  /** The names of each address. */
  readonly #namesByAddress = new Map<string, Name[]>();
  readonly #isAbsent: (address: string) => boolean;
  /** The keys of the names that still wait to be rewritten after `reorder`. */
  readonly #backlog = new Backlog<string>((key) => {
    const name = this.#names.get(key);
    if (name !== undefined) this.#write(name);
  });

  /** `isAbsent` returns whether the host of an address is unreachable. */
  constructor(
    options: Pick<ClusterContainersOptions, 'nameMap' | 'log'>,
    isAbsent: (address: string) => boolean,
  ) {
    this.#options = options;
    this.#isAbsent = isAbsent;
  }

  /** Rewrites all names without the addresses of unreachable hosts. Call it after a host has appeared or disappeared. */
  reorder(): void {
    this.#backlog.add(this.#names.keys());
  }

  close(): void {
    this.#backlog.clear();
  }

  /** Sets the container that has an address, or none. `groups` are the network groups by network. */
  set(address: string, container: SharedContainer | undefined, groups: ReadonlyMap<string, number>): void {
    const before = this.#namesByAddress.get(address) ?? [];
    const group = groups.get(container?.network ?? '');
    const names = container === undefined || group === undefined ? [] : this.#remoteNames(container, group);
    for (const name of before) if (!names.includes(name)) name.addresses.delete(address);
    for (const name of names) name.addresses.add(address);
    if (names.length === 0) this.#namesByAddress.delete(address);
    else this.#namesByAddress.set(address, names);
    for (const name of new Set([...before, ...names])) this.#write(name);
  }

  #remoteNames(container: SharedContainer, group: number): Name[] {
    const suffix = `.${container.network.toLowerCase()}`;
    const names = new Set(listDnsNames(container));
    return [...names].map((name) => {
      const key = `${group} ${name}`;
      const known = this.#names.get(key) ?? { name, group, addresses: new Set(), isQualified: false };
      known.isQualified ||= name.endsWith(suffix) && names.has(name.slice(0, -suffix.length));
      this.#names.set(key, known);
      return known;
    });
  }

  #write({ name, group, addresses: all, isQualified }: Name): void {
    if (all.size === 0) this.#names.delete(`${group} ${name}`);
    const addresses = [...all].filter((address) => !this.#isAbsent(address));
    const isUnreachable = all.size > 0 && addresses.length === 0;
    try {
      this.#options.nameMap.setContainer({ name, group, addresses, isUnreachable, isQualified });
    } catch (error) {
      const reason = describeError(error);
      this.#options.log.error('cannot update the name of a container on another host', { name, reason });
    }
  }
}

/** Returns all DNS names of a container, in lower case. */
export function listDnsNames(container: SharedContainer): string[] {
  const id = isPodName(container.name) ? [] : (container.id ?? []);
  return withNetworkSuffix(listShortNames(container).concat(id), container.network);
}

/**
 * Returns the DNS names of a container without the suffix ".NETWORK". A pod of Kubernetes has none. The name of its
 * Compose service is normally one of its aliases, and is taken from Compose's label only while the aliases are unknown.
 * The label alone is not enough: containers of `docker compose run` have the label but not the alias, and must not get
 * the connections of the service.
 */
export function listShortNames({
  name,
  aliases,
  labels,
}: Pick<SharedContainer, 'name' | 'aliases' | 'labels'>): string[] {
  if (isPodName(name)) return [];
  if (aliases !== undefined) return [name, ...aliases];
  const service = labels.find((label) => label.startsWith(COMPOSE_SERVICE));
  return service === undefined ? [name] : [name, service.slice(COMPOSE_SERVICE.length)];
}
