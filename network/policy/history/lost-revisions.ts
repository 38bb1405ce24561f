/**
 * Compares the stored policy with its history before the datapath is opened. On a single host, a revision enters the
 * history only after the store has it. So a history that is ahead shows that the store has gone back in time
 * (base/feature/store-age.ts). If the operator accepts such a store, it gets the last rules from the history, so that
 * the start opens nothing.
 */
import type { Log } from '../../../base/core/index.ts';
import type { StoreAge } from '../../../base/feature/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { MEANING } from '../corrections.ts';
import { FIRST_REVISION } from '../repository.ts';
import { POLICY_KEY, type PolicyState } from '../state.ts';
import { unpackRules } from './entry.ts';
import { HistoryFiles } from './files.ts';

interface Sources {
  folder: string;
  store: Store;
  storeAge: Pick<StoreAge, 'isAccepted' | 'requireAccepted'>;
  /** In a cluster, the history also has revisions of other hosts that this one has not stored yet. */
  isClustered: boolean;
  log: Log;
}

/** Rejects with HostError STORE_OUTDATED if the history has later revisions than a store that is not accepted. */
export async function restoreLostRevisions(sources: Sources): Promise<void> {
  const { store, storeAge, log } = sources;
  const files = new HistoryFiles(sources.folder);
  const { cluster, entries } = await files.readIndex();
  // The numbers from before a host has joined or left a cluster mean other rules.
  if ((cluster !== undefined) !== sources.isClustered || (sources.isClustered && !storeAge.isAccepted))
    return;
  const stored =
    ((await store.get(POLICY_KEY))?.value as PolicyState | undefined)?.revision ?? FIRST_REVISION;
  const lost = entries
    .map(({ revision }) => revision)
    .filter((revision) => revision > stored)
    .toSorted((a, b) => b - a);
  if (lost.length === 0) return;
  storeAge.requireAccepted(`its policy has revision ${stored}, but the history of the policy has ${lost[0]}`);
  for (const revision of lost) {
    const rules = await unpackRules(await files.readRules(revision));
    if (rules === undefined) continue;
    await store.put(POLICY_KEY, { revision, rules, meaning: MEANING });
    return log.warn('restored the policy from its history', { revision, stored });
  }
  log.warn('the history of the policy has no readable rules that are newer than the store', { stored });
}
