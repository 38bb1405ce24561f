/**
 * Names of services and containers. The datapath answers queries of containers for them, also while the agent is not running. Unknown
 * names below "weir" do not exist; other unknown names are resolved by the host's DNS servers.
 */
import { BugError, describeError, familyOf, Listeners } from '../../base/index.ts';
import { EndpointFlag, nameKeyOffset, nameKeySize } from '../../bpf/index.ts';
import type { Maps, NameEntry, NameKey } from '../../bpf/index.ts';

export interface ServiceName {
  /** Lower case, without the final dot: "web.weir" or "web". */
  name: string;
  /** Network group whose containers can resolve the name. */
  group: number;
  /** At most one address per family. */
  addresses: readonly string[];
}

/** A name of containers on other hosts. */
export interface ContainerName extends ServiceName {
  /** Of all these containers. The datapath answers with the first one of each family. */
  addresses: readonly string[];
  /** Whether the name exists without addresses, because no host of its containers is reachable. */
  isUnreachable?: boolean;
  /** Whether it has the form NAME.NETWORK. */
  isQualified?: boolean;
}

type GroupName = Pick<ServiceName, 'name' | 'group'>;
type Entry = readonly [NameKey, NameEntry];

/** In place of an address that a name does not have. */
const UNSPECIFIED: ReadonlySet<string> = new Set(['0.0.0.0', '::']);
const DOMAIN = '.weir';
const BELOW_WEIR = '\x04weir';
/** Enough for a label of 63 characters below "weir". */
const MAX_LENGTH = nameKeySize - nameKeyOffset.name;
/** A quarter of the map, so that NAME.NETWORK leaves room for the usual names. The agent answers the others. */
const MAX_QUALIFIED = 8192;

/** Whether DNS messages can contain the name, and the datapath answers it. */
function isValid(name: string): boolean {
  return name.length + 1 < MAX_LENGTH && name.split('.').every((label) => /^[^A-Z]{1,63}$/.test(label));
}

/** Returns a name as in DNS messages, without the last zero: each label after a byte with its length. */
function encode(name: string): string {
  if (!isValid(name)) throw new BugError(`"${name}" is not a valid name of a service`);
  return name
    .split('.')
    .map((label) => String.fromCharCode(label.length) + label)
    .join('');
}

function entryOf({ name, group, addresses }: ServiceName): Entry {
  const [ip4 = '0.0.0.0', ip6 = '::'] = ([4, 6] as const).map((family) =>
    addresses.find((address) => familyOf(address) === family),
  );
  return [
    { group, name: encode(name) },
    { ip4, ip6 },
  ];
}

/** Returns an entry for the root in each network group that has names. The datapath uses the DNS proxy only there. */
function rootsOf(names: readonly ServiceName[]): Entry[] {
  const groups = new Set(names.map(({ group }) => group));
  return [...groups].map((group) => [
    { group, name: '' },
    { ip4: '0.0.0.0', ip6: '::' },
  ]);
}

function keyOf({ group, name }: GroupName): string {
  return `${group} ${name}`;
}

function textOf([{ group, name }]: readonly [Entry[0], ...unknown[]]): string {
  return `${group} ${name}`;
}

/** Returns entries by their key as text. Of several entries with one key, the first one counts. */
function byKey(entries: readonly Entry[]): Map<string, Entry> {
  return new Map(entries.toReversed().map((entry) => [textOf(entry), entry]));
}

export class Names {
  /** Called after names were added or removed. */
  readonly onChange = new Listeners();
  readonly #map: Maps['name'];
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
  /** Names of services, as in `#written`. */
  #ofServices: ReadonlySet<string> = new Set();
  /** The content of the map, if it is known. */
  #written: Map<string, Entry> | undefined;

  #problem: string | undefined;

  constructor(map: Maps['name']) {
    this.#map = map;
  }

  /** Why the map lacks names. The next change writes all of them again. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /**
   * Returns the addresses of a name, as DNS messages contain it, for a container on networks of these groups: undefined if
   * the name is not weir's, and null if it does not exist. `flags` are those of its endpoint. Same as in bpf/lib/dns/dns.h.
   */
  resolve(name: string, groups: readonly number[], flags = 0): readonly string[] | null | undefined {
    const isBelowWeir = name.endsWith(BELOW_WEIR) && name !== BELOW_WEIR;
    if ((flags & EndpointFlag.ENDPOINT_POD) !== 0 && !isBelowWeir) return undefined;
    if (name.length === 0 || name.length >= MAX_LENGTH) return undefined;
    const [found] = groups.flatMap((group) => this.#map.get({ group, name }) ?? []);
    if (found !== undefined) return [found.ip4, found.ip6].filter((address) => !UNSPECIFIED.has(address));
    return isBelowWeir ? null : undefined;
  }

  /** Returns the addresses of all reachable containers of other hosts for NAME.NETWORK; undefined if none has the name. */
  replicasOf(qualified: string, group: number): readonly string[] | undefined {
    return this.#qualified.get(`${group} ${qualified}`);
  }

  /** Returns whether a service on networks of these groups has a name. */
  hasService(name: string, groups: readonly number[]): boolean {
    if (!isValid(name)) return false;
    return groups.some((group) => this.#ofServices.has(textOf([{ group, name: encode(name) }])));
  }

  /** Returns whether containers on networks of these groups can resolve names. */
  isUsedBy(groups: readonly number[]): boolean {
    const roots = groups.map((group) => ({ group, name: '' }));
    return roots.some((root) => this.#written?.has(textOf([root])) ?? this.#map.get(root) !== undefined);
  }

  /** Keeps the names of an earlier process until `set`, so that none is missing while the others are restored. */
  pause(): void {
    this.#isPaused = true;
  }

  /**
   * Replaces the names of services, and deletes those of an earlier process. Writes only differences. If several services of a
   * network group have the same name, the first one counts. Throws MapFullError.
   */
  set(names: readonly ServiceName[]): void {
    this.#services = names;
    this.#isPaused = false;
    this.#attempt(() => this.#write());
  }

  /**
   * Replaces the addresses of a name of containers on other hosts; an empty list removes the name, unless it is
   * unreachable. A service with the same name takes precedence. The time does not depend on the number of names. Throws
   * MapFullError.
   */
  setContainer(name: ContainerName): void {
    const exists = name.addresses.length > 0 || name.isUnreachable === true;
    const isQualified = exists && name.isQualified === true;
    if (isQualified) this.#qualified.set(`${name.group} ${name.name}`, name.addresses);
    else this.#qualified.delete(`${name.group} ${name.name}`);
    if (!isValid(name.name)) return;
    const key = keyOf(name);
    if (isQualified && this.#qualified.size > MAX_QUALIFIED && !this.#remote.has(key)) return;
    if (exists) this.#remote.set(key, name);
    else this.#remote.delete(key);
    this.#update(name, false);
  }

  /**
   * The same for containers of this host, whose addresses come first. In a network group with such names, each container
   * is also NAME.weir.
   */
  setLocal(name: ServiceName): void {
    if (!isValid(name.name)) return;
    const [key, { size }, before] = [keyOf(name), this.#local, this.#localCounts.get(name.group) ?? 0];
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
    if (!this.#isPaused) this.#attempt(() => this.#write());
  }

  #hasDomain(group: number): boolean {
    return this.#localCounts.has(group) || this.#podGroups.includes(group);
  }

  #update(name: GroupName, hasGroupChanged: boolean): void {
    if (this.#isPaused) return;
    // the first name of a network group needs an entry for the root, too
    const root = textOf([{ group: name.group, name: '' }]);
    this.#attempt(() => {
      if (hasGroupChanged || this.#written?.has(root) !== true) this.#write();
      else for (const form of this.#formsOf(name)) this.#writeOne(this.#written, form);
    });
  }

  /** A resolver appends its search domains only to a name without dots before it tries the name itself. */
  #formsOf({ name, group }: GroupName): GroupName[] {
    const hasDomain = this.#hasDomain(group) && !name.includes('.');
    return (hasDomain ? [name, name + DOMAIN] : [name]).map((form) => ({ name: form, group }));
  }

  /** Returns the addresses of the containers with a name; undefined if the name does not exist. */
  #addressesOf({ name, group }: GroupName): string[] | undefined {
    const found = [this.#local, this.#remote].flatMap((names) => names.get(keyOf({ name, group })) ?? []);
    if (found.length > 0) return found.flatMap(({ addresses }) => addresses);
    const short = { name: name.slice(0, name.indexOf('.')), group };
    const isForm = name === short.name + DOMAIN && this.#hasDomain(group);
    return isForm ? this.#addressesOf(short) : undefined;
  }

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
    const addresses = this.#addressesOf(name);
    const entry = entryOf({ ...name, addresses: addresses ?? [] });
    const text = textOf(entry);
    if (this.#ofServices.has(text)) return;
    if (addresses === undefined) {
      this.#map.delete(entry[0]);
      written.delete(text);
    } else if (!isSame(written.get(text), entry)) {
      this.#map.set(...entry);
      written.set(text, entry);
    }
  }

  #write(): void {
    const services = this.#services.map(entryOf);
    this.#ofServices = new Set(services.map(textOf));
    const containers = [...this.#local.values(), ...this.#remote.values()]
      .flatMap((name) => this.#formsOf(name))
      .map((name) => ({ ...name, addresses: this.#addressesOf(name) ?? [] }));
    const roots = rootsOf([...this.#services, ...containers]);
    const wanted = byKey([...services, ...containers.map(entryOf), ...roots]);
    const written = this.#written ?? byKey([...this.#map.entries()]);
    // read the map again if a write fails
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
