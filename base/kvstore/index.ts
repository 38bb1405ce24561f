/**
 * A durable key-value store for weir's state.
 *
 * Guarantees: a resolved write survives kill -9 and a power failure. A rejected write changed nothing, except that one
 * to which etcd gave no answer may still take effect.
 *
 * Note: two processes on one file would corrupt it, so the caller must lock the folder first. Values are copied; to
 * change an entry, write it again.
 */
import type { EtcdOptions } from './etcd/etcd-store.ts';
import type { EtcdMembership } from './etcd/membership.ts';
import type { Store } from './store.ts';

export { DurableJsonFile } from './json-file.ts';
export { openEmbeddedStore } from './embedded/embedded-store.ts';
export type { EmbeddedStoreOptions, OpenedStore } from './embedded/embedded-store.ts';
export type { EtcdOptions } from './etcd/etcd-store.ts';
export type { EtcdAlarms, EtcdMember, EtcdMembership, EtcdMemberState } from './etcd/membership.ts';
export type { Entry, Lease, Operation, Store, Watch, WatchEvent } from './store.ts';

/** Opens the store of a cluster. Its client is loaded only when it is needed: it would double the agent's start-up time. */
export async function openEtcdStore(options: EtcdOptions): Promise<Store> {
  const { EtcdStore } = await import('./etcd/etcd-store.ts');
  return new EtcdStore(options);
}

/** Opens the administration of an etcd cluster's members. */
export async function openEtcdMembership(
  options: Omit<EtcdOptions, 'prefix' | 'log'>,
): Promise<EtcdMembership> {
  const { EtcdMembership: Opened } = await import('./etcd/membership.ts');
  return new Opened(options);
}
