/**
 * Holds the records that one other cluster of the mesh has sent, after checking them. A record describes one of its
 * hosts ("host/NAME") or an address of a container ("container/ADDRESS"). feed.ts delivers them, and importer.ts writes
 * the containers to the datapath. The local store has a copy, so that an agent knows these containers even if it starts
 * while that cluster does not answer. A change is in a journal (cluster/record-journal.ts) until the copy has it.
 */
import { basename, join } from 'node:path';
import { type Cidr, Listeners, parseCidr } from '../../base/core/index.ts';
import { type MeshPeer, meshRanges, type RecordChange, RecordJournal } from '../../cluster/index.ts';
import type { Operation, Store } from '../../base/kvstore/index.ts';
import { put } from './catalog.ts';
import { secretFingerprint } from './joining.ts';
import {
  type Change,
  CONTAINER,
  type ContainerRecord,
  HOST,
  type HostRecord,
  toShortLine,
  MAX_RECORD,
  readContainer,
  readHost,
  recordSize,
} from './records.ts';

/**
 * @limit cluster | hosts of one other cluster of a [mesh](mesh.md) | Further hosts and their containers are not
 * reachable from this host, and `weir status` warns.
 */
const MAX_HOSTS = 1_024;
/**
 * @limit cluster | container addresses in one other cluster of a mesh; a container with IPv4 and IPv6 has two | Further
 * addresses are not reachable from this host, and `weir status` warns.
 */
const MAX_CONTAINERS = 32_768;
/**
 * @limit cluster | characters in all container [records](mesh.md#what-another-cluster-learns) (names, labels and
 * services) that one other cluster of a mesh sends | Further containers of that cluster are not reachable from this
 * host, and `weir status` warns.
 */
const MAX_SIZE = 32_000_000;
/** The maximum number of refused records whose reasons are kept. */
const MAX_REFUSED = 1_000;
/** Records in one write of the local copy, which encodes them in one turn of the event loop. */
const COPY_BATCH = 250;
const COPIES = 'cluster/mesh/records/';

type Limit = 'hosts' | 'containers' | 'size';

const FULL: Record<Limit, string> = {
  hosts: `that cluster has more than ${MAX_HOSTS}`,
  containers: `that cluster has more than ${MAX_CONTAINERS}`,
  size: `the names and labels of that cluster have more than ${MAX_SIZE} characters`,
};

/**
 * Returns the key prefix of a cluster's local copy. It depends on the secret, so a cluster that connects again does not
 * get the records of its former connection.
 */
function copyPrefix({ name, secret }: MeshPeer): string {
  return `${COPIES}${name}-${secretFingerprint(secret).slice(0, 8)}/`;
}

/** Deletes the local copies of all clusters except `peers`. */
export async function deleteOtherCopies(local: Store, peers: readonly MeshPeer[]): Promise<void> {
  const kept = peers.map(copyPrefix);
  const stale = (await local.list(COPIES)).filter(
    ({ key }) => !kept.some((prefix) => key.startsWith(prefix)),
  );
  if (stale.length > 0) await local.apply(stale.map(({ key }) => ({ delete: key })));
}

export class PeerRecords {
  /** Called with the names of the hosts, and the addresses of the containers, that have changed. */
  readonly onChange = new Listeners<[hosts: readonly string[], addresses: readonly string[]]>();
  readonly #hosts = new Map<string, HostRecord>();
  readonly #containers = new Map<string, ContainerRecord>();
  readonly #ranges: Cidr[];
  /** The key prefix of this cluster's copy in the local store. */
  readonly #copy: string;
  /** The keys that the local copy has. `#uncopied` has the keys in which it is out of date. */
  readonly #copied = new Set<string>();
  readonly #uncopied = new Set<string>();
  /** The journal of the copy. It is set by `restore`. */
  #journal: RecordJournal | undefined;
  /** The reason why each record was refused, by key. */
  readonly #refused = new Map<string, string>();
  /** The limits because of which records were refused. */
  readonly #reached = new Set<Limit>();
  /** The total size of all containers' records, in characters. */
  #size = 0;

  constructor(peer: MeshPeer) {
    this.#ranges = meshRanges(peer).map((range) => parseCidr(range));
    this.#copy = copyPrefix(peer);
  }

  /** The hosts, by name. */
  get hosts(): ReadonlyMap<string, HostRecord> {
    return this.#hosts;
  }

  /** The containers, by address. */
  get containers(): ReadonlyMap<string, ContainerRecord> {
    return this.#containers;
  }

  /** Describes one of the records that were refused. */
  get problem(): string | undefined {
    const [first] = this.#refused;
    if (first === undefined) return undefined;
    const more = this.#refused.size > 1 ? ', like others' : '';
    return `${first[0].replace('/', ' ')} is ignored${more}: ${first[1]}`;
  }

  /** Whether records were refused for which there is room now. */
  get hasRoomAgain(): boolean {
    const hasRoom: Record<Limit, boolean> = {
      hosts: this.#hosts.size < MAX_HOSTS,
      containers: this.#containers.size < MAX_CONTAINERS,
      size: this.#size + MAX_RECORD <= MAX_SIZE,
    };
    return [...this.#reached].some((limit) => hasRoom[limit]);
  }

  /** Clears the refusals and the reached limits. Call it before all records are applied again. */
  forgetRefused(): void {
    this.#refused.clear();
    this.#reached.clear();
  }

  keys(): string[] {
    return [
      ...Array.from(this.#hosts.keys(), (name) => HOST + name),
      ...Array.from(this.#containers.keys(), (address) => CONTAINER + address),
    ];
  }

  /** Checks and applies changes. Ignores unknown kinds of records, which a later version may send. */
  apply(changes: readonly Change[]): void {
    const [hosts, addresses]: [string[], string[]] = [[], []];
    const changed: string[] = [];
    for (const [key, value] of changes) {
      if (this.#refused.size > 0) this.#refused.delete(toShortLine(key));
      const name = key.slice(key.indexOf('/') + 1);
      if (key.startsWith(HOST) && this.#setHost(name, value ?? undefined)) hosts.push(name);
      else if (key.startsWith(CONTAINER) && this.#setContainer(name, value ?? undefined))
        addresses.push(name);
      else continue;
      this.#noteChanged(key);
      changed.push(key);
    }
    this.#journal?.append(this.#withValues(changed));
    if (hosts.length + addresses.length > 0) this.onChange.emit(hosts, addresses);
  }

  /**
   * Loads the local copy, and its journal from the folder `journals`. Records that no longer pass the checks are
   * deleted from the copy by the next `keepCopy`.
   */
  async restore(local: Store, journals: string): Promise<void> {
    const entries = await local.list(this.#copy);
    const copied = entries.map(({ key, value }): RecordChange => [key.slice(this.#copy.length), value]);
    for (const [key] of copied) this.#copied.add(key);
    const path = join(journals, `mesh-${basename(this.#copy)}.jsonl`);
    const journal = new RecordJournal(path, () => this.#withValues([...this.#uncopied]));
    const later = journal.read();
    this.apply([...new Map([...copied, ...later])]);
    this.#journal = journal;
    this.#uncopied.clear();
    for (const [key] of copied) if (this.#get(key) === undefined) this.#uncopied.add(key);
    for (const [key] of later) this.#noteChanged(key);
  }

  /** Deletes the journal. Call it after the cluster was disconnected. */
  removeJournal(): void {
    this.#journal?.remove();
  }

  /**
   * Updates the local copy. It writes only differences, because there may be thousands of records. Calls must not
   * overlap.
   */
  async keepCopy(local: Store): Promise<void> {
    const keys = [...this.#uncopied];
    for (let at = 0; at < keys.length; at += COPY_BATCH)
      await this.#copyAll(local, keys.slice(at, at + COPY_BATCH));
    this.#journal?.compact();
  }

  async #copyAll(local: Store, keys: readonly string[]): Promise<void> {
    const changes = this.#withValues(keys);
    await local.apply(
      changes.map(([key, value]): Operation =>
        value === undefined ? { delete: this.#copy + key } : { put: this.#copy + key, value },
      ),
    );
    for (const [key, value] of changes) {
      if (value === undefined) this.#copied.delete(key);
      else this.#copied.add(key);
      if (this.#get(key) === value) this.#uncopied.delete(key);
      else this.#noteChanged(key);
    }
  }

  #withValues(keys: readonly string[]): RecordChange[] {
    return keys.map((key) => [key, this.#get(key)]);
  }

  /** Whether `keepCopy` has nothing to write. */
  get isCopied(): boolean {
    return this.#uncopied.size === 0;
  }

  #get(key: string): object | undefined {
    return (key.startsWith(HOST) ? this.#hosts : this.#containers).get(key.slice(key.indexOf('/') + 1));
  }

  /**
   * Marks a key as out of date in the copy. A record that is gone before it was written is forgotten, so that the list
   * stays bounded while the store fails.
   */
  #noteChanged(key: string): void {
    if (this.#copied.has(key) || this.#get(key) !== undefined) this.#uncopied.add(key);
    else this.#uncopied.delete(key);
  }

  /**
   * Checks and stores the record of a host, or deletes it if `value` is undefined or refused. Returns whether it has
   * changed.
   */
  #setHost(name: string, value: unknown): boolean {
    let record =
      value === undefined ? undefined : (readHost(name, value) ?? 'its name or address is not valid');
    if (typeof record === 'object' && !this.#hosts.has(name) && this.#hosts.size >= MAX_HOSTS)
      record = this.#reach('hosts');
    if (typeof record === 'string') this.#refuse(HOST + name, record);
    return put(this.#hosts, name, typeof record === 'string' ? undefined : record);
  }

  /** Works like `#setHost`, for a container. In both, a string in `record` is the reason for a refusal. */
  #setContainer(address: string, value: unknown): boolean {
    const before = this.#containers.get(address);
    let record = value === undefined ? undefined : readContainer(address, value, this.#ranges);
    if (typeof record === 'object' && before === undefined && this.#containers.size >= MAX_CONTAINERS)
      record = this.#reach('containers');
    const [others, size] = [
      this.#size - recordSize(before),
      typeof record === 'object' ? recordSize(record) : 0,
    ];
    if (others + size > MAX_SIZE) record = this.#reach('size');
    if (typeof record === 'string') this.#refuse(CONTAINER + address, record);
    this.#size = typeof record === 'string' ? others : others + size;
    return put(this.#containers, address, typeof record === 'string' ? undefined : record);
  }

  /** Notes that a limit was reached, and returns the reason for refusing a record. */
  #reach(limit: Limit): string {
    this.#reached.add(limit);
    return FULL[limit];
  }

  #refuse(key: string, reason: string): void {
    if (this.#refused.size < MAX_REFUSED) this.#refused.set(toShortLine(key), reason);
  }
}
