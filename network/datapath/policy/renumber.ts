/**
 * Lets users edit L7 rules (on HTTP, Kafka or TLS) without resetting the connections that pass weir's proxy.
 *
 * A "filter" has the L7 rules of one side of a connection (policy/requests/filter.ts). The kernel knows a filter only
 * by a number, and a filter with its number is called a "set". Each proxied connection stores the number of its set,
 * and is reset if the policy later gives it another number. So this file numbers the filters of a new policy such that
 * connections keep their numbers wherever they can.
 *
 * For example, set 3 allows `GET /a` on port 80 for the clients web and cron. If the rule changes to `GET /b` for both,
 * it stays set 3 and no connection is reset. If it changes only for cron, web keeps set 3, and cron gets a new number.
 *
 * Old and new sets are therefore matched by "position", not by content. A position says which connections a filter is
 * for: the subject, the peer, the ports and the distance. The distance is `near` for a peer on a shared network or for
 * another host of the cluster, otherwise `far`. The numbers are then assigned in this order:
 * 1. Positions whose filter is unchanged keep the number of their old set.
 * 2. If a set has no such position, the largest group of its positions that share a new filter keeps the number.
 * 3. All other positions get the number of an equal, unchanged set, or a new number.
 */
import { isDeepStrictEqual } from 'node:util';
import { TCP } from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import {
  decide,
  DISTANCES,
  filterContent,
  filterText,
  isOutside,
  interceptsMore,
} from '../../../policy/index.ts';
import type { Distance, RequestFilter, RequestKey, Resolution, TlsFilter } from '../../../policy/index.ts';
import { leavesOnlyDenials } from './passthrough-sets.ts';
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
  /** The filter of each set. Sets inherited from the previous agent are missing, because their filters are unknown. */
  sets: Map<number, RequestFilter>;
}

/**
 * The addresses to which DNS names resolve have an identity, which changes when they get a further name. For each subject,
 * this maps each new identity to the former ones of its addresses, so that their connections can keep their sets.
 */
export type FormerPeers = ReadonlyMap<number, ReadonlyMap<number, ReadonlySet<number>>>;

export interface NextPolicy {
  subjects: ReadonlyMap<number, Pick<Resolution, 'entries' | 'requests'>>;
  /** Whether a peer or peer class still exists. */
  hasPeer(peer: number): boolean;
  formerPeers?: FormerPeers;
}

/** The filter of a new entry for one distance, while it waits for its number. */
interface PendingFilter {
  filter: RequestFilter;
  /** The sets that its connections had under the old policy; 0 stands for no set. */
  previous: Set<number>;
  /** The number of its set, or 0 until it has one. */
  set: number;
}

type PendingTable = RequestTable<RequestKey & Record<Distance, PendingFilter | undefined>>;

/**
 * A position of an old set, with the `PendingFilter` that covers it in the new policy. That is undefined if it has no
 * filter now.
 */
type OldPosition = Position & { pending: PendingFilter | undefined };

/**
 * Returns the numbering for the policy `next`. `released` lists the old sets whose connections are no longer
 * restricted. `newSet` must return an unused number.
 */
export function renumber(
  before: Numbering,
  next: NextPolicy,
  newSet: () => number,
): Numbering & { released: number[] } {
  const pendingFilters = pendingTable(next);
  const oldPositions = findOldPositions(before.table, pendingFilters, next);
  const released = findReleased(before, oldPositions, pendingFilters, next);
  for (const set of released) oldPositions.delete(set);
  const sets = keepUnchanged(oldPositions, before.sets);
  // The proxy learns of a change later than the datapath. So only unchanged sets are shared with further positions.
  const shared = new Map([...sets].map(([set, filter]) => [filterText(filter), set]));
  for (const [set, ofSet] of oldPositions) {
    const filter = sets.has(set) ? undefined : assign(set, largestPart(set, ofSet, before.sets.get(set)));
    if (filter !== undefined) sets.set(set, filter);
  }
  const setOf = (pending: PendingFilter | undefined): number => {
    if (pending === undefined || pending.set !== 0) return pending?.set ?? 0;
    const set = shared.get(filterText(pending.filter)) ?? newSet();
    shared.set(filterText(pending.filter), set);
    sets.set(set, pending.filter);
    return set;
  };
  const table: RequestTable = new Map();
  for (const [subject, entry] of allEntries(pendingFilters))
    insert(table, subject, { ...entry, far: setOf(entry.far), near: setOf(entry.near) });
  return { table, sets, released };
}

function pendingTable({ subjects }: NextPolicy): PendingTable {
  const pendingFilters: PendingTable = new Map();
  const pendingOf = (filter?: RequestFilter): PendingFilter | undefined =>
    filter && { filter, previous: new Set(), set: 0 };
  for (const [subject, { requests }] of subjects) {
    for (const entry of requests)
      insert(pendingFilters, subject, { ...entry, far: pendingOf(entry.far), near: pendingOf(entry.near) });
  }
  return pendingFilters;
}

/**
 * Returns, for each old set, its positions that still exist, with the largest set first. Fills in
 * `PendingFilter.previous`.
 */
function findOldPositions(
  before: RequestTable,
  pendingFilters: PendingTable,
  next: NextPolicy,
): Map<number, OldPosition[]> {
  const oldPositions = new Map<number, OldPosition[]>();
  for (const subject of next.subjects.keys()) {
    const old = tableEntries(before, subject).filter(({ peer }) => next.hasPeer(peer));
    for (const key of [...old, ...tableEntries(pendingFilters, subject)]) {
      for (const distance of DISTANCES) {
        const position = { subject, key, distance };
        const pending = valueAt(pendingFilters, position);
        for (const peer of next.formerPeers?.get(subject)?.get(key.peer) ?? [key.peer]) {
          const set = valueAt(before, { ...position, key: { ...key, peer } }) ?? 0;
          pending?.previous.add(set);
          if (set !== 0) append(oldPositions, set, { ...position, pending });
        }
      }
    }
  }
  return new Map([...oldPositions].toSorted(([, a], [, b]) => b.length - a.length));
}

/**
 * Returns the old sets that are no longer needed: some of their positions have lost their restriction, and the others are
 * denied now. That includes the positions of addresses that have lost their identity together with their rule, as those
 * of a DNS name do when `weir protect` learns again.
 */
function findReleased(
  before: Numbering,
  oldPositions: ReadonlyMap<number, OldPosition[]>,
  pendingFilters: PendingTable,
  next: NextPolicy,
): number[] {
  const isLifted = (set: number, pending: PendingFilter | undefined): boolean =>
    pending === undefined || leavesOnlyDenials(before.sets.get(set), pending.filter);
  const lifted = new Set<number>();
  for (const [set, ofSet] of oldPositions)
    if (ofSet.some(({ pending }) => isLifted(set, pending))) lifted.add(set);
  for (const [subject, key] of allEntries(before.table)) {
    if (key.far === 0 || lifted.has(key.far) || !isOutside(key.peer) || next.hasPeer(key.peer)) continue;
    const position: Position = { subject, key, distance: 'far' };
    if (isLifted(key.far, valueAt(pendingFilters, position)) && isAllowed(position, next))
      lifted.add(key.far);
  }
  return [...lifted].filter(
    (set) => !oldPositions.get(set)?.some((each) => !isLifted(set, each.pending) && isAllowed(each, next)),
  );
}

/**
 * Whether the new policy allows any connections at a position. It assumes a published port and an authenticated peer,
 * so that conditional allow entries count.
 */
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

/** Gives the old number to each `PendingFilter` whose filter allows the same as before, and returns these sets. */
function keepUnchanged(
  oldPositions: ReadonlyMap<number, OldPosition[]>,
  before: Numbering['sets'],
): Numbering['sets'] {
  const sets: Numbering['sets'] = new Map();
  for (const [set, ofSet] of oldPositions) {
    const old = before.get(set);
    const same = unnumberedFilters(ofSet).filter(
      ({ filter }) => old && filterContent(filter) === filterContent(old),
    );
    const filter = assign(set, same);
    if (filter !== undefined) sets.set(set, filter);
  }
  return sets;
}

/**
 * Returns the largest group of `PendingFilter`s that may keep the number `set`: they have equal filters, the proxy can
 * switch from the old filter to theirs, and all their connections had this set.
 */
function largestPart(
  set: number,
  oldPositions: readonly OldPosition[],
  old: RequestFilter | undefined,
): PendingFilter[] {
  const parts = new Map<string, PendingFilter[]>();
  for (const pending of unnumberedFilters(oldPositions))
    if ([...pending.previous].every((each) => each === set))
      append(parts, filterContent(pending.filter), pending);
  const largestFirst = [...parts.values()].toSorted((a, b) => b.length - a.length);
  return (
    largestFirst.find(
      ([pending]) => old === undefined || (pending && canKeepConnections(old, pending.filter)),
    ) ?? []
  );
}

/**
 * Whether the proxy can apply the filter `next` to connections that began under `old`, so that the set keeps its
 * number.
 *
 * TLS filters can have secrets: credentials that the proxy inserts into requests. Both filters must be for the same
 * list in the label `weir.secrets`. Otherwise, until the proxy has the new filter, it would give the former secrets to
 * a container that has this set now. A listed secret may have been deleted, but not created, because the proxy did not
 * decrypt the open connections to its DNS names.
 */
function canKeepConnections(old: RequestFilter, next: RequestFilter): boolean {
  if (old.kind !== 'tls' || next.kind !== 'tls') return old.kind === next.kind;
  if (old.secrets && next.secrets && old.secretPort !== next.secretPort) return false;
  const gainsSecret = next.secrets?.some((secret) => old.secrets?.includes(secret) !== true) ?? false;
  return (
    isDeepStrictEqual(listedSecrets(old), listedSecrets(next)) && !gainsSecret && !interceptsMore(old, next)
  );
}

/** Returns the names in the label `weir.secrets` from which a filter was made, whether these secrets exist or not. */
function listedSecrets({ secrets = [], missing = [] }: TlsFilter): string[] {
  return [...secrets, ...missing].toSorted();
}

function unnumberedFilters(oldPositions: readonly OldPosition[]): PendingFilter[] {
  return oldPositions.flatMap(({ pending }) => (pending?.set === 0 ? pending : []));
}

/** Gives the number `set` to each `PendingFilter`, and returns their filter; undefined if the list is empty. */
function assign(set: number, pendingFilters: readonly PendingFilter[]): RequestFilter | undefined {
  for (const pending of pendingFilters) pending.set = set;
  return pendingFilters[0]?.filter;
}

function append<Key, Value>(lists: Map<Key, Value[]>, key: Key, value: Value): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}
