/**
 * To send containers' packets to another host of the cluster, this host must know that host's addresses. So each host
 * publishes one record in the cluster's etcd, "hosts/NAME/links", with its addresses, network interfaces ("links"),
 * public keys and state of encryption. The record stays while the host is switched off. This file publishes this host's
 * record, and writes those of the others to the datapath.
 */
import { monotonicClock } from '../../base/core/index.ts';
import { HOSTS as PREFIX, type Peer, type PeerChannel, SharedRecords } from '../../cluster/index.ts';
import type { Datapath, HostFacts, HostMesh } from '../../network/datapath/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { HostHealth } from './health/host-health.ts';

export interface ClusterHostsOptions {
  shared: Store;
  local: Store;
  journals: string;
  node: string;
  datapath: Pick<Datapath, 'ownAddresses'> & {
    uplinks: Pick<Datapath['uplinks'], 'onRefresh'>;
    hosts: Pick<Datapath['hosts'], 'set' | 'links' | 'ownEncryption'>;
  };
  /** Returns the address of this host. */
  address: () => string | undefined;
  routing: HostFacts['routing'];
  health: HostHealth;
}

interface ProbedPeer extends Peer {
  /** Whether the host answers probes. */
  answersProbes?: boolean;
  /** What the host publishes for the other clusters of a mesh. */
  mesh?: HostMesh | undefined;
}

/** Name of the record of each host. */
const RECORD = 'links';
/**
 * The interval for reading the links again without an event. The kernel does not report every change, for example that
 * IPv6 was turned on.
 */
const READ_MS = 30_000;

export class ClusterHosts {
  /** Direct messages to the other hosts; undefined until the agent has started. */
  channel: PeerChannel | undefined;
  /** The other hosts by name, also those that are switched off. */
  peers: ReadonlyMap<string, ProbedPeer> = new Map();
  /** What this host publishes for other clusters. */
  ownMesh: HostMesh | undefined;
  readonly health: HostHealth;
  readonly #options: ClusterHostsOptions;
  readonly #records: SharedRecords<HostFacts & ProbedPeer>;
  /** The cache of `#readLinks`, with the count of interface changes and the time at which it was filled. */
  #cachedLinks: { changes: number; at: number; facts: Pick<HostFacts, 'links' | 'addresses'> } | undefined;

  constructor(options: ClusterHostsOptions) {
    this.#options = options;
    this.health = options.health;
    const { shared: store, local, journals, node } = options;
    const onChange = (others: ReadonlyMap<string, HostFacts>): void => this.#set(others);
    this.#records = new SharedRecords({ store, local, journals, prefix: PREFIX, node, onChange });
  }

  /** Returns the round trip of the last probe that a host has answered, in ms, or 0 if there is none. */
  roundTripTo(node: string): number {
    return this.health.of(node)?.reply?.latencyMs ?? 0;
  }

  /** Restores the other hosts from before a restart. */
  async restore(): Promise<void> {
    this.#set(await this.#records.restore());
  }

  /** Starts to watch the other hosts. */
  open(): void {
    this.#records.open();
  }

  close(): void {
    this.#records.close();
  }

  /** Publishes this host. Rejects if the shared store is not reachable. */
  async publish(): Promise<void> {
    const { datapath, address: ofHost, routing } = this.#options;
    const address = ofHost();
    const encryption = datapath.hosts.ownEncryption && { encryption: datapath.hosts.ownEncryption };
    // A host without an address publishes no record.
    const facts = address === undefined ? [] : [{ address, routing, ...this.#readLinks() }];
    const own = {
      publicKey: this.channel?.publicKey ?? '',
      knowsVisitors: true, // without it, a host of 0.5.0 opens etcd to all addresses
      answersProbes: this.health.boot !== undefined,
      ...(this.ownMesh && { mesh: this.ownMesh }),
    };
    await this.#records.publish(new Map(facts.map((each) => [RECORD, { ...each, ...own, ...encryption }])));
    await this.#records.keepCopy();
  }

  /** Returns what `publish` depends on. The background task skips most runs while these values stay the same. */
  inputs(): unknown[] {
    const { uplinks, hosts } = this.#options.datapath;
    return [
      this.#records.onUpdate.count,
      uplinks.onRefresh.count,
      JSON.stringify(hosts.ownEncryption),
      this.ownMesh,
      this.channel,
    ];
  }

  /** Removes this host from the records. Does not publish it afterwards, until `resume`. */
  withdraw(): Promise<void> {
    return this.#records.withdraw();
  }

  resume(): void {
    this.#records.resume();
  }

  /**
   * Returns this host's links and addresses. They are cached until a change, because the kernel's list has a link for
   * each container.
   */
  #readLinks(): Pick<HostFacts, 'links' | 'addresses'> {
    const { datapath } = this.#options;
    const [changes, at] = [datapath.uplinks.onRefresh.count, monotonicClock.now()];
    if (this.#cachedLinks?.changes !== changes || at >= this.#cachedLinks.at + READ_MS)
      this.#cachedLinks = {
        changes,
        at,
        facts: { links: datapath.hosts.links(), addresses: datapath.ownAddresses() },
      };
    return this.#cachedLinks.facts;
  }

  #set(others: ReadonlyMap<string, HostFacts>): void {
    const named = [...others].map(([key, facts]) => [key.slice(0, key.lastIndexOf('/')), facts] as const);
    this.peers = new Map(named);
    this.#options.datapath.hosts.set(new Map(named));
  }
}
