/** Connects the containers of this host with those of other hosts. Handles each change on its own: there may be thousands. */
import { describeError } from '../../../base/core/index.ts';
import { isPodName, NETWORK_LABEL } from '../../../base/identity/index.ts';
import type { ServiceName } from '../../../network/datapath/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import type { SharedContainer } from './shared-container.ts';

const NETWORK = `${NETWORK_LABEL}=`;
const COMPOSE_SERVICE = 'container:com.docker.compose.service=';

type RemoteOptions = Pick<
  ClusterContainersOptions,
  'datapath' | 'networks' | 'backends' | 'onLabels' | 'address' | 'isLocal' | 'log'
> & {
  /** Whether a host is unreachable, or has rebooted since `boot`. */
  isAbsent: (node: string, boot?: number) => boolean;
};

export class RemoteContainers {
  readonly #options: RemoteOptions;
  /** "NODE/ADDRESS" → container. */
  #all: ReadonlyMap<string, SharedContainer> = new Map();
  /** The containers that declare a service. */
  readonly #declaring = new Map<string, SharedContainer>();
  /** Address → key of its container. The last one counts: another host may have claimed the address. */
  readonly #keys = new Map<string, string>();
  /** Addresses without a container that are still connected. */
  readonly #removed = new Set<string>();
  /** Addresses that could not be connected. */
  readonly #failed = new Set<string>();
  readonly #names: RemoteNames;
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

  /** Replaces all containers. Only the one with the key `changed` differs, or any if it is undefined. */
  update(all: ReadonlyMap<string, SharedContainer>, changed?: string): void {
    this.#all = all;
    const groups = this.#groups();
    const keys = changed === undefined ? new Set([...this.#keys.values(), ...all.keys()]) : [changed];
    for (const key of keys) this.#connect(key, groups);
    void this.settle();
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

  /** Resolves names to containers of reachable hosts, if there are any. */
  updateNames(): void {
    this.#names.reorder();
  }

  /** Uses containers of other hosts as backends of services. */
  updateBackends(): Promise<void> {
    return this.#options.backends.update(this.#declaring);
  }

  /** Disconnects removed containers, after services have stopped to use them. Changes until it runs need one call. */
  settle(): Promise<void> {
    this.#settling ??= Promise.resolve().then(async () => {
      this.#settling = undefined;
      const removed = [...this.#removed];
      await this.updateBackends();
      for (const address of removed)
        if (this.#removed.delete(address)) this.#options.datapath.overlay.remove(address);
    });
    return this.#settling;
  }

  #connect(key: string, groups: ReadonlyMap<string, number>): void {
    const address = key.slice(key.indexOf('/') + 1);
    const container = this.#findRemote(key, address);
    if (container?.backend === undefined) this.#declaring.delete(key);
    else this.#declaring.set(key, container);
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
   * Returns the container of a key. Omits those that this host has published with a former name, and those whose address
   * belongs to a bridge or another network of this host.
   */
  #findRemote(key: string, address: string): SharedContainer | undefined {
    const { address: ofHost, isLocal } = this.#options;
    const found = this.#all.get(key);
    return found === undefined || found.host === ofHost() || isLocal(address, found.network)
      ? undefined
      : found;
  }

  #add(address: string, container: SharedContainer, known: ReadonlyMap<string, number>): void {
    const { name, identity, labels, host, network } = container;
    const groupOf = (network: string): number => known.get(network) ?? 0;
    const groups = labels
      .filter((label) => label.startsWith(NETWORK))
      .map((label) => groupOf(label.slice(NETWORK.length)))
      .filter((group) => group !== 0);
    const { datapath, log } = this.#options;
    try {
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
  isQualified: boolean;
}

/**
 * Names of containers on other hosts: their own, their aliases and their Compose service, each also as NAME.NETWORK.
 */
export class RemoteNames {
  readonly #options: Pick<ClusterContainersOptions, 'datapath' | 'log'>;
  /** "GROUP NAME" → name. */
  readonly #names = new Map<string, Name>();
  /** Address → names. */
  readonly #ofAddress = new Map<string, Name[]>();
  readonly #isAbsent: (address: string) => boolean;

  /** `isAbsent` returns whether the host of an address is unreachable. */
  constructor(
    options: Pick<ClusterContainersOptions, 'datapath' | 'log'>,
    isAbsent: (address: string) => boolean,
  ) {
    this.#options = options;
    this.#isAbsent = isAbsent;
  }

  /** Leaves out the addresses of unreachable hosts. Call it after a host has appeared or disappeared. */
  reorder(): void {
    for (const name of this.#names.values()) this.#write(name);
  }

  /** Sets the container that has an address, or none. `groups` are the network groups by network. */
  set(address: string, container: SharedContainer | undefined, groups: ReadonlyMap<string, number>): void {
    const before = this.#ofAddress.get(address) ?? [];
    const group = groups.get(container?.network ?? '');
    const names = container === undefined || group === undefined ? [] : this.#remoteNames(container, group);
    for (const name of before) if (!names.includes(name)) name.addresses.delete(address);
    for (const name of names) name.addresses.add(address);
    if (names.length === 0) this.#ofAddress.delete(address);
    else this.#ofAddress.set(address, names);
    for (const name of new Set([...before, ...names])) this.#write(name);
  }

  #remoteNames(container: SharedContainer, group: number): Name[] {
    const short = listShortNames(container).map((text) => text.toLowerCase());
    const qualified = short.map((name) => `${name}.${container.network.toLowerCase()}`);
    return [...new Set([...short, ...qualified])].map((name) => {
      const key = `${group} ${name}`;
      const known = this.#names.get(key) ?? { name, group, addresses: new Set(), isQualified: false };
      known.isQualified ||= qualified.includes(name);
      this.#names.set(key, known);
      return known;
    });
  }

  #write({ name, group, addresses: all, isQualified }: Name): void {
    if (all.size === 0) this.#names.delete(`${group} ${name}`);
    const addresses = [...all].filter((address) => !this.#isAbsent(address));
    const isUnreachable = all.size > 0 && addresses.length === 0;
    try {
      this.#options.datapath.names.setContainer({ name, group, addresses, isUnreachable, isQualified });
    } catch (error) {
      const reason = describeError(error);
      this.#options.log.error('cannot update the name of a container on another host', { name, reason });
    }
  }
}

/**
 * Returns the names of a container without its project. The label of the Compose service counts only while the aliases
 * are unknown. Containers of `docker compose run` have the label but not the alias, and must not get the connections of
 * the service.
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
