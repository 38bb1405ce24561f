/**
 * Runs this host's part of a mesh, which connects separate weir clusters so that their containers reach each other.
 * Connected clusters share no etcd. So each host exchanges "records", which describe hosts and containers, directly
 * with hosts of the other clusters, and sends its containers' packets to them over WireGuard.
 *
 * `OwnCluster` holds the records that this cluster exports. For each connected cluster, a `Peer` opens TCP links
 * (`Dialer`), reads records from one of them (`Feed`), checks these (`PeerRecords`), and writes the containers to the
 * datapath (`Importer`). `Paths` maintains the WireGuard device and probes the remote hosts, and `PeerServices`
 * provides DNS names and backends.
 *
 * For example, `db` starts on a mesh network in the cluster `us`. Its record arrives over a link to TCP port 2483. This
 * host adds its address with the label `weir:cluster=us`, and resolves `db.us.weir`. Packets to it go to UDP port 8475
 * of its host.
 */
import { join } from 'node:path';
import type { Server } from 'node:tls';
import {
  describeError,
  yieldToEventLoop,
  inTurns,
  KeyedLock,
  Listeners,
  type Task,
  type TaskOptions,
} from '../../base/core/index.ts';
import { isMeshIdentity } from '../../base/identity/index.ts';
import { MESH_PORTS, type MeshPeer, type Link } from '../../cluster/index.ts';
import { keyIn } from '../multi-host/index.ts';
import { Dialer } from './dialer.ts';
import { Feed, type FeedOptions } from './feed.ts';
import { Importer, type ImporterOptions } from './importer.ts';
import { repairIndexes, withDistinctIndexes } from './indexes.ts';
import type { Joining } from './joining.ts';
import { type Caller, dial, listen } from './link.ts';
import type { MeshOptions } from './options.ts';
import { OwnCluster } from './own-cluster.ts';
import { meshHostAddress, Paths } from './paths.ts';
import { deleteOtherCopies, PeerRecords } from './peer-records.ts';
import type { PeerContainer, PeerState, PeerView } from './peer-view.ts';
import { Registry } from './registry.ts';
import { openPeerServices, type PeerServices } from './services.ts';
import { BEAT_MS } from './session.ts';
import { findOverlaps, peerState } from './state.ts';

/** The task that maintains the paths runs every second. It checks the kernel's routes again after this many runs. */
const ROUTE_RUNS = 10;
/**
 * @limit cluster | percentage of the [BPF map](maps.md) `ipcache` that the addresses of containers in other clusters of
 * a mesh may fill | Further containers of other clusters are not reachable from this host, and `weir status` warns. |
 * bpf-map-size: ipcache=N
 */
const MESH_PERCENT = 50;

/** Whether two records describe the same connection with a cluster. Its addresses may differ. */
function isSameConnection(a: MeshPeer, b: MeshPeer | undefined): boolean {
  return a.secret === b?.secret && a.index === b.index && a.cidr === b.cidr;
}

export class Mesh {
  /** The containers of other clusters and their health, for the code that uses them. */
  readonly view: PeerView;
  /** Handles callers that have a token. feature.ts sets it before the mesh serves. */
  joining: Pick<Joining, 'secretOf' | 'accept'> | undefined;
  readonly #options: MeshOptions;
  readonly #publicKey: string;
  readonly #ownCluster: OwnCluster;
  readonly #paths: Paths;
  readonly #services: PeerServices;
  /** The containers of all other clusters that the datapath has, by address. */
  readonly #imported = new Map<string, PeerContainer>();
  /** The connected clusters, by name. */
  readonly #peers = new Map<string, Peer>();
  readonly #changes = new KeyedLock();
  #tasks: Partial<
    Record<'peers' | 'links' | 'paths' | 'probes' | 'store' | 'retry' | 'listener' | 'indexes', Task>
  > = {};
  #server: Server | undefined;
  #listenerProblem: string | undefined;
  /** The runs that are left until the next check of the kernel's routes. See `ROUTE_RUNS`. */
  #runsLeft = 0;
  /** Whether the paths to remote hosts must be computed again, because a cluster, host or route has changed. */
  #arePathsOutdated = true;

  /** Creates the key of this host, and connects the containers that were known before a restart. */
  static async restore(options: MeshOptions): Promise<Mesh> {
    const mesh = new Mesh(options, await keyIn(join(options.folder, 'private.key')));
    mesh.#ownCluster.catalog.refresh();
    await mesh.#followSettings();
    await mesh.#keepPaths();
    await mesh.#services.restore();
    return mesh;
  }

  private constructor(options: MeshOptions, key: { file: string; publicKey: string }) {
    const { settings, datapath, policyLabels, log } = options;
    [this.#options, this.#publicKey] = [options, key.publicKey];
    this.#ownCluster = new OwnCluster(options);
    const paths = (this.#paths = new Paths(datapath, key));
    this.view = {
      containers: this.#imported,
      onChange: new Listeners(),
      onHealth: paths.onHealth,
      isLost: ({ cluster, node, boot }) => paths.isLost(cluster, node, boot),
      isStopped: ({ cluster, node }) => paths.isStopped(cluster, node),
    };
    paths.onReachability.add((host, isReachable) =>
      isReachable
        ? log.info('a host of another cluster answers', { host })
        : log.warn('a host of another cluster does not answer: its containers are not used', { host }),
    );
    this.#services = openPeerServices(options, this.view);
    paths.onHealth.add(() => void (this.#services.isBehind && this.#tasks.retry?.wake()));
    this.#ownCluster.catalog.onChange.add((changes) => {
      for (const { feed } of this.#peers.values()) feed.publish(changes);
    });
    settings.onChange.add(() => this.#tasks.peers?.wake());
    policyLabels.onNames.add((names) =>
      this.#forEachPeer(({ importer }) => importer.updateWhere(({ name }) => names.includes(name))),
    );
    datapath.enforcement.onMeshDisplaced.add(
      (identity) => void this.#forEachPeer(({ importer }) => importer.noteDisplaced(identity)),
    );
  }

  serve(): void {
    const start = (name: string, run: TaskOptions['run']): Task =>
      this.#options.supervisor.start({ name, run, maxRetryMs: BEAT_MS });
    // The task repeats only while another cluster is connected.
    const repeat = (name: string, run: () => Promise<void> | undefined): Task =>
      start(name, () => {
        const delay = (): number | undefined => (this.#peers.size > 0 ? BEAT_MS : undefined);
        return run()?.then(delay) ?? delay();
      });
    this.#tasks = {
      listener: start('listen for other clusters', () => this.#listen()),
      store: repeat('check etcd for other clusters', () => this.#ownCluster.check()),
      peers: start('follow the settings of the mesh', () => this.#followSettings()),
      links: repeat('keep links with other clusters', () => this.#keepLinks()),
      paths: repeat('keep paths to other clusters', () => this.#keepPaths()),
      probes: start('probe hosts of other clusters', () =>
        this.#peers.size > 0 ? this.#paths.probe() : undefined,
      ),
      indexes: start('repair the indexes of other clusters', () => this.#repairIndexes()),
      retry: start('connect containers of other clusters', () => this.#retry()),
    };
  }

  /** Stops the tasks and closes the links. Traffic continues. */
  async close(): Promise<void> {
    await Promise.all(Object.values(this.#tasks).map((task) => task.stop()));
    this.#server?.close();
    for (const { feed } of this.#peers.values()) feed.close();
    await this.#forEachPeer(({ records }) => records.keepCopy(this.#options.store)).finally(() =>
      this.#paths.close(),
    );
  }

  /** Returns the addresses at which other clusters reach the hosts of this one, that of this host first. */
  addresses(): string[] {
    return this.#ownCluster.addresses();
  }

  /** Requests that another cluster removes this one. Resolves to whether it has. */
  async farewell(name: string): Promise<boolean> {
    return (await this.#peers.get(name)?.feed.farewell()) ?? false;
  }

  /** Returns the state and the faults of each connected cluster, as this host sees them. */
  states(): PeerState[] {
    const own = { cluster: this.#options.settings.self?.name ?? '', ...this.#ownCluster.beat() };
    const ofServices = this.#services.problems();
    return Array.from(this.#peers, ([name, { settings: peer, records, importer, feed, dialer }]) =>
      peerState({
        peer,
        own,
        hosts: records.hosts,
        probed: (node) => this.#paths.probed(name, node),
        source: feed.source,
        dialFailures: dialer.failures(),
        containers: new Set(Array.from(records.containers.values(), (each) => `${each.node}/${each.name}`))
          .size,
        deviceProblem: this.#paths.problem,
        listenerProblem: this.#listenerProblem,
        problems: [
          findOverlaps(peer, this.#options.settings.peers.values()),
          records.problem ?? [],
          importer.problem ?? [],
          ofServices.flatMap(({ cluster, message }) =>
            cluster === name || cluster === own.cluster ? message : [],
          ),
        ].flat(),
      }),
    );
  }

  async #forEachPeer(act: (peer: Peer) => void | Promise<void>): Promise<void> {
    await Promise.all(Array.from(this.#peers.values(), async (peer) => act(peer)));
  }

  /**
   * Adds and removes peers to match the settings. It removes first, because a new cluster may have the index or range
   * of a former one.
   */
  #followSettings(): Promise<void> {
    return this.#changes.run('', async () => {
      const { settings, store, log } = this.#options;
      const wanted = new Map(withDistinctIndexes(settings.peers.values()).map((peer) => [peer.name, peer]));
      const former = [...this.#peers].filter(
        ([name, peer]) => !isSameConnection(peer.settings, wanted.get(name)),
      );
      for (const [name, peer] of former) {
        await peer.remove();
        this.#peers.delete(name);
        log.info('disconnected from a cluster', { cluster: name });
      }
      const added = [...wanted.values()].filter(({ name }) => !this.#peers.has(name));
      for (const peer of added.toSorted((a, b) => a.index - b.index)) await this.#add(peer);
      this.#arePathsOutdated = true;
      for (const name of ['store', 'links', 'paths', 'probes', 'retry', 'indexes'] as const)
        this.#tasks[name]?.wake();
      await deleteOtherCopies(store, [...settings.peers.values()]);
    });
  }

  /** Gives the peers distinct indexes in the shared store, if two of them have the same (see indexes.ts). */
  async #repairIndexes(): Promise<void> {
    const { settings, cluster } = this.#options;
    const indexes = new Set(Array.from(settings.peers.values(), ({ index }) => index));
    if (indexes.size < settings.peers.size) await repairIndexes(cluster.store);
  }

  async #add(settings: MeshPeer): Promise<void> {
    const peer = new Peer(settings, {
      ...this.#options,
      site: this.#ownCluster,
      imported: this.#imported,
      admit: admitting(this.#options, this.#imported),
      onChange: async (addresses) =>
        void (await Promise.all(this.view.onChange.emit(addresses).map(async (result) => result))),
      isSilent: (node) => this.#paths.isSilent(settings.name, node),
      onHosts: () => {
        this.#arePathsOutdated = true;
        this.#tasks.paths?.wake();
      },
    });
    this.#peers.set(settings.name, peer);
    await peer.records.restore(this.#options.store, this.#options.cluster.journals);
  }

  #keepLinks(): undefined {
    for (const peer of this.#peers.values()) peer.keepLinks();
  }

  /** Updates the paths and the device if that is due. Returns undefined instead of a promise if there is nothing to do. */
  #keepPaths(): Promise<void> | undefined {
    const paths = this.#paths;
    if (this.#runsLeft-- <= 0) {
      this.#runsLeft = ROUTE_RUNS;
      this.#arePathsOutdated ||= paths.hasOtherRoutes();
    }
    if (this.#arePathsOutdated) return this.#setPaths();
    return paths.isDue ? this.#applyPaths() : undefined;
  }

  async #setPaths(): Promise<void> {
    const clusters = Array.from(this.#peers.values(), ({ settings: peer, records: { hosts }, dialer }) => ({
      peer,
      hosts,
      dialer,
    }));
    this.#arePathsOutdated = false;
    await inTurns(this.#paths.set(clusters)).catch((error: unknown) => {
      this.#arePathsOutdated = true;
      throw error;
    });
    // With hundreds of hosts, each of the following steps takes tens of milliseconds.
    await yieldToEventLoop();
    this.#paths.onHealth.emit();
    await yieldToEventLoop();
    await this.#applyPaths();
  }

  /** Updates the device and the maps, and then publishes this host's key, session and problem for other clusters. */
  async #applyPaths(): Promise<void> {
    await this.#paths.apply(this.#peers.size > 0);
    const { problem, device } = this.#paths;
    this.#ownCluster.describe({
      publicKey: this.#publicKey,
      session: device.session || 'none',
      ...(problem !== undefined && { problem }),
    });
  }

  /** Retries containers and services that have failed, and updates the local copies. Returns the delay of the next run. */
  async #retry(): Promise<number> {
    const peers = [...this.#peers.values()];
    if (peers.some(({ importer }) => importer.problem !== undefined))
      await this.#forEachPeer(({ importer }) => importer.retry());
    await this.#services.retry();
    if (peers.some(({ records }) => !records.isCopied))
      await this.#changes.run('', () =>
        this.#forEachPeer(({ records }) => records.keepCopy(this.#options.store)),
      );
    return BEAT_MS;
  }

  async #listen(): Promise<void> {
    const secretOf = ({ kind, name }: Caller): string | undefined =>
      kind === 'token' ? this.joining?.secretOf(name) : this.#peers.get(name)?.settings.secret;
    const accept = ({ kind, name }: Caller, link: Link): void => {
      const feed = kind === 'peer' ? this.#peers.get(name)?.feed : undefined;
      if (feed !== undefined) feed.add(link);
      else if (kind === 'token' && this.joining !== undefined) void this.joining.accept(name, link);
      else link.close();
    };
    try {
      this.#server = await listen(MESH_PORTS.tcp, { secretOf, accept });
      this.#listenerProblem = undefined;
    } catch (error) {
      this.#listenerProblem = describeError(error);
      throw error;
    }
  }
}

/**
 * Returns a function that throws an error unless the datapath may get an address of another cluster. It keeps other
 * clusters from taking this cluster's addresses, or more than half of the ipcache.
 */
export function admitting(
  { datapath: { ipcache, object } }: Pick<MeshOptions, 'datapath'>,
  imported: ReadonlyMap<string, unknown>,
): (address: string) => void {
  const { maps } = object;
  const room = Math.floor((maps.ipcache.map.maxEntries * MESH_PERCENT) / 100);
  return (address) => {
    const { host, nodes } = ipcache.sources;
    const identity = ipcache.identityOf(address);
    const isUsed = identity !== 0 && !isMeshIdentity(identity);
    if (
      isUsed ||
      maps.endpoint.get(address) !== undefined ||
      host.includes(address) ||
      nodes.some((node) => node.address === address)
    )
      throw new Error('this cluster uses the address');
    if (imported.size >= room)
      throw new Error(
        `other clusters have more than their ${room} entries of the ipcache; increase --bpf-map-size`,
      );
    ipcache.requireSpareSpace(address);
  };
}

export interface PeerOptions extends MeshOptions, Pick<ImporterOptions, 'imported' | 'onChange' | 'admit'> {
  /** This host's own cluster, as it is presented to others. */
  site: OwnCluster;
  isSilent: FeedOptions['isSilent'];
  /** Called after the hosts of the other cluster have changed. */
  onHosts(): void;
}

/** This host's state for one other cluster: its links, its records, and its containers in the datapath. */
export class Peer {
  readonly settings: MeshPeer;
  readonly records: PeerRecords;
  readonly importer: Importer;
  readonly feed: Feed;
  readonly dialer: Dialer;
  /** The placeholder address by which the datapath identifies each host, by the host's name. */
  readonly #hosts = new Map<string, string | undefined>();

  readonly #options: PeerOptions;

  constructor(peer: MeshPeer, options: PeerOptions) {
    const { settings, cluster, site, policyLabels } = options;
    [this.settings, this.#options] = [peer, options];
    const records = (this.records = new PeerRecords(peer));
    this.importer = new Importer({
      ...options,
      peer,
      records: records.containers,
      hostOf: (node) => this.#hosts.get(node),
      hasName: (name) => policyLabels.hasName(name),
    });
    const feed = (this.feed = new Feed({
      records,
      isSilent: options.isSilent,
      beat: () => site.beat(),
      snapshot: () => site.catalog.snapshot(),
      onFarewell: () => new Registry(cluster.store, settings).removePeer(peer),
    }));
    this.dialer = new Dialer({
      node: cluster.node,
      ownHosts: () => site.readyHosts(),
      isOwnAddress: (address) => site.isOwnAddress(address),
      addresses: () => settings.peers.get(peer.name)?.addresses ?? [],
      hosts: records.hosts,
      feed,
      dial: (address) =>
        dial(
          { address, port: MESH_PORTS.tcp },
          { kind: 'peer', name: settings.self?.name ?? '' },
          peer.secret,
        ),
    });
    records.onChange.add((hosts, addresses) => this.#follow(hosts, addresses));
  }

  /** Opens the links that are missing. Call it each second. */
  keepLinks(): void {
    this.feed.beat();
    this.dialer.run();
  }

  /** Ends the links, and removes its containers from the datapath. */
  remove(): Promise<void> {
    this.feed.close();
    this.records.removeJournal();
    return this.importer.close();
  }

  /** Applies changed records: `hosts` are names of hosts, and `addresses` are those of containers. */
  #follow(hosts: readonly string[], addresses: readonly string[]): void {
    // These are the hosts whose key, and so whose placeholder address, has changed. Their containers are written again.
    const moved = new Set<string>();
    for (const name of hosts) {
      this.feed.greet(name);
      this.dialer.noteHosts();
      const address = meshHostAddress(this.settings, this.records.hosts.get(name));
      if (address !== this.#hosts.get(name)) moved.add(name);
      if (address === undefined) this.#hosts.delete(name);
      else this.#hosts.set(name, address);
    }
    if (hosts.length > 0) this.#options.onHosts();
    const updates = [this.importer.update(addresses)];
    if (moved.size > 0) updates.push(this.importer.updateWhere(({ node }) => moved.has(node)));
    Promise.all(updates).catch((error: unknown) =>
      this.#options.log.error('cannot follow the containers of another cluster', {
        cluster: this.settings.name,
        reason: describeError(error),
      }),
    );
  }
}
