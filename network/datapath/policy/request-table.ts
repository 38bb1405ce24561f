/**
 * The in-memory form of the request map: the BPF map that says which L7 rules (on HTTP, Kafka or TLS) apply to a
 * connection. weir keeps this copy to look up what the kernel would find, for example to compare an old policy with a
 * new one (renumber.ts).
 *
 * Entries are stored by subject and by peer. Both are identities. An entry names a "set", a numbered group of L7 rules,
 * for each of two "distances": `near` for a peer on a shared network or another host of the cluster, and `far` for all
 * others.
 */
import { type Distance, lookUp, type RequestEntry, type RequestKey } from '../../../policy/index.ts';

/** An entry with the number of a set for each distance; 0 for none. */
export type SetEntry = Omit<RequestEntry, Distance> & Record<Distance, number>;

/** Entries by subject and peer. Subjects without entries are absent. */
export type RequestTable<Entry = SetEntry> = Map<number, Map<number, Entry[]>>;

export function insert<Entry extends RequestKey>(
  table: RequestTable<Entry>,
  subject: number,
  entry: Entry,
): void {
  const peers = table.get(subject) ?? new Map<number, Entry[]>();
  const entries = peers.get(entry.peer) ?? [];
  entries.push(entry);
  table.set(subject, peers.set(entry.peer, entries));
}

export function tableEntries<Entry>(table: RequestTable<Entry>, subject: number): Entry[] {
  return [...(table.get(subject)?.values() ?? [])].flat();
}

export function allEntries<Entry>(table: RequestTable<Entry>): [subject: number, entry: Entry][] {
  return [...table.keys()].flatMap((subject) =>
    tableEntries(table, subject).map((entry): [number, Entry] => [subject, entry]),
  );
}

/** The connections of a subject with a peer, or with a class of peers such as "any", on some ports. */
export interface Position {
  subject: number;
  key: RequestKey;
  distance: Distance;
}

/** Returns the value that the kernel's lookup would find for a position; undefined if no entry matches. */
export function valueAt<Value>(
  table: RequestTable<RequestKey & Record<Distance, Value>>,
  { subject, key, distance }: Position,
): Value | undefined {
  const peers = table.get(subject);
  return lookUp((peer) => peers?.get(peer) ?? [], key, distance)?.[distance];
}
