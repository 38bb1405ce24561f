/**
 * Makes the containers of one other cluster of the mesh reachable from this host, and subject to its rules. For that,
 * it writes each container's address, host and identity to the datapath. There may be thousands of containers, so each
 * change is applied on its own. A container that cannot be added, for example because a map is full, is retried later.
 *
 * Each cluster numbers its identities independently, so the numbers of two clusters collide. The importer adds the
 * label `weir:cluster`, and changes the number: this cluster gives each connected cluster an index (indexes.ts), which
 * goes into the upper bits. The lower 24 bits stay as announced, unless other labels have that number here.
 *
 * For example, the cluster `us` has index 1 and announces a container with identity 0x800123. On this host it gets the
 * identity 0x2800123, and the label `weir:cluster=us`.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, monotonicClock } from '../../base/core/index.ts';
import type { MeshPeer } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { CLUSTER_LABEL, NAME_LABEL } from '../../base/identity/index.ts';
import type { PeerContainer } from './peer-view.ts';
import type { ContainerRecord } from './records.ts';
import { createHash } from 'node:crypto';
import { FIRST_ENDPOINT_IDENTITY, meshIdentity } from '../../base/identity/index.ts';

/**
 * The time limit for one round of retries. An attempt for a container that does not fit into the maps may cost as much
 * as a change of the policy.
 */
const RETRY_MS = 20;
/**
 * @limit cluster | identities (distinct sets of labels) among the containers of one other cluster of a mesh | A
 * container there with a further identity is not reachable from this host, and `weir status` warns.
 */
const MAX_IDENTITIES = 16_384;
/** How many of the 24-bit numbers can be identities of containers. */
const NUMBERS = 0x100_0000 - FIRST_ENDPOINT_IDENTITY;

export interface ImporterOptions {
  peer: Pick<MeshPeer, 'name' | 'index'>;
  /** The other cluster's containers, by address. */
  records: ReadonlyMap<string, ContainerRecord>;
  /** The containers of all other clusters that the datapath has. */
  imported: Map<string, PeerContainer>;
  /** Called with the addresses that have changed in `imported`. Removed ones stay in the datapath until it resolves. */
  onChange(addresses: readonly string[]): Promise<void>;
  datapath: {
    overlay: Pick<Datapath['overlay'], 'add' | 'remove'>;
    ipcache: Pick<Datapath['ipcache'], 'identityOf'>;
  };
  /**
   * Returns the placeholder address by which the datapath identifies a host of that cluster, or undefined while the
   * host has no WireGuard key.
   */
  hostOf(node: string): string | undefined;
  /**
   * Whether a rule of this cluster contains the name of a container. Only then does the name become a label, so that
   * replicas otherwise share one identity.
   */
  hasName(name: string): boolean;
  /** Throws an error if the datapath has no room for another address, or if this cluster uses the address. */
  admit(address: string): void;
}

export class Importer {
  readonly #options: ImporterOptions;
  readonly #identities: PeerIdentities;
  /** The addresses of this other cluster that the datapath has, each with its identity. */
  readonly #inDatapath = new Map<string, PeerIdentity>();
  /** The reason why each address could not be added, starting with the one that has waited longest. */
  readonly #failed = new Map<string, string>();
  #isClosed = false;

  constructor(options: ImporterOptions) {
    this.#options = options;
    this.#identities = new PeerIdentities(options.peer.index);
  }

  get problem(): string | undefined {
    const [first] = this.#failed;
    if (first === undefined) return undefined;
    const [address, reason] = first;
    const more = this.#failed.size > 1 ? ` and ${this.#failed.size - 1} more` : '';
    return `this host has no connection with container ${this.#options.records.get(address)?.name} (${address})${more}: ${reason}`;
  }

  /** Applies the current records of these addresses. Resolves when removed ones have left the datapath. */
  async update(addresses: Iterable<string>): Promise<void> {
    const { imported, datapath } = this.#options;
    const changed: string[] = [];
    for (const address of addresses) if (this.#set(address)) changed.push(address);
    if (changed.length === 0) return;
    try {
      await this.#options.onChange(changed);
    } finally {
      for (const address of changed.filter((each) => !imported.has(each) && this.#inDatapath.has(each))) {
        datapath.overlay.remove(address);
        this.#release(address);
      }
    }
  }

  /** Updates the containers whose records match. */
  updateWhere(matches: (record: ContainerRecord) => boolean): Promise<void> {
    return this.update(
      [...this.#options.records].flatMap(([address, record]) => (matches(record) ? address : [])),
    );
  }

  /**
   * Records that the datapath has evicted the containers of an identity, because this cluster needs their entries of
   * the policy map.
   */
  async noteDisplaced(identity: number): Promise<void> {
    const addresses = [...this.#inDatapath].flatMap(([address, { id }]) => (id === identity ? address : []));
    for (const address of addresses) {
      this.#release(address);
      if (this.#options.imported.delete(address))
        this.#failed.set(address, 'this cluster needs the room in the policy map; increase --bpf-map-size');
    }
    await Promise.resolve(); // the policy is still changing
    if (addresses.length > 0) await this.#options.onChange(addresses);
  }

  /** Tries again some of the containers that have failed. */
  retry(): Promise<void> {
    return this.update(this.#untilTimeLimit([...this.#failed.keys()]));
  }

  /** Removes all containers. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.update([...this.#inDatapath.keys()]);
  }

  /** Yields addresses until `RETRY_MS` has passed. The caller handles each one before it takes the next. */
  *#untilTimeLimit(addresses: readonly string[]): Generator<string> {
    const end = monotonicClock.now() + RETRY_MS;
    for (const address of addresses) if (monotonicClock.now() < end) yield address;
  }

  /**
   * Applies the record of one address, and returns whether `imported` has changed. A removed address stays in the
   * datapath: `update` removes it there later.
   */
  #set(address: string): boolean {
    const { records, imported, peer } = this.#options;
    const record = this.#isClosed ? undefined : records.get(address);
    const host = record && this.#options.hostOf(record.node);
    this.#failed.delete(address);
    if (record === undefined || host === undefined)
      return this.#inDatapath.has(address) && imported.delete(address);
    try {
      const { labels } = this.#add(address, record, host);
      const { identity: _, ...named } = record;
      const [before, container] = [imported.get(address), { ...named, labels, cluster: peer.name }];
      imported.set(address, container);
      return !isDeepStrictEqual(before, container);
    } catch (error) {
      this.#failed.set(address, describeError(error));
      return this.#inDatapath.has(address) && imported.delete(address);
    }
  }

  /** Writes a container to the datapath, and returns its identity. Throws an error if it is refused or does not fit. */
  #add(address: string, { name, identity: announced, labels }: ContainerRecord, host: string): PeerIdentity {
    const { datapath, peer } = this.#options;
    const isNew = !this.#inDatapath.has(address);
    if (isNew) this.#options.admit(address);
    const named = this.#options.hasName(name) ? [`${NAME_LABEL}=${name}`] : [];
    const all = [...labels, ...named, `${CLUSTER_LABEL}=${peer.name}`].toSorted((a, b) => (a < b ? -1 : 1));
    // After a restart of the agent, the datapath enforces the previous process's policy until the restored one is
    // committed. So an address keeps the identity number that it already has in the ipcache.
    const earlier = isNew ? this.#identities.numberOf(datapath.ipcache.identityOf(address)) : undefined;
    const identity = this.#identities.acquire(all, earlier ?? announced);
    try {
      datapath.overlay.add(address, {
        name,
        identity: identity.id,
        announced,
        labels: identity.labels,
        host,
        // The container belongs to no network group of this cluster.
        network: 0,
        groups: [],
      });
    } catch (error) {
      this.#identities.release(identity);
      throw error;
    }
    this.#release(address);
    this.#inDatapath.set(address, identity);
    return identity;
  }

  #release(address: string): void {
    const identity = this.#inDatapath.get(address);
    if (identity !== undefined) this.#identities.release(identity);
    this.#inDatapath.delete(address);
  }
}

export interface PeerIdentity {
  readonly id: number;
  readonly labels: readonly string[];
  /** The number of addresses that have this identity. */
  count: number;
}

/** Gives the label sets of one other cluster their identities on this host. */
export class PeerIdentities {
  readonly #index: number;
  readonly #byLabels = new Map<string, PeerIdentity>();
  readonly #ids = new Set<number>();

  /** `index` is this cluster's number for the other one. */
  constructor(index: number) {
    this.#index = index;
  }

  /** Returns the lower 24 bits of an identity that belongs to this other cluster, or undefined for any other identity. */
  numberOf(id: number): number | undefined {
    const number = id - meshIdentity(this.#index, 0);
    return number >= FIRST_ENDPOINT_IDENTITY && number < 0x100_0000 ? number : undefined;
  }

  /**
   * Returns the identity of a label set. A new identity gets the `wished` number, unless other labels have it. That
   * happens when the other cluster has one number for containers that this cluster's rules distinguish by name. Throws
   * an error at the limit of identities.
   */
  acquire(labels: readonly string[], wished: number): PeerIdentity {
    const text = labels.join('\n');
    const identity = this.#byLabels.get(text) ?? { id: this.#unusedId(text, wished), labels, count: 0 };
    identity.count++;
    this.#byLabels.set(text, identity);
    this.#ids.add(identity.id);
    return identity;
  }

  release(identity: PeerIdentity): void {
    if (--identity.count > 0) return;
    this.#byLabels.delete(identity.labels.join('\n'));
    this.#ids.delete(identity.id);
  }

  /**
   * Returns an unused identity. It has the number `wished` if that is free, and otherwise a hash of the labels `text`.
   */
  #unusedId(text: string, wished: number): number {
    if (this.#ids.size >= MAX_IDENTITIES)
      throw new Error(`that cluster has more than ${MAX_IDENTITIES} identities`);
    let id = meshIdentity(this.#index, wished);
    for (let attempt = 0; this.#ids.has(id); attempt++) {
      const hash = createHash('sha256').update(`${attempt} ${text}`).digest().readUInt32BE();
      id = meshIdentity(this.#index, FIRST_ENDPOINT_IDENTITY + (hash % NUMBERS));
    }
    return id;
  }
}
