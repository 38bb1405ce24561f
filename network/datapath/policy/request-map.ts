/**
 * Writes the request map: the BPF map that says which connections must pass weir's proxy, and which L7 rules (on HTTP,
 * Kafka or TLS) the proxy applies to them. It also notifies the code that configures the proxy when these rules change.
 *
 * A "filter" has the L7 rules of one side of a connection. The map holds only a number for it, and a filter with its
 * number is a "set" (renumber.ts). Set 0 means that no L7 rules apply. A key has the ports, a subject, a peer, and a
 * generation, of which only one is in force (map.ts). Each entry has a set for two "distances": `near` for a peer on a
 * shared network or another host of the cluster, and `far` for all others.
 *
 * For example, a rule lets `web` send only `GET /a` to port 80 of `api`. The entry for the subject `api`, the peer
 * `web` and port 80 then has the number of that filter. A connection without an entry bypasses the proxy, so
 * `PolicyMap` calls this class before it allows a connection.
 */
import { Listeners, TCP, UserError } from '../../../base/core/index.ts';
import type { Maps, PolicyKey } from '../../../bpf/index.ts';
import {
  type Direction,
  type Distance,
  DISTANCES,
  filterText,
  lookupOrder,
  PEER_ANY,
  PEER_NETWORK,
  PEER_FRONTEND,
  type RequestEntry,
  type RequestFilter,
  type RequestKey,
} from '../../../policy/index.ts';
import { countMeshEntries, type PeerTable } from './mesh-room.ts';
import { escapesDenials, writePassthroughSets } from './passthrough-sets.ts';
import { fromMapKey, GENERATIONS, toMapKey } from './policy-key.ts';
import { type FormerPeers, type NextPolicy, type Numbering, renumber } from './renumber.ts';
import {
  allEntries,
  insert,
  type Position,
  type RequestTable,
  type SetEntry,
  tableEntries,
  valueAt,
} from './request-table.ts';

/** The number of released sets (`RequestSets.released`) that are kept. The connections of older ones are reset. */
const MAX_RELEASED = 64;
/** The next number is SET_MISSING of the datapath. */
const LAST_SET = 65_534;

/** The sets of rules on requests that are in force. While the agent restores its state, only `released` is known. */
export interface RequestSets {
  /** Called with the first policy, and whenever `sets`, `released` or `pairs` have changed. */
  readonly onChanged: Listeners;
  readonly sets: ReadonlyMap<number, RequestFilter>;
  /** Sets whose rules were removed, the oldest first. Their open connections continue through the proxy. */
  readonly released: ReadonlySet<number>;
  /** Returns every combination of sets that a new connection on this host can get. */
  pairs(): SetPair[];
  /** Returns the sets of a subject. */
  setsOf(subject: number): number[];
  /** Returns the set for a subject's connections to a port of a peer that is not on its network, or 0. */
  egressSet(subject: number, peer: number, port: number): number;
  /** Drops a released set, so that its connections are reset. Ignores other numbers. */
  forget(set: number): void;
}

/** The entries of a subject for new peers. */
export interface Added {
  subject: number;
  requests: readonly RequestEntry[];
  formerPeers?: FormerPeers | undefined;
}

type RequestMaps = Pick<Maps, 'request' | 'released' | 'passthrough'>;
type SubjectEntry = readonly [subject: number, entry: SetEntry];

export class RequestMap implements RequestSets, PeerTable {
  readonly onChanged = new Listeners();
  readonly #maps: RequestMaps;
  readonly #numbers = new SetNumbers();
  #table: RequestTable = new Map();
  #sets = new Map<number, RequestFilter>();
  #released: Set<number>;
  /** The last filter of each released set, if this process has known it. */
  #releasedFilters = new Map<number, RequestFilter | undefined>();
  #size = 0;
  #pairs: SetPair[] = [];
  /** Whether the map contains the entries of an earlier process. */
  #isInherited = true;
  #isChanged = false;
  /** The state at the last `onChanged`, as text to compare with. */
  #announced: string[] = [];

  constructor(maps: RequestMaps) {
    this.#maps = maps;
    this.#released = new Set([...maps.released.entries()].map(([set]) => set).toSorted((a, b) => a - b));
  }

  get sets(): ReadonlyMap<number, RequestFilter> {
    return this.#sets;
  }

  get released(): ReadonlySet<number> {
    return this.#released;
  }

  get capacity(): number {
    return Math.floor(this.#maps.request.map.maxEntries / GENERATIONS);
  }

  get size(): number {
    return this.#size;
  }

  get meshSize(): number {
    return countMeshEntries(this.entries());
  }

  entries(): SetEntry[] {
    return allEntries(this.#table).map(([, entry]) => entry);
  }

  hasSubject(subject: number): boolean {
    return this.#table.has(subject);
  }

  hasPeer(subject: number, peer: number): boolean {
    return this.#table.get(subject)?.has(peer) === true;
  }

  pairs(): SetPair[] {
    return [...this.#pairs];
  }

  setsOf(subject: number): number[] {
    return tableEntries(this.#table, subject).flatMap(({ far, near }) =>
      [far, near].filter((set) => set !== 0),
    );
  }

  egressSet(subject: number, peer: number, port: number): number {
    const key = { direction: 'egress', peer, port, portBits: 16 } as const;
    return valueAt(this.#table, { subject, key, distance: 'far' }) ?? 0;
  }

  forget(set: number): void {
    if (!this.#released.has(set)) return;
    this.#maps.released.delete(set);
    this.#released.delete(set);
    if (!this.#isInherited) this.#emit();
  }

  /** Computes `pairs` again and emits `onChanged`, if something has changed since the last call. */
  announce(canBeNear: CanBeNear): void {
    if (!this.#isChanged) return;
    this.#isChanged = false;
    this.#pairs = listSetPairs(this.#table, canBeNear);
    this.#emit();
  }

  /** Writes the generation after `current`, then calls `activate`. If either fails, nothing has changed. */
  replace(current: number, next: NextPolicy, activate: () => void): void {
    const before = this.#isInherited ? this.#inherit(current) : { table: this.#table, sets: this.#sets };
    const taken = new Set([...setsIn(before.table), ...this.#released]);
    const after = renumber(before, next, () => this.#newSet(taken));
    const entries = allEntries(after.table);
    const released = [...this.#released, ...after.released].slice(-MAX_RELEASED);
    const filters = new Map(
      released.map((set) => [set, before.sets.get(set) ?? this.#releasedFilters.get(set)]),
    );
    this.requireSpace(entries.length);
    try {
      this.#maps.released.setAll(
        Array.from(filters, ([set, filter]) => [set, Number(escapesDenials(filter, after.sets.values()))]),
      );
      writePassthroughSets(this.#maps.passthrough, after.sets);
      this.#write(current + 1, entries);
      activate();
    } catch (error) {
      this.#delete(current + 1, entries);
      this.#maps.released.deleteAll(after.released);
      writePassthroughSets(this.#maps.passthrough, before.sets);
      throw error;
    }
    this.#maps.released.deleteAll([...this.#released].filter((set) => !released.includes(set)));
    this.#released = new Set(released);
    this.#releasedFilters = filters;
    this.#isInherited = false;
    this.#setState(after, entries.length);
  }

  /** Writes the entries of a subject for new peers, then calls `allow`. If either fails, nothing has changed. */
  add(generation: number, added: Added, allow: () => void): void {
    const { subject, requests } = added;
    const fresh = requests.filter(({ peer }) => !this.hasPeer(subject, peer));
    if (fresh.length === 0) return allow();
    this.requireSpace(this.#size + fresh.length);
    const sets = new Map(this.#sets);
    const entries = this.#numbered({ ...added, requests: fresh }, sets).map((entry): SubjectEntry => [
      subject,
      entry,
    ]);
    try {
      if (sets.size > this.#sets.size) writePassthroughSets(this.#maps.passthrough, sets);
      this.#write(generation, entries);
      allow();
    } catch (error) {
      this.#delete(generation, entries);
      throw error;
    }
    for (const [, entry] of entries) insert(this.#table, subject, entry);
    this.#setState({ table: this.#table, sets }, this.#size + entries.length);
  }

  /** Deletes all entries that have one of the identities as subject, or one of `asPeers` as peer. */
  remove(generation: number, identities: readonly number[], asPeers = identities): void {
    const removed: SubjectEntry[] = [];
    for (const [subject, peers] of this.#table) {
      for (const peer of identities.includes(subject) ? [...peers.keys()] : asPeers) {
        for (const entry of peers.get(peer) ?? []) removed.push([subject, entry]);
        peers.delete(peer);
      }
      if (peers.size === 0) this.#table.delete(subject);
    }
    if (removed.length === 0) return;
    const used = setsIn(this.#table);
    const sets = new Map([...this.#sets].filter(([set]) => used.has(set)));
    this.#setState({ table: this.#table, sets }, this.#size - removed.length);
    this.#delete(generation, removed);
  }

  /** Deletes the entries of all other generations. */
  sweep(generation: number): void {
    const keys = [...this.#maps.request.entries()].map(([key]) => key);
    this.#maps.request.deleteAll(keys.filter((key) => key.generation !== generation));
  }

  /** Throws UserError POLICY_TOO_LARGE if the map has no space for so many entries. */
  requireSpace(size: number): void {
    const { capacity } = this;
    if (size <= capacity) return;
    throw new UserError(
      'POLICY_TOO_LARGE',
      `the rules on requests need ${size} map entries, and the request map has space for ${capacity}`,
      { hint: 'use rules on requests for fewer ports or peers' },
    );
  }

  /**
   * Reads the entries that the previous agent left in force. The map has only the numbers of their sets, not the
   * filters.
   */
  #inherit(generation: number): Numbering {
    const table: RequestTable = new Map();
    for (const [key, sets] of this.#maps.request.entries())
      if (key.generation === generation)
        insert(table, key.subject, {
          ...fromMapKey(key),
          ...(key.protocol !== TCP && { forGroup: key.protocol - TCP }),
          ...sets,
        });
    const used = setsIn(table);
    // The earlier process may have ended between releasing a set and activating the policy without it.
    for (const set of used) this.forget(set);
    this.#numbers.skip([...used, ...this.#released]);
    return { table, sets: new Map() };
  }

  /**
   * Returns the entries with set numbers. A filter gets the number of an equal set, or else a new one, which is added
   * to `sets`. If two sets are equal, an address keeps the one that its open connections use.
   */
  #numbered({ subject, requests, formerPeers }: Added, sets: Map<number, RequestFilter>): SetEntry[] {
    const known = new Map([...sets].map(([set, filter]) => [filterText(filter), set]));
    const taken = new Set([...sets.keys(), ...this.#released]);
    const setOf = (entry: RequestEntry, distance: Distance): number => {
      const filter = entry[distance];
      if (filter === undefined) return 0;
      const text = filterText(filter);
      const formerSet = [...(formerPeers?.get(subject)?.get(entry.peer) ?? [])]
        .map((peer) => valueAt(this.#table, { subject, key: { ...entry, peer }, distance }) ?? 0)
        .find((set) => sets.has(set) && filterText(sets.get(set)!) === text);
      if (formerSet !== undefined) return formerSet;
      const set = known.get(text) ?? this.#newSet(taken);
      known.set(text, set);
      sets.set(set, filter);
      return set;
    };
    return requests.map((entry) => ({ ...entry, far: setOf(entry, 'far'), near: setOf(entry, 'near') }));
  }

  #newSet(taken: Set<number>): number {
    const set = this.#numbers.next((each) => taken.has(each));
    taken.add(set);
    return set;
  }

  #setState({ table, sets }: Numbering, size: number): void {
    this.#table = table;
    this.#sets = sets;
    this.#size = size;
    this.#isChanged = true;
  }

  #write(generation: number, entries: readonly SubjectEntry[]): void {
    this.#maps.request.setAll(
      entries.map((owned) => [requestKey(generation, owned), { group: 0, ...owned[1] }]),
    );
  }

  #delete(generation: number, entries: readonly SubjectEntry[]): void {
    this.#maps.request.deleteAll(entries.map((owned) => requestKey(generation, owned)));
  }

  #emit(): void {
    const sets = [...this.#sets].toSorted(([a], [b]) => a - b);
    const state = [
      JSON.stringify([this.#pairs, [...this.#released], sets.map(([set]) => set)]),
      ...sets.map(([, filter]) => filterText(filter)),
    ];
    if (state.every((text, at) => text === this.#announced[at])) return;
    this.#announced = state;
    this.onChanged.emit();
  }
}

function requestKey(generation: number, [subject, entry]: SubjectEntry): PolicyKey {
  return toMapKey(generation, subject, { ...entry, protocol: TCP + (entry.forGroup ?? 0) });
}

function setsIn(table: RequestTable): Set<number> {
  return new Set(allEntries(table).flatMap(([, { far, near }]) => [far, near].filter((set) => set !== 0)));
}

/**
 * Allocates set numbers in a cycle, and not the lowest free one, because an idle connection may still store a number
 * that the policy no longer uses.
 */
export class SetNumbers {
  #last = 0;

  /** Continues after the highest of these numbers. */
  skip(used: Iterable<number>): void {
    for (const set of used) this.#last = Math.max(this.#last, set);
  }

  /** Throws UserError POLICY_TOO_LARGE if all numbers are taken. */
  next(isTaken: (set: number) => boolean): number {
    for (let tries = 0; tries < LAST_SET; tries++) {
      this.#last = (this.#last % LAST_SET) + 1;
      if (!isTaken(this.#last)) return this.#last;
    }
    throw new UserError(
      'POLICY_TOO_LARGE',
      `the policy has more than ${LAST_SET} sets of rules on requests`,
      {
        hint: 'use the same rules for more peers and ports',
      },
    );
  }
}

/** The numbers of a connection's egress set and ingress set; 0 stands for none. */
export type SetPair = Record<Direction, number>;

/**
 * Whether a client can be on the network of a server's address, so that the `near` sets can apply. Both are subjects.
 */
export type CanBeNear = (client: number, server: number) => boolean;

type Ports = Pick<RequestKey, 'port' | 'portBits'>;

/** The L7 rules of one subject in one direction. */
interface Side {
  subject: number;
  /** The ports with rules on requests. */
  ports: Ports[];
  /** Whether it can have a set for a peer. This avoids the lookups for most pairs of subjects. */
  restricts: (peer: number) => boolean;
}

/**
 * Finds the combinations of an egress and an ingress set that connections on this host can get. Returns the pairs in
 * ascending order. Each set is also paired with 0, for peers without rules on this host.
 */
export function listSetPairs(table: RequestTable, canBeNear: CanBeNear): SetPair[] {
  const pairs = new Map<number, SetPair>();
  const add = (pair: SetPair): unknown => pairs.set(pair.egress * 65_536 + pair.ingress, pair);
  for (const [, entry] of allEntries(table))
    for (const distance of DISTANCES) add({ egress: 0, ingress: 0, [entry.direction]: entry[distance] });
  const servers = listSides(table, 'ingress');
  for (const { subject: client, ports, restricts } of listSides(table, 'egress')) {
    for (const { subject: server, ...other } of servers.filter(
      (each) => restricts(each.subject) && each.restricts(client),
    )) {
      if (!ports.some((one) => other.ports.some((each) => overlap(one, each)))) continue;
      for (const distance of canBeNear(client, server) ? DISTANCES : (['far'] as const))
        pairsBetween(table, { client, server, distance }).forEach(add);
    }
  }
  frontendPairs(table, servers).forEach(add);
  pairs.delete(0);
  return [...pairs].toSorted(([a], [b]) => a - b).map(([, pair]) => pair);
}

/** Returns the pairs for frontends: the set of the outer port may meet that of any inner one. */
function frontendPairs(table: RequestTable, servers: readonly Side[]): SetPair[] {
  return [...table].flatMap(([client, peers]) =>
    (peers.get(PEER_FRONTEND) ?? []).flatMap(({ far: egress }) =>
      servers
        .flatMap(({ subject }) =>
          lookupOrder(client, 'near').flatMap((peer) => table.get(subject)?.get(peer) ?? []),
        )
        .filter(({ direction }) => direction === 'ingress')
        .flatMap((entry) => DISTANCES.map((distance) => ({ egress, ingress: entry[distance] }))),
    ),
  );
}

/** Returns the subjects that have rules on requests in a direction. */
function listSides(table: RequestTable, direction: Direction): Side[] {
  return [...table].flatMap(([subject, peers]) => {
    const entriesFor = (peer: number): SetEntry[] =>
      peers.get(peer)?.filter((entry) => entry.direction === direction) ?? [];
    const ports = entriesFor(PEER_ANY);
    const restrictsAllPeers = [...ports, ...entriesFor(PEER_NETWORK)].some(({ far, near }) => far + near > 0);
    return ports.length === 0
      ? []
      : { subject, ports, restricts: (peer: number) => restrictsAllPeers || peers.has(peer) };
  });
}

function overlap(a: Ports, b: Ports): boolean {
  return (a.port ^ b.port) >> (16 - Math.min(a.portBits, b.portBits)) === 0;
}

/** Returns the pairs of sets between a client and a server, for each port range for which either has an entry. */
function pairsBetween(
  table: RequestTable,
  { client, server, distance }: { client: number; server: number } & Pick<Position, 'distance'>,
): SetPair[] {
  const entriesFor = (subject: number, peer: number): RequestKey[] =>
    lookupOrder(peer, distance).flatMap((each) => table.get(subject)?.get(each) ?? []);
  const entries = [...entriesFor(client, server), ...entriesFor(server, client)];
  const groups = [...new Set(entries.map(({ forGroup }) => forGroup))];
  return entries
    .filter(({ forGroup }) => forGroup === undefined)
    .flatMap(({ port, portBits }) => {
      const setOf = (subject: number, key: Omit<RequestKey, keyof Ports>): number =>
        valueAt(table, { subject, key: { ...key, port, portBits }, distance }) ?? 0;
      const ingress = setOf(server, { direction: 'ingress', peer: client });
      return groups.map((forGroup) => ({
        egress: setOf(client, { direction: 'egress', peer: server, forGroup }),
        ingress,
      }));
    });
}
