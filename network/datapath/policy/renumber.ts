/**
 * Numbers the filters of a new policy. The datapath resets a connection whose set changes, so a set keeps its number
 * wherever it can: old and new sets are matched by their positions, not by their contents.
 */
import { isDeepStrictEqual } from 'node:util';
import { RESERVED } from '../../../base/identity/index.ts';
import {
  decide,
  DISTANCES,
  filterContent,
  filterText,
  isOutside,
  opensMore,
  TCP,
} from '../../../policy/index.ts';
import type { Distance, RequestFilter, RequestKey, Resolution, TlsFilter } from '../../../policy/index.ts';
import {
  allEntries,
  tableEntries,
  insert,
  type Position,
  type RequestTable,
  valueAt,
} from './request-table.ts';

export interface Numbering {
  table: RequestTable;
  /** The contents of an earlier process's sets are unknown, and absent. */
  sets: Map<number, RequestFilter>;
}

/** For new peers that stand for addresses of DNS names: the peers to which these addresses belong so far. */
export type FormerPeers = ReadonlyMap<number, ReadonlySet<number>>;

export interface NextPolicy {
  subjects: ReadonlyMap<number, Pick<Resolution, 'entries' | 'requests'>>;
  /** Whether a peer or peer class still exists. */
  hasPeer(peer: number): boolean;
  formerPeers?: FormerPeers;
}

/** One distance of a new entry. */
interface Place {
  filter: RequestFilter;
  /** The sets that its connections had; 0 for none. */
  previous: Set<number>;
  /** 0 until it has a number. */
  set: number;
}

type Places = RequestTable<RequestKey & Record<Distance, Place | undefined>>;

/** A position of an old set, and where it is now; without a place, it has no filter any more. */
type Move = Position & { place: Place | undefined };

/** `released` are the sets whose connections are not restricted any more. `newSet` returns an unused number. */
export function renumber(
  before: Numbering,
  next: NextPolicy,
  newSet: () => number,
): Numbering & { released: number[] } {
  const places = setPlaces(next);
  const moves = findMoves(before.table, places, next);
  const released = [...moves].filter(([, own]) => isReleased(own, next)).map(([set]) => set);
  for (const set of released) moves.delete(set);
  const sets = keepUnchanged(moves, before.sets);
  // The proxy learns of a change later than the datapath, so further connections must not get a set that changes.
  const shared = new Map([...sets].map(([set, filter]) => [filterText(filter), set]));
  for (const [set, own] of moves) {
    const filter = sets.has(set) ? undefined : assign(set, largestPart(set, own, before.sets.get(set)));
    if (filter !== undefined) sets.set(set, filter);
  }
  const setOf = (place: Place | undefined): number => {
    if (place === undefined || place.set !== 0) return place?.set ?? 0;
    const set = shared.get(filterText(place.filter)) ?? newSet();
    shared.set(filterText(place.filter), set);
    sets.set(set, place.filter);
    return set;
  };
  const table: RequestTable = new Map();
  for (const [subject, entry] of allEntries(places))
    insert(table, subject, { ...entry, far: setOf(entry.far), near: setOf(entry.near) });
  return { table, sets, released };
}

function setPlaces({ subjects }: NextPolicy): Places {
  const places: Places = new Map();
  const placeOf = (filter?: RequestFilter): Place | undefined =>
    filter && { filter, previous: new Set(), set: 0 };
  for (const [subject, { requests }] of subjects) {
    for (const entry of requests)
      insert(places, subject, { ...entry, far: placeOf(entry.far), near: placeOf(entry.near) });
  }
  return places;
}

/** Returns the positions of each old set that still exist, the largest set first. Fills in `previous` of the places. */
function findMoves(before: RequestTable, places: Places, next: NextPolicy): Map<number, Move[]> {
  const moves = new Map<number, Move[]>();
  for (const subject of next.subjects.keys()) {
    const old = tableEntries(before, subject).filter(({ peer }) => next.hasPeer(peer));
    for (const key of [...old, ...tableEntries(places, subject)]) {
      for (const distance of DISTANCES) {
        const position = { subject, key, distance };
        const place = valueAt(places, position);
        for (const peer of next.formerPeers?.get(key.peer) ?? [key.peer]) {
          const set = valueAt(before, { ...position, key: { ...key, peer } }) ?? 0;
          place?.previous.add(set);
          if (set !== 0) append(moves, set, { ...position, place });
        }
      }
    }
  }
  return new Map([...moves].toSorted(([, a], [, b]) => b.length - a.length));
}

function isReleased(moves: readonly Move[], next: NextPolicy): boolean {
  if (moves.every(({ place }) => place !== undefined)) return false;
  return !moves.some((move) => move.place !== undefined && isAllowed(move, next));
}

function isAllowed({ subject, key, distance }: Position, { subjects }: NextPolicy): boolean {
  const sameNetwork = distance === 'near';
  const isNode = sameNetwork && isOutside(key.peer);
  const peer = {
    labels: [],
    ...(isNode ? { id: RESERVED['remote-node'], range: key.peer } : { id: key.peer }),
  };
  const query = { ...key, peer, sameNetwork, protocol: TCP, published: true, isAuthenticated: true };
  return decide(subjects.get(subject)?.entries ?? [], query).verdict === 'allow';
}

/** Numbers the places that allow the same as before, and returns their sets. */
function keepUnchanged(moves: ReadonlyMap<number, Move[]>, before: Numbering['sets']): Numbering['sets'] {
  const sets: Numbering['sets'] = new Map();
  for (const [set, own] of moves) {
    const old = before.get(set);
    const same = freePlaces(own).filter(({ filter }) => old && filterContent(filter) === filterContent(old));
    const filter = assign(set, same);
    if (filter !== undefined) sets.set(set, filter);
  }
  return sets;
}

/** Returns the most places that have the same content, can continue the old one, and have only connections of this set. */
function largestPart(set: number, moves: readonly Move[], old: RequestFilter | undefined): Place[] {
  const parts = new Map<string, Place[]>();
  for (const place of freePlaces(moves))
    if ([...place.previous].every((each) => each === set)) append(parts, filterContent(place.filter), place);
  const largestFirst = [...parts.values()].toSorted((a, b) => b.length - a.length);
  return largestFirst.find(([place]) => old === undefined || (place && continues(old, place.filter))) ?? [];
}

/**
 * Whether the proxy can apply a filter to the connections that were opened with an earlier one. A number never changes its
 * label of secrets, because the proxy would give the old ones to the next container with this number. One of them may be
 * deleted, but not set: connections to its names have passed unopened.
 */
function continues(old: RequestFilter, next: RequestFilter): boolean {
  if (old.kind !== 'tls' || next.kind !== 'tls') return old.kind === next.kind;
  if (old.secrets && next.secrets && old.secretPort !== next.secretPort) return false;
  const gainsSecret = next.secrets?.some((secret) => old.secrets?.includes(secret) !== true) ?? false;
  return isDeepStrictEqual(filterLabel(old), filterLabel(next)) && !gainsSecret && !opensMore(old, next);
}

function filterLabel({ secrets = [], missing = [] }: TlsFilter): string[] {
  return [...secrets, ...missing].toSorted();
}

function freePlaces(moves: readonly Move[]): Place[] {
  return moves.flatMap(({ place }) => (place?.set === 0 ? place : []));
}

/** Returns the filter of the set; undefined without places. */
function assign(set: number, places: readonly Place[]): RequestFilter | undefined {
  for (const place of places) place.set = set;
  return places[0]?.filter;
}

function append<Key, Value>(lists: Map<Key, Value[]>, key: Key, value: Value): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}
