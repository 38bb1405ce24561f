/**
 * Lets containers of this host use those of the other clusters in a mesh: by DNS names such as `api.us.weir`, and as
 * backends of load-balanced services. A "peer" is one of these clusters. Each has its `ClusterNames` (names.ts) and its
 * `PeerBackends` (backends.ts). This file passes them the containers that importer.ts has written to the datapath, and
 * updates them when a remote host fails or returns. It also creates the services that peers declare, because each needs
 * a virtual IP on this host. `OwnNames` at the end gives this cluster's containers their names of the same form.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  describeError,
  yieldToEventLoop,
  KeyedLock,
  monotonicClock,
  UserError,
} from '../../base/core/index.ts';
import type { NameMap } from '../../network/datapath/index.ts';
import type { Network } from '../../network/endpoint/index.ts';
import type { ServiceRef } from '../../network/service/index.ts';
import type { ClusterContainers, SharedContainer } from '../multi-host/index.ts';
import { PeerBackends } from './backends.ts';
import { ClusterNames, type Named } from './names.ts';
import type { MeshOptions } from './options.ts';
import type { PeerContainer, PeerView } from './peer-view.ts';

/**
 * The pause after a service could not get an address. It is long, because an attempt may wait for the shared store, and
 * starting containers wait for the attempt.
 */
const RETRY_MS = 10_000;
/** The pause after a service was refused because the limit of services is reached. */
const LIMIT_MS = 500;
/**
 * The pace of the periodic check for services that this host still has to create, in services per second. With 320
 * services, it runs every 10 s. A change is applied at once, without waiting for this check.
 */
const REVIEWED_PER_SECOND = 32;
/** The number of containers whose health is updated in one turn of the event loop. A whole cluster can be lost at once. */
const HEALTH_BATCH = 200;

export interface PeerServices {
  /**
   * Writes the services. Call it after the stored containers are imported, and before the restored state is put into
   * force, which removes all other entries from the maps.
   */
  restore(): Promise<void>;
  /** Whether some containers still have an outdated health, which the next `retry` updates. */
  readonly isBehind: boolean;
  /** Tries the services again that have failed. Call it each second, and at once if `isBehind`. */
  retry(): Promise<void>;
  /** Returns why services are not in force. `cluster` may be this one. */
  problems(): { cluster: string; message: string }[];
}

/** The parts of `MeshOptions` that are used. */
export interface PeerServicesOptions {
  settings: Pick<MeshOptions['settings'], 'self' | 'peers'>;
  networks: { list(): readonly Pick<Network, 'id' | 'name' | 'group' | 'isMesh'>[] } & Pick<
    MeshOptions['networks'],
    'onChange'
  >;
  services: Pick<MeshOptions['services'], 'peers'>;
  nameMap: NameMap;
  containers: OwnNamesOptions['containers'];
}

interface Peer {
  names: ClusterNames;
  backends: PeerBackends;
  /** The last failure to create a service. */
  failure?: { message: string; retryAt: number } | undefined;
}

class MeshServices implements PeerServices {
  readonly #options: PeerServicesOptions;
  readonly #view: PeerView;
  readonly #peers = new Map<string, Peer>();
  /** For each address, its cluster and the health that its host had when the address was last set. */
  readonly #known = new Map<string, { peer: Peer; health: string }>();
  readonly #own: { cluster: string; names: ClusterNames; containers: OwnNames };
  readonly #creations = new KeyedLock();
  /** The mesh networks, by name. */
  #networks = new Map<string, { id: string; group: number }>();
  #isCreationDue = false;
  /** The addresses whose hosts have changed their health since they were last set. */
  #outdatedAddresses: string[] = [];
  /**
   * A countdown to the next review of all services. It starts at their number, and each `retry` subtracts
   * `REVIEWED_PER_SECOND`.
   */
  #untilReview = 0;

  constructor(options: PeerServicesOptions, view: PeerView) {
    this.#options = options;
    this.#view = view;
    const { settings, containers, nameMap, networks } = options;
    const cluster = settings.self?.name ?? '';
    const names = new ClusterNames({ cluster, isOfPeer: false, names: nameMap });
    const groupOf = (network: string): number | undefined => this.#networks.get(network)?.group;
    this.#own = { cluster, names, containers: new OwnNames({ containers, names, groupOf }) };
    this.#readNetworks();
    view.onChange.add((addresses) => this.#update(addresses));
    view.onHealth.add(() => {
      this.#outdatedAddresses = this.#addressesWithChangedHealth();
      this.#update(this.#outdatedAddresses.splice(0, HEALTH_BATCH));
    });
    networks.onChange.add(() => this.#readNetworks() && this.#refresh());
    nameMap.onMeshQuery.add((name, group) => this.#resolve(name, group));
  }

  get isBehind(): boolean {
    return this.#outdatedAddresses.length > 0;
  }

  async restore(): Promise<void> {
    this.#readNetworks();
    this.#refresh();
  }

  /** Tries the services again that have failed. It does not wait for new ones, which may need the shared store. */
  async retry(): Promise<void> {
    while (this.isBehind) {
      await yieldToEventLoop();
      this.#update(this.#outdatedAddresses.splice(0, HEALTH_BATCH));
    }
    this.#divideLimits();
    this.#untilReview -= REVIEWED_PER_SECOND;
    this.#flush();
    if (this.#untilReview <= 0) this.#createSoon();
    const { settings, nameMap } = this.#options;
    for (const [cluster, { backends, names }] of this.#peers)
      if (!settings.peers.has(cluster) && backends.services.length === 0 && names.isEmpty)
        this.#peers.delete(cluster);
    try {
      nameMap.complete();
    } catch {
      // the status of the datapath has the reason
    }
  }

  problems(): { cluster: string; message: string }[] {
    const { omitted } = this.#options.nameMap;
    const full = `the map of names has no room for ${omitted} names of the mesh: they resolve only for containers of Docker, while the agent runs`;
    const all = [...this.#peers].map(([cluster, { names, backends, failure }]) => ({
      cluster,
      messages: [names.problem, backends.problem, failure?.message],
    }));
    all.push({
      cluster: this.#own.cluster,
      messages: [this.#own.names.problem, omitted > 0 ? full : undefined],
    });
    return all.flatMap(({ cluster, messages }) =>
      messages.flatMap((message) => (message === undefined ? [] : { cluster, message })),
    );
  }

  /** Answers a DNS query for NAME.CLUSTER.weir. The label before the last one selects the cluster. */
  #resolve(name: string, group: number): string[] | null | undefined {
    const peer = this.#peers.get(name.split('.').at(-2) ?? '');
    return (peer ?? this.#own).names.resolve(name, group);
  }

  /** Reads the mesh networks, and returns whether they have changed. */
  #readNetworks(): boolean {
    const before = this.#networks;
    const all = this.#options.networks.list();
    this.#networks = new Map(
      all.flatMap(({ id, name, group, isMesh }) =>
        isMesh && name !== undefined ? [[name, { id, group }] as const] : [],
      ),
    );
    return !isDeepStrictEqual(before, this.#networks);
  }

  #refresh(): void {
    this.#divideLimits();
    this.#own.containers.refresh();
    this.#update([...new Set([...this.#known.keys(), ...this.#view.containers.keys()])]);
  }

  /**
   * Returns the state of a container's host. `lost` means that the host does not answer or has rebooted: its containers
   * are left out of DNS answers, and are not used as backends. `stopped` means that only its agent has been stopped for
   * a while: the names resolve, but the containers are not used as backends.
   */
  #containerHealth(container: PeerContainer): 'lost' | 'stopped' | 'present' {
    if (this.#view.isLost(container)) return 'lost';
    return this.#view.isStopped(container) ? 'stopped' : 'present';
  }

  /** Returns the addresses whose host's state differs from the one with which they were last set. */
  #addressesWithChangedHealth(): string[] {
    const changed: string[] = [];
    for (const [address, container] of this.#view.containers)
      if (this.#known.get(address)?.health !== this.#containerHealth(container)) changed.push(address);
    return changed;
  }

  #update(addresses: readonly string[]): void {
    for (const address of addresses) this.#set(address, this.#view.containers.get(address));
    this.#flush();
    this.#createSoon();
  }

  #set(address: string, container: PeerContainer | undefined): void {
    const [before, peer] = [this.#known.get(address)?.peer, container && this.#findPeer(container.cluster)];
    if (before !== undefined && before !== peer) {
      before.names.set(address, undefined);
      before.backends.set(address, undefined);
    }
    if (container === undefined || peer === undefined) return void this.#known.delete(address);
    const [network, health] = [this.#networks.get(container.network), this.#containerHealth(container)];
    this.#known.set(address, { peer, health });
    peer.names.set(address, network && { container, group: network.group, isLost: health === 'lost' });
    peer.backends.set(address, network && { container, networkId: network.id, isLost: health !== 'present' });
  }

  #findPeer(cluster: string): Peer {
    const known = this.#peers.get(cluster);
    if (known !== undefined) return known;
    const { nameMap, services } = this.#options;
    const peer = {
      names: new ClusterNames({ cluster, isOfPeer: true, names: nameMap }),
      backends: new PeerBackends({
        cluster,
        write: (service, ports) => services.peers.set(service, cluster, ports),
      }),
    };
    this.#peers.set(cluster, peer);
    this.#divideLimits();
    return peer;
  }

  /** Divides the limits for names and backends among the clusters again. This cluster has a share of the names too. */
  #divideLimits(): void {
    const clusters = Math.max(this.#options.settings.peers.size, this.#peers.size);
    this.#own.names.review(clusters + 1);
    for (const { names, backends } of this.#peers.values()) {
      names.review(clusters + 1);
      backends.review(clusters);
    }
  }

  #flush(): void {
    this.#own.names.flush();
    for (const { names, backends } of this.#peers.values()) {
      backends.flush();
      names.flush();
    }
  }

  /** Starts `#createServices` in the background. Calls share one run until it begins. */
  #createSoon(): void {
    if (this.#isCreationDue) return;
    this.#isCreationDue = true;
    void this.#creations.run('', () => this.#createServices());
  }

  /** Removes the services of disconnected clusters, and creates those that this host still lacks. */
  async #createServices(): Promise<void> {
    this.#isCreationDue = false;
    const { services, settings } = this.#options;
    // If the store refuses a removal, the next call repeats it.
    await services.peers.removeFormer((cluster) => settings.peers.has(cluster)).catch(() => {});
    this.#untilReview = 0;
    for (const [cluster, peer] of this.#peers) {
      const all = peer.backends.services;
      this.#untilReview += all.length;
      const due = all.filter((service) => services.peers.isDue(service));
      if (due.length === 0 || monotonicClock.now() >= (peer.failure?.retryAt ?? 0))
        peer.failure = await this.#create(cluster, due);
    }
  }

  /**
   * Creates services, and returns the first failure. It stops at a failure, except at the limit of services, where a
   * further attempt costs no time.
   */
  async #create(cluster: string, due: readonly ServiceRef[]): Promise<Peer['failure']> {
    let failure: Peer['failure'];
    for (const service of due) {
      try {
        await this.#options.services.peers.settle(service);
      } catch (error) {
        const isLimit = error instanceof UserError && error.code === 'SERVICE_INVALID';
        const message = `service ${service.name} of cluster ${cluster} has no address on this host: ${describeError(error)}`;
        if (!isLimit) return { message, retryAt: monotonicClock.now() + RETRY_MS };
        failure ??= { message, retryAt: monotonicClock.now() + LIMIT_MS };
      }
    }
    return failure;
  }
}

/** Starts to follow the other clusters' containers. Call it before the first one is imported. */
export function openPeerServices(options: PeerServicesOptions, view: PeerView): PeerServices {
  return new MeshServices(options, view);
}

export interface OwnNamesOptions {
  containers: Pick<ClusterContainers, 'others' | 'isAbsent' | 'ownRecords' | 'onOthers' | 'onPublishing'>;
  names: ClusterNames;
  /** Returns the network group of a mesh network, or undefined for any other network. */
  groupOf: (network: string) => number | undefined;
}

/**
 * Gives the containers of this cluster, on all of its hosts, their DNS names with this cluster's name, such as
 * `api.eu.weir` in the cluster `eu`.
 */
export class OwnNames {
  readonly #options: OwnNamesOptions;
  /** The containers on mesh networks, by address. `key` is "NODE/ADDRESS", or the address for this host. */
  readonly #known = new Map<string, { key: string; named: Named }>();
  #local: ReadonlyMap<string, SharedContainer> = new Map();

  constructor(options: OwnNamesOptions) {
    this.#options = options;
    options.containers.onPublishing.add(() => this.#updateLocal());
    options.containers.onOthers.add((key) => this.#updateOthers(key));
  }

  /** Reads all containers again. */
  refresh(): void {
    this.#updateOthers(undefined);
    this.#updateLocal();
  }

  #updateLocal(): void {
    const [before, records] = [this.#local, this.#options.containers.ownRecords()];
    this.#local = records;
    for (const address of new Set([...before.keys(), ...records.keys()]))
      this.#set(address, records.get(address), false);
    this.#options.names.flush();
  }

  #updateOthers(changed: string | undefined): void {
    const { containers, names } = this.#options;
    const known = (): string[] =>
      Array.from(this.#known.values(), ({ key }) => key).filter((key) => key.includes('/'));
    for (const key of changed === undefined ? new Set([...known(), ...containers.others.keys()]) : [changed])
      if (!this.#local.has(addressInKey(key)))
        this.#set(key, containers.others.get(key), containers.isAbsent(key));
    names.flush();
  }

  #set(key: string, container: SharedContainer | undefined, isLost: boolean): void {
    const address = addressInKey(key);
    const group = container && this.#options.groupOf(container.network);
    const named = container === undefined || group === undefined ? undefined : { container, group, isLost };
    const before = this.#known.get(address);
    // Only the host that has the address can remove it, because another host may have claimed it since.
    if (named === undefined ? before?.key !== key : isDeepStrictEqual(before, { key, named })) return;
    if (named === undefined) this.#known.delete(address);
    else this.#known.set(address, { key, named });
    this.#options.names.set(address, named);
  }
}

function addressInKey(key: string): string {
  return key.slice(key.indexOf('/') + 1);
}
