/**
 * The cluster's copy of the history of the policy, from which a host learns the origins of revisions, and the revisions
 * that it has missed. Its keys are not below `policy/`, so that backups stay small.
 */
import type { Store } from '../../../base/kvstore/index.ts';
import { type HistoryEntry, isEntry } from './entry.ts';

const ENTRIES = 'policy-history/entries/';
const RULES = 'policy-history/rules/';

export async function sharedEntries(store: Store): Promise<HistoryEntry[]> {
  return (await store.list(ENTRIES)).map(({ value }) => value).filter(isEntry);
}

export async function sharedRules(store: Store, revision: number): Promise<Buffer | undefined> {
  const value = (await store.get(RULES + revision))?.value;
  return typeof value === 'string' ? Buffer.from(value, 'base64') : undefined;
}

/** Publishes a revision. An entry without an origin never replaces one, which may be that of its author. */
export async function publish(store: Store, entry: HistoryEntry, packed: Buffer | undefined): Promise<void> {
  const write = entry.origin === undefined ? 'create' : 'put';
  if (packed !== undefined) await store[write](RULES + entry.revision, packed.toString('base64'));
  await store[write](ENTRIES + entry.revision, entry);
}

export async function withdraw(store: Store, revision: number): Promise<void> {
  // The entry goes last, so that an interrupted call is repeated.
  await store.delete(RULES + revision);
  await store.delete(ENTRIES + revision);
}
