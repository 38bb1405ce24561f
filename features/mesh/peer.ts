/** All that this host has of one other cluster: links, records, and containers in the datapath. */
import { describeError } from '../../base/core/index.ts';
import { MESH_PORTS, type MeshPeer } from '../../cluster/index.ts';
import { Dialer } from './dialer.ts';
import { Feed } from './feed.ts';
import { Importer, type ImporterOptions } from './importer.ts';
import { dial } from './link.ts';
import type { MeshOptions } from './options.ts';
import type { OwnSite } from './own-site.ts';
import { meshHostAddress } from './paths.ts';
import { PeerRecords } from './peer-records.ts';
import { Registry } from './registry.ts';

export interface PeerOptions extends MeshOptions, Pick<ImporterOptions, 'imported' | 'onChange' | 'admit'> {
  site: OwnSite;
  /** Called after its hosts have changed. */
  onHosts(): void;
}

export class Peer {
  readonly settings: MeshPeer;
  readonly records: PeerRecords;
  readonly importer: Importer;
  readonly feed: Feed;
  readonly dialer: Dialer;
  /** Name of a host → the address that stands for it in the datapath. */
  readonly #hosts = new Map<string, string | undefined>();
  #ownAddresses: ReadonlySet<string> = new Set();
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
      beat: () => site.beat(),
      snapshot: () => site.catalog.snapshot(),
      onFarewell: () => new Registry(cluster.store, settings).removePeer(peer),
    }));
    this.dialer = new Dialer({
      node: cluster.node,
      ownHosts: () => site.readyHosts(),
      isOwnAddress: (address) => this.#ownAddresses.has(address),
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

  /** Call it each second. */
  keepLinks(): void {
    this.#ownAddresses = this.#options.site.ownAddresses();
    this.feed.beat();
    this.dialer.run();
  }

  /** Ends the links, and removes its containers from the datapath. */
  remove(): Promise<void> {
    this.feed.close();
    return this.importer.close();
  }

  #follow(hosts: readonly string[], addresses: readonly string[]): void {
    const moved = new Set<string>();
    for (const name of hosts) {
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
