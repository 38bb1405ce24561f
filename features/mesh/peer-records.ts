/** The checked records of one other cluster. The local store has a copy, for a start while that cluster does not answer. */
import { type Cidr, Listeners, parseCidr } from '../../base/core/index.ts';
import { type MeshPeer, meshRanges } from '../../cluster/index.ts';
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

/** @limit cluster | hosts of another cluster | Further ones are not reachable, and status warns. */
const MAX_HOSTS = 1_024;
/** @limit cluster | addresses of containers of another cluster | Further ones are not reachable, and status warns. */
const MAX_CONTAINERS = 32_768;
/** @limit cluster | characters of the names and labels of all containers of another cluster | Further ones are not reachable, and status warns. */
const MAX_SIZE = 32_000_000;
/** Refused records whose reasons are kept. */
const MAX_REFUSED = 1_000;
const COPIES = 'cluster/mesh/records/';

type Limit = 'hosts' | 'containers' | 'size';

const FULL: Record<Limit, string> = {
  hosts: `that cluster has more than ${MAX_HOSTS}`,
  containers: `that cluster has more than ${MAX_CONTAINERS}`,
  size: `the names and labels of that cluster have more than ${MAX_SIZE} characters`,
};

/** A cluster that connects again does not get the records of its former connection. */
function copyPrefix({ name, secret }: MeshPeer): string {
  return `${COPIES}${name}-${secretFingerprint(secret).slice(0, 8)}/`;
}

/** Deletes the copies of all other clusters. */
export async function keepCopies(local: Store, peers: readonly MeshPeer[]): Promise<void> {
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
  readonly #copy: string;
  /** The keys that the copy has, and those in which it differs. */
  readonly #copied = new Set<string>();
  readonly #uncopied = new Set<string>();
  /** Key → reason. */
  readonly #refused = new Map<string, string>();
  /** The limits because of which records were refused. */
  readonly #reached = new Set<Limit>();
  /** Of all containers. */
  #size = 0;

  constructor(peer: MeshPeer) {
    this.#ranges = meshRanges(peer).map((range) => parseCidr(range));
    this.#copy = copyPrefix(peer);
  }

  /** By name. */
  get hosts(): ReadonlyMap<string, HostRecord> {
    return this.#hosts;
  }

  /** By address. */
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

  /** Call it before all records are applied again. */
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

  /** Ignores kinds of records that a later version has. */
  apply(changes: readonly Change[]): void {
    const [hosts, addresses]: [string[], string[]] = [[], []];
    for (const [key, value] of changes) {
      if (this.#refused.size > 0) this.#refused.delete(toShortLine(key));
      const name = key.slice(key.indexOf('/') + 1);
      if (key.startsWith(HOST) && this.#setHost(name, value ?? undefined)) hosts.push(name);
      else if (key.startsWith(CONTAINER) && this.#setContainer(name, value ?? undefined))
        addresses.push(name);
      else continue;
      this.#noteChanged(key);
    }
    if (hosts.length + addresses.length > 0) this.onChange.emit(hosts, addresses);
  }

  async restore(local: Store): Promise<void> {
    const entries = await local.list(this.#copy);
    const changes = entries.map(({ key, value }): Change => [key.slice(this.#copy.length), value]);
    for (const [key] of changes) this.#copied.add(key);
    this.apply(changes);
    this.#uncopied.clear();
    for (const [key] of changes) if (this.#get(key) === undefined) this.#uncopied.add(key);
  }

  /** Writes only differences: there may be thousands of records. One call at a time. */
  async keepCopy(local: Store): Promise<void> {
    const changes = Array.from(this.#uncopied, (key) => ({ key, value: this.#get(key) }));
    if (changes.length === 0) return;
    this.#uncopied.clear();
    try {
      await local.apply(
        changes.map(({ key, value }): Operation =>
          value === undefined ? { delete: this.#copy + key } : { put: this.#copy + key, value },
        ),
      );
    } catch (error) {
      for (const { key } of changes) this.#noteChanged(key);
      throw error;
    }
    for (const { key, value } of changes) {
      if (value === undefined) this.#copied.delete(key);
      else this.#copied.add(key);
      if (this.#get(key) !== value) this.#noteChanged(key);
    }
  }

  /** Whether `keepCopy` has nothing to write. */
  get isCopied(): boolean {
    return this.#uncopied.size === 0;
  }

  #get(key: string): object | undefined {
    return (key.startsWith(HOST) ? this.#hosts : this.#containers).get(key.slice(key.indexOf('/') + 1));
  }

  /** Forgets a record that is gone before it was written, because the store may fail for a long time. */
  #noteChanged(key: string): void {
    if (this.#copied.has(key) || this.#get(key) !== undefined) this.#uncopied.add(key);
    else this.#uncopied.delete(key);
  }

  /** Returns whether the host has changed. */
  #setHost(name: string, value: unknown): boolean {
    let record =
      value === undefined ? undefined : (readHost(name, value) ?? 'its name or address is not valid');
    if (typeof record === 'object' && !this.#hosts.has(name) && this.#hosts.size >= MAX_HOSTS)
      record = this.#reach('hosts');
    if (typeof record === 'string') this.#refuse(HOST + name, record);
    return put(this.#hosts, name, typeof record === 'string' ? undefined : record);
  }

  /** Returns whether the container has changed. */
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

  /** Returns the reason for the refusal of a record. */
  #reach(limit: Limit): string {
    this.#reached.add(limit);
    return FULL[limit];
  }

  #refuse(key: string, reason: string): void {
    if (this.#refused.size < MAX_REFUSED) this.#refused.set(toShortLine(key), reason);
  }
}
