/**
 * The stored form of a revision in the history of the policy, on a host and in etcd alike. The small "entry" has what
 * `weir policy history` lists. The rules are compressed and kept apart, because only a difference or a revert reads them.
 */
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import type { api } from '../../../base/core/index.ts';
import type { Rule } from '../../../policy/index.ts';

/** @limit policy | revisions in `weir policy history` | The oldest one is forgotten, and can no longer be restored. */
export const MAX_REVISIONS = 100;

export type HistoryEntry = api.PolicyHistoryEntry;

export function isEntry(value: unknown): value is HistoryEntry {
  const { revision, time } = (value ?? {}) as Partial<HistoryEntry>;
  return Number.isSafeInteger(revision) && typeof time === 'string';
}

export function packRules(rules: readonly Rule[]): Promise<Buffer> {
  return promisify(gzip)(JSON.stringify(rules));
}

/** Returns the rules; undefined if the data is missing or damaged, which gzip's checksum reveals. */
export async function unpackRules(packed: Buffer | undefined): Promise<Rule[] | undefined> {
  try {
    return packed && (JSON.parse((await promisify(gunzip)(packed)).toString()) as Rule[]);
  } catch {
    return undefined;
  }
}
