/**
 * Writes the DNS names of services and containers to a map. The datapath answers containers' queries from it, also
 * while the agent is not running. A name that ends in ".weir" and is not in the map does not exist. Other unknown names
 * are resolved by the host's DNS servers.
 *
 * Each entry belongs to a network group, and only those containers can resolve it. Several things can have the same
 * name. A service comes first, then containers of this host, then those of other hosts. Names from other clusters come
 * last, and may fill the map only to three quarters. The code calls them names "of the mesh", since a mesh is several
 * connected weir clusters, and a "peer" is another cluster in it. A change of one container usually writes only that
 * container's names.
 *
 * For example, a service `web` has the entries "web" and "web.weir" in its network's group. If a container on another
 * host is also named `web`, queries still get the service's address.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, ipFamily, Listeners } from '../../../base/core/index.ts';
import type { Maps, NameEntry, NameKey } from '../../../bpf/index.ts';
import { type MeshName, MeshNames } from './mesh-names.ts';
import { encodeName, isMapName } from './name-key.ts';

export interface ServiceName {
  /** Lower case, without the final dot: "web.weir" or "web". */
  name: string;
  /** Network group whose containers can resolve the name. */
  group: number;
  /** At most one address per family. */
  addresses: readonly string[];
  /** Whether only other clusters declare the service. */
  isOfPeer?: boolean;
}

/** A name of containers on other hosts. */
export interface ContainerName extends ServiceName {
  /** The addresses of all containers with this name. The datapath answers with the first one of each family. */
  addresses: readonly string[];
  /** Whether the name exists without addresses, because no host of its containers is reachable. */
  isUnreachable?: boolean;
  /** Whether it has the form NAME.NETWORK. */
  isQualified?: boolean;
}

type GroupName = Pick<ServiceName, 'name' | 'group'>;
type Entry = readonly [NameKey, NameEntry];

const DOMAIN = '.weir';
/**
 * The maximum number of NAME.NETWORK entries: a quarter of the map, which leaves room for ordinary names. The agent
 * answers the rest.
 */
const MAX_QUALIFIED = 8192;
/** Names of a mesh are added only while less than this fraction of the map is used. */
const MESH_FILL = 0.75;

function nameEntry({ name, group, addresses }: ServiceName): Entry {
  const [ip4 = '0.0.0.0', ip6 = '::'] = ([4, 6] as const).map((family) =>
    addresses.find((address) => ipFamily(address) === family),
  );
  return [
    { group, name: encodeName(name) },
    { ip4, ip6 },
  ];
}

/**
 * Returns an entry with the empty name, the root, for each network group that has names. It marks the groups in which
 * the datapath uses the DNS proxy.
 */
function rootEntries(names: readonly ServiceName[]): Entry[] {
  const groups = new Set(names.map(({ group }) => group));
  return [...groups].map((group) => [
    { group, name: '' },
    { ip4: '0.0.0.0', ip6: '::' },
  ]);
}

function groupNameKey({ group, name }: GroupName): string {
  return `${group} ${name}`;
}

function entryText([{ group, name }]: readonly [Entry[0], ...unknown[]]): string {
  return `${group} ${name}`;
}

/** Returns entries by their key as text. Of several entries with one key, the first one counts. */
function byKey(entries: readonly Entry[]): Map<string, Entry> {
  return new Map(entries.toReversed().map((entry) => [entryText(entry), entry]));
}

export class NameMap {
  /** Called after names were added or removed. */
  readonly onChange = new Listeners();
  /** Called when a name of other hosts or clusters is set, even if the map, which has only one of its addresses, stays. */
  readonly onRemoteName = new Listeners<[name: string]>();
  /**
   * A listener returns all addresses of NAME.CLUSTER.weir in a network group. It returns null if the cluster exists but
   * the name does not, and undefined for all other unknown names.
   */
  readonly onMeshQuery = new Listeners<[name: string, group: number], readonly string[] | null | undefined>();
  readonly #map: Maps['name'];
  readonly #mesh = new MeshNames();
  /** The names of services that only other clusters declare. */
  #peerServices: readonly ServiceName[] = [];
  /** "GROUP NAME" of the names of a mesh for which the map had no room. */
  readonly #omitted = new Set<string>();
  /** The network groups with names of this cluster or of a mesh. */
  #groups: readonly number[] = [];
  /** The network groups with a container that has the search domain "weir". */
  #searchGroups: readonly number[] = [];
  #services: readonly ServiceName[] = [];
  /** Names of containers on other hosts, and on this one, by "GROUP NAME". */
  readonly #remote = new Map<string, ServiceName>();
  readonly #local = new Map<string, ServiceName>();
  /** The number of local names in each network group that has some. */
  readonly #localCounts = new Map<number, number>();
  /** The network groups with pods of this host. */
  #podGroups: readonly number[] = [];
  #isPaused = false;
  /** "GROUP NAME.NETWORK" → addresses, also of names that are not in the map. */
  readonly #qualified = new Map<string, readonly string[]>();
  /** The names of services, in the form of the keys of `#written`. */
  #serviceKeys: ReadonlySet<string> = new Set();
  /** The content of the map, if it is known. */
  #written: Map<string, Entry> | undefined;

  #problem: string | undefined;

  constructor(map: Maps['name']) {
    this.#map = map;
  }

  /** The error of the last write, if it failed. The next change writes all names again. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Whether any name of another cluster exists. */
  get hasMesh(): boolean {
    return !this.#mesh.isEmpty;
  }

  /** Returns the addresses of all reachable containers of other hosts for NAME.NETWORK; undefined if none has the name. */
  replicasOf(qualified: string, group: number): readonly string[] | undefined {
    return this.#qualified.get(`${group} ${qualified}`);
  }

  /**
   * Returns all addresses of a name of the mesh, such as `api.us.weir`, even if the map had no room for it. Returns
   * null if the cluster `us` exists but has no such name. Returns undefined if the name is not one of the mesh, or if a
   * service or container of this cluster has it.
   */
  ofMesh(name: string, groups: readonly number[]): readonly string[] | null | undefined {
    if (this.#mesh.isEmpty || !name.endsWith(DOMAIN) || this.#isNameOfThisCluster(name)) return undefined;
    const answers = groups.flatMap((group) => [
      ...this.onMeshQuery.emit(name, group),
      this.#mesh.find({ name, group })?.addresses,
    ]);
    return answers.find((addresses) => addresses) ?? answers.find((addresses) => addresses === null);
  }

  /** The number of names of the mesh for which the map has no room. */
  get omitted(): number {
    return this.#omitted.size;
  }

  /**
   * Writes the omitted names of the mesh if there is room now, and all names after a failed write. Throws MapFullError.
   */
  complete(): void {
    const isDue =
      this.#written === undefined || (this.#omitted.size > 0 && this.#written.size < this.#meshEntryLimit);
    if (isDue && !this.#isPaused) this.#attempt(() => this.#writeAll());
  }

  /** Adds, replaces or removes a name of containers in a mesh. Ignores one that is too long. Throws MapFullError. */
  setMesh(name: MeshName, exists: boolean): void {
    this.onRemoteName.emit(name.name);
    if (!isMapName(name.name)) return;
    if (exists) this.#mesh.set(name);
    else this.#mesh.delete(name);
    this.#update(name, false);
  }

  /** Sets the network groups in which a container has the search domain "weir", so that NAME.weir also answers NAME. */
  setSearchGroups(groups: readonly number[]): void {
    if (groups.join() === this.#searchGroups.join()) return;
    this.#searchGroups = groups;
    if (!this.#isPaused && !this.#mesh.isEmpty) this.#attempt(() => this.#writeAll());
  }

  /** Returns whether a service on networks of these groups has a name. */
  hasService(name: string, groups: readonly number[]): boolean {
    if (!isMapName(name)) return false;
    return groups.some((group) => this.#serviceKeys.has(entryText([{ group, name: encodeName(name) }])));
  }

  /** Returns whether containers on networks of these groups can resolve names. */
  isUsedBy(groups: readonly number[]): boolean {
    const roots = groups.map((group) => ({ group, name: '' }));
    return roots.some((root) => this.#written?.has(entryText([root])) ?? this.#map.get(root) !== undefined);
  }

  /** Keeps the names of an earlier process until `set`, so that none is missing while the others are restored. */
  pause(): void {
    this.#isPaused = true;
  }

  /**
   * Replaces the names of services, and deletes those of an earlier process. Writes only differences. If several
   * services of a network group have the same name, the first one counts. Throws MapFullError.
   */
  set(names: readonly ServiceName[]): void {
    if (this.#isCurrent(names)) return this.complete();
    for (const name of this.#peerServices) this.#mesh.delete(name);
    this.#peerServices = names.filter(({ isOfPeer }) => isOfPeer);
    for (const name of this.#peerServices) this.#mesh.set(name);
    this.#services = names.filter(({ isOfPeer }) => !isOfPeer);
    this.#isPaused = false;
    this.#attempt(() => this.#writeAll());
  }

  /**
   * Replaces the addresses of a name of containers on other hosts; an empty list removes the name, unless it is
   * unreachable. A service with the same name takes precedence. The time does not depend on the number of names. Throws
   * MapFullError.
   */
  setContainer(name: ContainerName): void {
    this.onRemoteName.emit(name.name);
    const exists = name.addresses.length > 0 || name.isUnreachable === true;
    const isQualified = exists && name.isQualified === true;
    if (isQualified) this.#qualified.set(`${name.group} ${name.name}`, name.addresses);
    else this.#qualified.delete(`${name.group} ${name.name}`);
    if (!isMapName(name.name)) return;
    const key = groupNameKey(name);
    if (isQualified && this.#qualified.size > MAX_QUALIFIED && !this.#remote.has(key)) return;
    if (exists) this.#remote.set(key, name);
    else this.#remote.delete(key);
    this.#update(name, false);
  }

  /**
   * Replaces the addresses of a name of containers on this host, like `setContainer`. They come before those of other
   * hosts. In a network group with such names, each container also has the name NAME.weir.
   */
  setLocal(name: ServiceName): void {
    if (!isMapName(name.name)) return;
    const [key, { size }, before] = [groupNameKey(name), this.#local, this.#localCounts.get(name.group) ?? 0];
    if (name.addresses.length > 0) this.#local.set(key, name);
    else this.#local.delete(key);
    const count = before + this.#local.size - size;
    if (count > 0) this.#localCounts.set(name.group, count);
    else this.#localCounts.delete(name.group);
    this.#update(name, before === 0 || count === 0);
  }

  /** Sets the network groups with pods. Pods have no names here, and resolve those of containers as NAME.weir. */
  setPodGroups(groups: readonly number[]): void {
    if (groups.join() === this.#podGroups.join()) return;
    this.#podGroups = groups;
    if (!this.#isPaused) this.#attempt(() => this.#writeAll());
  }

  /**
   * Whether `set` can skip its work: the map already has these names of services, and no network group has lost its
   * last name, which would make its entry from `rootEntries` obsolete. Each change of a network calls `set`, and
   * computing all entries takes hundreds of milliseconds in a large cluster.
   */
  #isCurrent(services: readonly ServiceName[]): boolean {
    const given = [false, true].map((side) => services.filter(({ isOfPeer = false }) => isOfPeer === side));
    if (this.#isPaused || !isDeepStrictEqual(given, [this.#services, this.#peerServices])) return false;
    const unused = new Set(this.#groups);
    for (const names of [services, this.#local.values(), this.#remote.values(), this.#mesh.all()])
      for (const { group } of names) unused.delete(group);
    return unused.size === 0;
  }

  /** Whether the containers of a network group also have the name NAME.weir. */
  #hasDomain(group: number): boolean {
    return this.#localCounts.has(group) || this.#podGroups.includes(group);
  }

  /**
   * Writes the entries that a change of one name affects: its own, and those of equal names of the mesh, which it hides
   * or no longer hides. Writes the whole map instead if that is not enough. `hasGroupChanged` says that the network
   * group has got its first local name or lost its last, which can add or remove NAME.weir for all its containers.
   */
  #update(name: GroupName, hasGroupChanged: boolean): void {
    if (this.#isPaused) return;
    // The first name of a network group also needs an entry for the root.
    const root = entryText([{ group: name.group, name: '' }]);
    this.#attempt(() => {
      const written = this.#written;
      if (hasGroupChanged || written?.has(root) !== true || this.#isCrowded(written)) return this.#writeAll();
      const hidden = [name.name, name.name + DOMAIN].flatMap((text) => this.#mesh.withName(text));
      for (const form of [...this.#nameForms(name), ...hidden]) this.#writeOne(written, form);
    });
  }

  get #meshEntryLimit(): number {
    return Math.floor(this.#map.map.maxEntries * MESH_FILL);
  }

  /** Whether names of a mesh must be evicted so that another name fits in both forms, NAME and NAME.weir. */
  #isCrowded(written: ReadonlyMap<string, Entry>): boolean {
    return !this.#mesh.isEmpty && written.size + 2 > this.#map.map.maxEntries;
  }

  /**
   * Whether a service or container of this cluster has the name. All network groups count, since a client may be on
   * several.
   */
  #isNameOfThisCluster(name: string): boolean {
    const isOfContainer = this.#groups.some((group) => this.#nameAddresses({ name, group }) !== undefined);
    return isOfContainer || this.hasService(name, this.#groups);
  }

  /**
   * Whether a name of a mesh can be added without taking over queries that are meant for something else. For example, a
   * container with the search domain "weir" tries `db.weir` when it looks up `db`. Another cluster must not be able to
   * redirect that look-up by declaring a service `db`.
   */
  #isSafeToAdd({ name, group, isOfPeer }: MeshName): boolean {
    if (this.#isNameOfThisCluster(name)) return false;
    if (isOfPeer !== true || !this.#searchGroups.includes(group)) return true;
    const searched = name.slice(0, -DOMAIN.length);
    return searched.includes('.') && !this.#isNameOfThisCluster(searched);
  }

  /** Returns the addresses of a name of a mesh if it belongs into the map. */
  #meshAddresses(name: GroupName, hasRoom: boolean): readonly string[] | undefined {
    const found = this.#mesh.find(name);
    const isWanted = found !== undefined && this.#isSafeToAdd(found);
    if (isWanted && !hasRoom) this.#omitted.add(groupNameKey(name));
    else this.#omitted.delete(groupNameKey(name));
    return isWanted && hasRoom ? found.addresses : undefined;
  }

  /**
   * Returns the forms under which a name is stored. Only a name without dots also needs NAME.weir, because only for
   * such a name does a resolver try its search domains first.
   */
  #nameForms({ name, group }: GroupName): GroupName[] {
    const hasDomain = this.#hasDomain(group) && !name.includes('.');
    return (hasDomain ? [name, name + DOMAIN] : [name]).map((form) => ({ name: form, group }));
  }

  /** Returns the addresses of the containers with a name; undefined if the name does not exist. */
  #nameAddresses({ name, group }: GroupName): string[] | undefined {
    const found = [this.#local, this.#remote].flatMap(
      (names) => names.get(groupNameKey({ name, group })) ?? [],
    );
    if (found.length > 0) return found.flatMap(({ addresses }) => addresses);
    const short = { name: name.slice(0, name.indexOf('.')), group };
    const isForm = name === short.name + DOMAIN && this.#hasDomain(group);
    return isForm ? this.#nameAddresses(short) : undefined;
  }

  /** Runs a write. A failure is recorded for `problem` and thrown again, and the next write then reads the map anew. */
  #attempt(write: () => void): void {
    try {
      write();
      this.#problem = undefined;
    } catch (error) {
      this.#problem = describeError(error);
      this.#written = undefined;
      throw error;
    }
  }

  #writeOne(written: Map<string, Entry>, name: GroupName): void {
    const text = entryText([{ group: name.group, name: encodeName(name.name) }]);
    if (this.#serviceKeys.has(text)) return;
    const ofMesh = this.#meshAddresses(name, written.has(text) || written.size < this.#meshEntryLimit);
    const addresses = this.#nameAddresses(name) ?? ofMesh;
    const entry = nameEntry({ ...name, addresses: addresses ?? [] });
    if (addresses === undefined) {
      this.#map.delete(entry[0]);
      written.delete(text);
    } else if (!isSame(written.get(text), entry)) {
      this.#map.set(...entry);
      written.set(text, entry);
    }
  }

  /** Computes all entries in their order of precedence, and writes those that differ from the map. */
  #writeAll(): void {
    const services = this.#services.map(nameEntry);
    this.#serviceKeys = new Set(services.map(entryText));
    const containers = [...this.#local.values(), ...this.#remote.values()]
      .flatMap((name) => this.#nameForms(name))
      .map((name) => ({ ...name, addresses: this.#nameAddresses(name) ?? [] }));
    const ofMesh = [...this.#peerServices, ...this.#mesh.all()];
    const roots = rootEntries([...this.#services, ...containers, ...ofMesh]);
    this.#groups = roots.map(([{ group }]) => group);
    const wanted = byKey([...services, ...containers.map(nameEntry), ...roots]);
    this.#omitted.clear();
    for (const name of ofMesh) {
      const entry = nameEntry(name);
      const hasRoom = wanted.size < this.#meshEntryLimit || wanted.has(entryText(entry));
      if (this.#meshAddresses(name, hasRoom) !== undefined) wanted.set(entryText(entry), entry);
    }
    const written = this.#written ?? byKey([...this.#map.entries()]);
    // If a write fails, the next call reads the map again.
    this.#written = undefined;
    this.#map.deleteAll([...written].flatMap(([text, [key]]) => (wanted.has(text) ? [] : [key])));
    this.#map.setAll(
      [...wanted].flatMap(([text, entry]) => (isSame(written.get(text), entry) ? [] : [entry])),
    );
    this.#written = wanted;
    this.onChange.emit();
  }
}

function isSame(one: Entry | undefined, [, { ip4, ip6 }]: Entry): boolean {
  return one !== undefined && one[1].ip4 === ip4 && one[1].ip6 === ip6;
}
