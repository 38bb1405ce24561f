/** Publishes this host in the shared store, and watches the others. */
import { describeError, Listeners, monotonicClock, UserError } from '../../base/core/index.ts';
import type { Clock, Log } from '../../base/core/index.ts';
import type { Entry, Lease, Store, Watch, WatchEvent } from '../../base/kvstore/index.ts';

/** What a host publishes about itself. */
export interface NodeFacts {
  /** Empty if it has no uplink. */
  address: string;
  version: string;
  /** Its setting `node-labels`. Missing if its version has no host firewall. */
  labels?: string[];
  /** Missing if its host firewall has no sets. */
  hasSets?: true;
  /** Subnets of its networks. */
  subnets: string[];
  /** Whether it can run a member of etcd. */
  canStore: boolean;
  /** Why it cannot, although it has etcd and the cluster needs a member. */
  obstacle?: string;
}

export interface Node extends Omit<NodeFacts, 'obstacle'> {
  name: string;
  /** Whether it is this host. */
  isLocal: boolean;
}

/** The entry of a host that disappears is deleted after this time. */
const TTL_SECONDS = 30;
export const PREFIX = 'nodes/';

/** `id` distinguishes two hosts with the same name. */
type NodeRecord = NodeFacts & { id: string };

export interface NodesOptions {
  store: Store;
  name: string;
  /** Differs between hosts, and stays the same when a host restarts. */
  id: string;
  log: Log;
  clock?: Clock;
}

export class Nodes {
  readonly #options: NodesOptions;
  readonly #others = new Map<string, NodeRecord>();
  /** When each missing host has disappeared. */
  readonly #missing = new Map<string, number>();
  /** When this process has read all hosts for the first time. */
  #followedSince: number | undefined;
  #facts: NodeFacts = { address: '', version: '', subnets: [], canStore: false };
  #published = '';
  /** Addresses that this process has published. */
  readonly #addresses = new Set<string>();
  #lease: Promise<Lease> | undefined;
  #watch: Watch | undefined;
  /** Called when hosts may have appeared or disappeared. */
  readonly onPresence = new Listeners();
  /** Counts the changes of all hosts' entries. */
  changes = 0;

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
    if (other !== undefined) throw this.#isTaken(other);
    await this.requireUnique(facts.address);
    if (text === this.#published) return;
    const present = (await store.get(PREFIX + name))?.value as NodeRecord | undefined;
    if (present !== undefined && present.id !== id) throw this.#isTaken(present);
    this.#addresses.add(facts.address);
    await this.put(PREFIX + name, record);
    this.#published = text;
  }

  /**
   * Rejects with UserError NODE_IS_COPY if a host runs at another address with the id of this one. Then one disk is a
   * copy of the other, and both hosts would use the same addresses and identities.
   * @error NODE_IS_COPY Another running host has the ID of this one, as a [clone](cluster.md#cloned-machines) does. If
   * this host has crashed and changed its address, wait 30 seconds.
   */
  async requireUnique(address = ''): Promise<void> {
    const { store, id } = this.#options;
    const hosts = this.isKnown ? this.#others : await runningHosts(store);
    for (const [name, other] of hosts)
      if (other.id === id && ![address, '', ...this.#addresses].includes(other.address))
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
    return this.#others.has(name);
  }

  /** Whether the hosts have been read. */
  get isKnown(): boolean {
    return this.#followedSince !== undefined;
  }

  /** The opposite of `isPresent`, but false until the hosts have been read. */
  isAbsent(name: string): boolean {
    return this.isKnown && !this.isPresent(name);
  }

  /** Another host with the name of this one, if there is one. */
  get namesake(): NodeFacts | undefined {
    const found = this.#others.get(this.#options.name);
    return found?.id === this.#options.id ? undefined : found;
  }

  /** Whether a host is missing for more than 30 seconds. A restart of its agent takes less. */
  isLost(name: string): boolean {
    if (this.#others.has(name)) return false;
    const since = this.#missing.get(name) ?? this.#followedSince;
    return since !== undefined && this.#now() - since > TTL_SECONDS * 1000;
  }

  /** Returns what other hosts have published. */
  others(): NodeFacts[] {
    return [...this.#others].filter(([name]) => name !== this.#options.name).map(([, facts]) => facts);
  }

  /** Returns all hosts, sorted by name. */
  list(): Node[] {
    const { name } = this.#options;
    const others = [...this.#others].filter(([other]) => other !== name);
    const all: Node[] = others.map(([other, { id: _id, obstacle: _obstacle, ...facts }]) => ({
      name: other,
      isLocal: false,
      ...facts,
    }));
    const { obstacle: _own, ...own } = this.#facts;
    return [...all, { name, isLocal: true, ...own }].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Returns why hosts are skipped as members of etcd. */
  obstacles(): string[] {
    return [...this.#others].flatMap(([name, { obstacle }]) =>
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

  #isTaken({ address }: NodeFacts): Error {
    const { name } = this.#options;
    return new Error(`the host at ${address} has the name "${name}" too: set --node-name on one of them`);
  }

  #follow(event: WatchEvent): void {
    this.changes++;
    const count = this.#others.size;
    if (event.type === 'put') this.#set(event.entry);
    else if (event.type === 'delete') this.#remove(nameInKey(event.key));
    else {
      this.#followedSince ??= this.#now();
      const present = new Set(event.entries.map(({ key }) => nameInKey(key)));
      for (const name of [...this.#others.keys()]) if (!present.has(name)) this.#remove(name);
      for (const entry of event.entries) this.#set(entry);
    }
    // another host had the name, or etcd has lost its data: publish again
    if (this.#others.get(this.#options.name)?.id !== this.#options.id) this.#published = '';
    if (event.type === 'resync' || this.#others.size !== count) this.onPresence.emit();
  }

  #set({ key, value }: Entry): void {
    if (!isRecord(value)) return;
    this.#others.set(nameInKey(key), value);
    this.#missing.delete(nameInKey(key));
  }

  #remove(name: string): void {
    this.#others.delete(name);
    this.#missing.set(name, this.#now());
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
