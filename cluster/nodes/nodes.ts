/**
 * Tracks which hosts of the cluster run now, and detects two hosts with the same name or ID. Each agent writes the key
 * "nodes/NAME" with a lease in etcd, the shared store, and watches the keys of the others. A host that is switched off
 * has no entry, but still belongs to the cluster.
 *
 * For example, the host `a` writes "nodes/a" with its address, version and subnets. If `a` loses power, the lease ends
 * and etcd deletes the key after 30 seconds: `a` is "absent". After 30 more seconds it is "lost". `weir node list`
 * shows these entries, and the choice of the members depends on them.
 */
import { describeError, Listeners, monotonicClock, UserError } from '../../base/core/index.ts';
import type { Clock, Log } from '../../base/core/index.ts';
import type { Entry, Lease, Store, Watch, WatchEvent } from '../../base/kvstore/index.ts';

/** What a host publishes about itself. */
export interface NodeFacts {
  /** The host's address, or "" if it has no uplink. */
  address: string;
  /** Its version of weir. */
  version: string;
  /** Its setting `node-labels`. */
  labels?: string[];
  /** Only weir 0.5.0 reads it, and refuses rules with sets of addresses while a host lacks it. */
  hasSets?: true;
  /** Subnets of its networks. */
  subnets: string[];
  /** Whether it can run a member of etcd. */
  canStore: boolean;
  /** Whether it has joined as temporary. */
  isTemporary?: true;
  /** The reason why it cannot run a member, although it has etcd and the cluster needs one. */
  obstacle?: string;
}

export interface Node extends Omit<NodeFacts, 'obstacle'> {
  name: string;
  /** Whether it is this host. */
  isLocal: boolean;
}

/** The lifetime of the lease. etcd deletes a host's entry when its agent has not renewed the lease for this long. */
const TTL_SECONDS = 30;
export const PREFIX = 'nodes/';

/** `id` distinguishes two hosts with the same name. */
type NodeRecord = NodeFacts & { id: string };

export interface NodesOptions {
  store: Store;
  name: string;
  /** The ID of this host. It differs between hosts, and stays the same when a host restarts. */
  id: string;
  log: Log;
  clock?: Clock;
}

export class Nodes {
  readonly #options: NodesOptions;
  /** The entries of the shared store by host name. They include the entry under this host's own name. */
  readonly #entries = new Map<string, NodeRecord>();
  /** When each missing host has disappeared. */
  readonly #missingSince = new Map<string, number>();
  /** When this process has read all hosts for the first time. */
  #firstReadAt: number | undefined;
  #facts: NodeFacts = { address: '', version: '', subnets: [], canStore: false };
  /** The entry that this process has last written, as JSON. It is empty if the entry must be written again. */
  #published = '';
  #isWithdrawn = false;
  /** Addresses that this process has published. */
  readonly #publishedAddresses = new Set<string>();
  #lease: Promise<Lease> | undefined;
  #watch: Watch | undefined;
  /** Called when hosts may have appeared or disappeared. */
  readonly onPresence = new Listeners();
  /** Called after the entry of any host has changed. */
  readonly onChange = new Listeners();

  constructor(options: NodesOptions) {
    this.#options = options;
  }

  /** Starts to watch the other hosts. */
  open(): void {
    this.#watch = this.#options.store.watch(PREFIX, (event) => this.#follow(event));
  }

  /** Publishes this host if something has changed. Rejects if the store is not reachable, or the name or id is taken. */
  async publish(facts: NodeFacts): Promise<void> {
    this.#facts = facts;
    const { store, name, id } = this.#options;
    const record: NodeRecord = { ...facts, id };
    const text = JSON.stringify(record);
    const other = this.namesake;
    if (other !== undefined) throw this.#nameTakenError(other);
    await this.requireUnique(facts.address);
    if (text === this.#published || this.#isWithdrawn) return;
    const present = (await store.get(PREFIX + name))?.value as NodeRecord | undefined;
    if (present !== undefined && present.id !== id) throw this.#nameTakenError(present);
    this.#publishedAddresses.add(facts.address);
    await this.put(PREFIX + name, record);
    this.#published = text;
  }

  /**
   * Deletes the entry of this host, and publishes nothing until `resume`. A host that leaves does this while its certificate is
   * valid. Otherwise the cluster would refuse its name for 30 seconds, until the entry has expired.
   */
  async withdraw(): Promise<void> {
    const { store, name, id } = this.#options;
    this.#isWithdrawn = true;
    this.#published = '';
    const present = (await store.get(PREFIX + name))?.value as NodeRecord | undefined;
    if (present?.id === id) await store.delete(PREFIX + name);
  }

  resume(): void {
    this.#isWithdrawn = false;
    this.onChange.emit(); // so that the task that publishes runs again
  }

  /**
   * Rejects with UserError NODE_IS_COPY if a host runs at another address with the id of this one. That means that one
   * disk is a copy of the other, and both hosts would use the same addresses and identities. `address` is the present
   * address of this host.
   * @error NODE_IS_COPY A host at another address runs with the same ID as this one. weir keeps the ID on the disk, so
   * this happens on a [clone](cluster.md#cloned-machines) of a machine that had joined the cluster. On the clone, stop
   * the agent and run `weir cleanup`. The error also occurs if this host has crashed and come back with another
   * address, because the cluster still lists the old one. In that case, wait 30 seconds.
   */
  async requireUnique(address = ''): Promise<void> {
    const { store, id } = this.#options;
    const hosts = this.isKnown ? this.#entries : await runningHosts(store);
    for (const [name, other] of hosts)
      if (other.id === id && ![address, '', ...this.#publishedAddresses].includes(other.address))
        throw new UserError('NODE_IS_COPY', `host ${name} at ${other.address} has the id of this host`, {
          hint: `if this host had that address, wait ${TTL_SECONDS} s; if it is a copy of that machine, stop the agent and run \`weir cleanup\``,
        });
  }

  /** Writes an entry that is deleted if this host disappears. Rejects if the store is not reachable. */
  async put(key: string, value: unknown): Promise<void> {
    const { store } = this.#options;
    this.#lease ??= store.lease(TTL_SECONDS).catch((error: unknown) => {
      this.#lease = undefined;
      throw error;
    });
    await store.put(key, value, { lease: await this.#lease });
  }

  /** Whether a host runs, or has run until less than 30 seconds ago. */
  isPresent(name: string): boolean {
    return this.#entries.has(name);
  }

  /** Whether the hosts have been read. */
  get isKnown(): boolean {
    return this.#firstReadAt !== undefined;
  }

  /** Returns the opposite of `isPresent`, but false until the hosts have been read. */
  isAbsent(name: string): boolean {
    return this.isKnown && !this.isPresent(name);
  }

  /** Another host with the name of this one, if there is one. */
  get namesake(): NodeFacts | undefined {
    const found = this.#entries.get(this.#options.name);
    return found?.id === this.#options.id ? undefined : found;
  }

  /** Whether the entry of a host has been missing for more than 30 seconds. A restart of its agent takes less. */
  isLost(name: string): boolean {
    if (this.#entries.has(name)) return false;
    const since = this.#missingSince.get(name) ?? this.#firstReadAt;
    return since !== undefined && this.#now() - since > TTL_SECONDS * 1000;
  }

  /** Returns what other hosts have published. */
  others(): NodeFacts[] {
    return [...this.#entries].filter(([name]) => name !== this.#options.name).map(([, facts]) => facts);
  }

  /** Returns this host and the others that have an entry, sorted by name. */
  list(): Node[] {
    const { name } = this.#options;
    const others = [...this.#entries].filter(([other]) => other !== name);
    const all: Node[] = others.map(([other, { id: _id, obstacle: _obstacle, ...facts }]) => ({
      name: other,
      isLocal: false,
      ...facts,
    }));
    const { obstacle: _own, ...own } = this.#facts;
    return [...all, { name, isLocal: true, ...own }].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Returns a message for each host that has published why it cannot become a member of etcd. */
  obstacles(): string[] {
    return [...this.#entries].flatMap(([name, { obstacle }]) =>
      obstacle === undefined ? [] : `${name} cannot keep the data of the cluster: ${obstacle}`,
    );
  }

  async close(): Promise<void> {
    this.#watch?.close();
    try {
      await (await this.#lease)?.revoke();
    } catch (error) {
      this.#options.log.debug('cannot delete the entry of this host, which expires soon', {
        reason: describeError(error),
      });
    }
  }

  #now(): number {
    return (this.#options.clock ?? monotonicClock).now();
  }

  #nameTakenError({ address }: NodeFacts): Error {
    const { name } = this.#options;
    return new Error(`the host at ${address} has the name "${name}" too: set --node-name on one of them`);
  }

  #follow(event: WatchEvent): void {
    const count = this.#entries.size;
    if (event.type === 'put') this.#set(event.entry);
    else if (event.type === 'delete') this.#remove(nameInKey(event.key));
    else {
      this.#firstReadAt ??= this.#now();
      const present = new Set(event.entries.map(({ key }) => nameInKey(key)));
      for (const name of [...this.#entries.keys()]) if (!present.has(name)) this.#remove(name);
      for (const entry of event.entries) this.#set(entry);
    }
    // Publish again if another host had this name, or etcd has lost its data.
    if (this.#entries.get(this.#options.name)?.id !== this.#options.id) this.#published = '';
    this.onChange.emit();
    if (event.type === 'resync' || this.#entries.size !== count) this.onPresence.emit();
  }

  #set({ key, value }: Entry): void {
    if (!isRecord(value)) return;
    this.#entries.set(nameInKey(key), value);
    this.#missingSince.delete(nameInKey(key));
  }

  #remove(name: string): void {
    this.#entries.delete(name);
    this.#missingSince.set(name, this.#now());
  }
}

/** Returns the hosts that run, by name. */
export async function runningHosts(store: Store): Promise<Map<string, NodeRecord>> {
  const entries = await store.list(PREFIX);
  return new Map(entries.flatMap(({ key, value }) => (isRecord(value) ? [[nameInKey(key), value]] : [])));
}

function nameInKey(key: string): string {
  return key.slice(PREFIX.length);
}

function isRecord(value: unknown): value is NodeRecord {
  const { id, address, subnets } = (value ?? {}) as Partial<NodeRecord>;
  return typeof id === 'string' && typeof address === 'string' && Array.isArray(subnets);
}
