/**
 * Tells the resolver and the filters in a container which names Docker's server answers for it: those of its "siblings". The
 * filters leave these queries to Docker, so they need no process of weir (bpf/lib/dns/siblings.h).
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { MapFullError } from '../../../base/kernel/index.ts';
import type { SiblingMaps } from '../../../bpf/index.ts';
import type { Attached } from '../../../driver/index.ts';
import { encodeName, type Endpoint, isMapName } from '../../../network/datapath/index.ts';
import { findDenial, type LookupDenial } from '../../../policy/index.ts';
import type { Resolvers } from '../options.ts';
import type { ResolverItems } from './items.ts';

/** The lists of one container, as SIBLING_LISTS. The names on further networks go to the resolver. */
const MAX_LISTS = 8;
const LAST_LIST = 0xffff;

export interface SiblingClient {
  address: string;
  containerId: string;
  /** The network groups in which containers of other hosts can have the same names. */
  groups: readonly number[];
  /** The denials that can refuse a sibling's name. */
  denials: readonly LookupDenial[];
  /** Whether the container's rules are unknown, so that every query has to wait. */
  isWaiting: boolean;
}

interface Options {
  files: Pick<Resolvers, 'knowsAllNames' | 'siblingsOf'>;
  /** Returns the networks of all endpoints. Docker answers for an endpoint before its files have it. */
  attached: () => Attached;
  items: ResolverItems;
  maps: () => SiblingMaps;
}

/** The contents of the two maps: the names in each list, and the lists of each container. */
interface Tables {
  lists: Map<string, ReadonlySet<string>>;
  clients: Map<number, { lists: string[]; groups: readonly number[] }>;
}

export class Siblings {
  /** The containers whose queries the resolver takes, by the ID under which their filters know them. */
  readonly clients = new Map<number, SiblingClient>();
  readonly #options: Options;
  #written: Tables | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Follows `clients` and Docker's files. Throws KernelError. */
  update(): void {
    const { files, items } = this.#options;
    const tables: Tables = { lists: new Map(), clients: new Map() };
    const used = new Set<string>();
    const attached: Attached = this.clients.size === 0 ? new Map() : this.#options.attached();
    for (const [id, client] of this.clients) {
      const { networks, links } = files.siblingsOf(client.containerId, attached);
      for (const [network, names] of networks)
        if (used.size < used.add(network).size) items.set('names', network, names);
      const isPartial = !files.knowsAllNames(client.containerId);
      items.set('siblings', client.address, { networks: [...networks.keys()], links, isPartial });
      const lists = client.isWaiting
        ? []
        : listsOf(id, client, new Map([...networks, [`links ${id}`, new Set(links)]]));
      for (const [key, names] of lists) tables.lists.set(key, names);
      tables.clients.set(id, { lists: lists.map(([key]) => key), groups: client.groups });
    }
    items.keep('siblings', new Set(Array.from(this.clients.values(), ({ address }) => address)));
    items.keep('names', used);
    // A host without such containers does not load the programs with these maps.
    if (isDeepStrictEqual(tables, this.#written ?? { lists: new Map(), clients: new Map() })) return;
    writeTables(this.#options.maps(), tables);
    this.#written = tables;
  }
}

export function attachedOf(endpoints: readonly Pick<Endpoint, 'networkId' | 'owner'>[]): Attached {
  const attached = new Map<string, string[]>();
  for (const { networkId, owner } of endpoints)
    if (owner !== undefined && networkId !== undefined)
      attached.getOrInsert(owner.containerId, []).push(networkId);
  return attached;
}

/** Returns the lists of a container by their keys. With denials, it has one list of its own, without the denied names. */
function listsOf(
  id: number,
  { denials }: SiblingClient,
  all: ReadonlyMap<string, ReadonlySet<string>>,
): [string, ReadonlySet<string>][] {
  if (denials.length === 0) return [...all].filter(([, names]) => names.size > 0).slice(0, MAX_LISTS);
  const isOpen = (name: string): boolean =>
    !findDenial(denials, name, 'name') && !findDenial(denials, name, 'address');
  return [[`allowed ${id}`, new Set([...all.values()].flatMap((names) => [...names].filter(isOpen)))]];
}

/** Deletes first, so that no container gets the names of another's list. A name that is missing goes to the resolver. */
function writeTables(maps: SiblingMaps, { lists, clients }: Tables): void {
  const numbers = numberLists([...lists.keys()]);
  const wanted = new Map<string, { group: number; name: string }>();
  for (const [key, names] of lists) {
    const group = numbers.get(key)!;
    for (const name of [...names].filter(isMapName).map(encodeName))
      wanted.set(`${group} ${name}`, { group, name });
  }
  maps.clients.deleteAll(Array.from(maps.clients.entries(), ([id]) => id).filter((id) => !clients.has(id)));
  maps.names.deleteAll(
    Array.from(maps.names.entries(), ([key]) => key).filter(
      ({ group, name }) => !wanted.delete(`${group} ${name}`),
    ),
  );
  maps.clients.setAll(
    Array.from(clients, ([id, each]) => [
      id,
      { lists: each.lists.map((key) => numbers.get(key)!), groups: [...each.groups] },
    ]),
  );
  try {
    maps.names.setAll(Array.from(wanted.values(), (key) => [key, 0]));
  } catch (error) {
    if (!(error instanceof MapFullError)) throw error;
  }
}

/** Numbers the lists by a hash of their keys, so that they keep their numbers, also after a restart of the agent. */
function numberLists(keys: readonly string[]): Map<string, number> {
  const byNumber = new Map<number, string>();
  for (const key of keys.toSorted()) {
    let number = createHash('sha1').update(key).digest().readUInt16LE() % LAST_LIST;
    while (byNumber.has(number + 1)) number = (number + 1) % LAST_LIST;
    byNumber.set(number + 1, key);
  }
  return new Map(Array.from(byNumber, ([number, key]) => [key, number]));
}
