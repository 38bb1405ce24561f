/**
 * Builds the records that this cluster sends to the other clusters of a mesh, which need them to reach its containers
 * and to apply rules to them. There is one record for each host of this cluster ("host/NAME"), and one for each address
 * of a container on a mesh network, a network that the clusters share ("container/ADDRESS").
 *
 * Each host of this cluster keeps all records, so another cluster can read them from any host. feed.ts sends a
 * `snapshot`, and then each change.
 */
import { isDeepStrictEqual } from 'node:util';
import { Listeners } from '../../base/core/index.ts';
import { NETWORK_LABEL, networkLabel } from '../../base/identity/index.ts';
import { POLICY_KEYS } from '../../policy/index.ts';
import type { ClusterContainers, SharedContainer } from '../multi-host/index.ts';
import {
  type Change,
  CONTAINER,
  type ContainerRecord,
  HOST,
  type HostRecord,
  isSharedLabel,
  MAX_RECORD,
  type OversizedRecord,
  recordSize,
} from './records.ts';

/** The prefixes of the labels that contain rules, such as "container:weir.ingress=". */
const RULE_LABELS = Object.values(POLICY_KEYS).map((key) => `container:${key}=`);

export interface CatalogOptions {
  /** Name of this host. */
  node: string;
  containers: Pick<ClusterContainers, 'others' | 'ownRecords' | 'onOthers' | 'onPublishing'>;
}

/**
 * Returns the exported record of a container's address, or undefined unless that is on a mesh network. Rules and the
 * names of other networks are not exported.
 */
function catalogRecord(
  node: string,
  container: SharedContainer | undefined,
): ContainerRecord | OversizedRecord | undefined {
  if (container?.mesh === undefined) return undefined;
  const { name, aliases, network, identity, boot, backend, mesh } = container;
  const hidden = [...RULE_LABELS, `${NETWORK_LABEL}=`];
  const labels = container.labels.filter(
    (label) => isSharedLabel(label) && !hidden.some((prefix) => label.startsWith(prefix)),
  );
  const record = {
    node,
    name,
    network,
    identity,
    labels: [...labels, ...mesh.map(networkLabel)],
    ...(aliases && { aliases }),
    ...(boot !== undefined && { boot }),
    ...(backend && { backend: { ports: backend.ports, defined: backend.defined, state: backend.state } }),
  };
  return recordSize(record) > MAX_RECORD ? { node, isTooLarge: true } : record;
}

export class Catalog {
  readonly onChange = new Listeners<[changes: readonly Change[]]>();
  readonly #options: CatalogOptions;
  readonly #hosts = new Map<string, HostRecord>();
  /** The records of containers, by address. */
  readonly #containers = new Map<string, ContainerRecord | OversizedRecord>();
  /** The containers of this host, by address. */
  #localContainers: ReadonlyMap<string, SharedContainer> = new Map();

  constructor(options: CatalogOptions) {
    this.#options = options;
    options.containers.onPublishing.add(() => this.#updateLocal());
    options.containers.onOthers.add((key) => this.#updateOthers(key));
  }

  /** The hosts by name. */
  get hosts(): ReadonlyMap<string, HostRecord> {
    return this.#hosts;
  }

  /** Returns all records, those of hosts first. */
  snapshot(): Change[] {
    return [
      ...Array.from(this.#hosts, ([name, host]): Change => [HOST + name, host]),
      ...Array.from(this.#containers, ([address, container]): Change => [CONTAINER + address, container]),
    ];
  }

  /** Reads all containers again. */
  refresh(): void {
    this.#updateLocal();
    this.#updateOthers(undefined);
  }

  setHosts(hosts: ReadonlyMap<string, HostRecord>): void {
    const changes: Change[] = [];
    for (const name of new Set([...this.#hosts.keys(), ...hosts.keys()]))
      if (put(this.#hosts, name, hosts.get(name))) changes.push([HOST + name, hosts.get(name)]);
    this.#emit(changes);
  }

  #updateLocal(): void {
    const { node, containers } = this.#options;
    const before = this.#localContainers;
    this.#localContainers = containers.ownRecords();
    const addresses = [...new Set([...before.keys(), ...this.#localContainers.keys()])];
    this.#emit(addresses.flatMap((address) => this.#set(node, address, this.#localContainers.get(address))));
  }

  /** Follows the containers of this cluster's other hosts. `changed` is a key "NODE/ADDRESS", or undefined for all. */
  #updateOthers(changed: string | undefined): void {
    const { others } = this.#options.containers;
    const known = (): string[] => Array.from(this.#containers, ([address, { node }]) => `${node}/${address}`);
    const keys = changed === undefined ? [...new Set([...known(), ...others.keys()])] : [changed];
    const changes = keys.flatMap((key) => {
      const [node = '', address = ''] = key.split('/');
      return this.#localContainers.has(address) ? [] : this.#set(node, address, others.get(key));
    });
    this.#emit(changes);
  }

  /** Sets or removes the record of an address for the host `node`. Returns the change, or an empty list if there is none. */
  #set(node: string, address: string, container: SharedContainer | undefined): Change[] {
    let record = catalogRecord(node, container);
    // Only the host that has the address can remove it, because another host may have claimed it since.
    if (record === undefined && this.#containers.get(address)?.node !== node) return [];
    record ??= this.#findHolder(address);
    return put(this.#containers, address, record) ? [[CONTAINER + address, record]] : [];
  }

  /** Returns the record that any other host has for an address. */
  #findHolder(address: string): ReturnType<typeof catalogRecord> {
    for (const node of this.#hosts.keys()) {
      const record = catalogRecord(node, this.#options.containers.others.get(`${node}/${address}`));
      if (record !== undefined && node !== this.#options.node) return record;
    }
    return undefined;
  }

  #emit(changes: readonly Change[]): void {
    if (changes.length > 0) this.onChange.emit(changes);
  }
}

/** Sets or deletes an entry. Returns whether it has changed. */
export function put<T>(map: Map<string, T>, key: string, value: T | undefined): boolean {
  if (isDeepStrictEqual(map.get(key), value)) return false;
  if (value === undefined) map.delete(key);
  else map.set(key, value);
  return true;
}
