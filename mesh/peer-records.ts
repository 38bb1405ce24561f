/** The checked records of one other cluster. The local store has a copy, for a start while that cluster does not answer. */
import { type Cidr, Listeners, parseCidr } from '../base/index.ts';
import { type MeshPeer, meshRanges } from '../cluster/index.ts';
import type { Operation, Store } from '../kvstore/index.ts';
import { put } from './catalog.ts';
import { fingerprintOf } from './joining.ts';
import {
  type Change,
  CONTAINER,
  type ContainerRecord,
  HOST,
  type HostRecord,
  lineOf,
  readContainer,
  readHost,
} from './records.ts';

/** @limit cluster | hosts of another cluster | Further ones are not reachable, and status warns. */
const MAX_HOSTS = 1_024;
/** @limit cluster | addresses of containers of another cluster | Further ones are not reachable, and status warns. */
const MAX_CONTAINERS = 32_768;
/** Refused records whose reasons are kept. */
const MAX_REFUSED = 1_000;
const COPIES = 'cluster/mesh/records/';

/** A cluster that connects again does not get the records of its former connection. */
function copyOf({ name, secret }: MeshPeer): string {
  return `${COPIES}${name}-${fingerprintOf(secret).slice(0, 8)}/`;
}

/** Deletes the copies of all other clusters. */
export async function keepCopies(local: Store, peers: readonly MeshPeer[]): Promise<void> {
  const kept = peers.map(copyOf);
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
  readonly #uncopied = new Set<string>();
  /** Key → reason. */
  readonly #refused = new Map<string, string>();
  #wasFull = false;

  constructor(peer: MeshPeer) {
    this.#ranges = meshRanges(peer).map((range) => parseCidr(range));
    this.#copy = copyOf(peer);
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
    return `${lineOf(first[0].replace('/', ' '))} is ignored${more}: ${first[1]}`;
  }

  /** Whether records were refused for which there is room now. */
  get hasRoomAgain(): boolean {
    return this.#wasFull && this.#hosts.size < MAX_HOSTS && this.#containers.size < MAX_CONTAINERS;
  }

  /** Call it before all records are applied again. */
  forgetRefused(): void {
    this.#refused.clear();
    this.#wasFull = false;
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
      this.#refused.delete(key);
      const name = key.slice(key.indexOf('/') + 1);
      if (key.startsWith(HOST) && this.#setHost(name, value ?? undefined)) hosts.push(name);
      else if (key.startsWith(CONTAINER) && this.#setContainer(name, value ?? undefined))
        addresses.push(name);
      else continue;
      this.#uncopied.add(key);
    }
    if (hosts.length + addresses.length > 0) this.onChange.emit(hosts, addresses);
  }

  async restore(local: Store): Promise<void> {
    const entries = await local.list(this.#copy);
    this.apply(entries.map(({ key, value }) => [key.slice(this.#copy.length), value]));
    this.#uncopied.clear();
  }

  /** Writes only differences: there may be thousands of records. */
  async keepCopy(local: Store): Promise<void> {
    const keys = [...this.#uncopied];
    const operations = keys.map((key): Operation => {
      const value = (key.startsWith(HOST) ? this.#hosts : this.#containers).get(
        key.slice(key.indexOf('/') + 1),
      );
      return value === undefined ? { delete: this.#copy + key } : { put: this.#copy + key, value };
    });
    this.#uncopied.clear();
    try {
      if (operations.length > 0) await local.apply(operations);
    } catch (error) {
      for (const key of keys) this.#uncopied.add(key);
      throw error;
    }
  }

  #setHost(name: string, value: unknown): boolean {
    const record =
      value === undefined ? undefined : (readHost(name, value) ?? 'its name or address is not valid');
    return this.#set(this.#hosts, { kind: HOST, limit: MAX_HOSTS }, name, record);
  }

  #setContainer(address: string, value: unknown): boolean {
    const record = value === undefined ? undefined : readContainer(address, value, this.#ranges);
    return this.#set(this.#containers, { kind: CONTAINER, limit: MAX_CONTAINERS }, address, record);
  }

  /** `record` is a text if it is not valid. Returns whether the map has changed. */
  #set<T extends object>(
    map: Map<string, T>,
    { kind, limit }: { kind: string; limit: number },
    name: string,
    record: T | string | undefined,
  ): boolean {
    if (record === undefined) return map.delete(name);
    if (typeof record !== 'string' && (map.has(name) || map.size < limit)) return put(map, name, record);
    this.#wasFull ||= typeof record !== 'string';
    const reason = typeof record === 'string' ? record : `that cluster has more than ${limit}`;
    if (this.#refused.size < MAX_REFUSED) this.#refused.set((kind + name).slice(0, 300), reason);
    return map.delete(name);
  }
}
