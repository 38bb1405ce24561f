/**
 * Brings the host's store from the format of any release to today's, before a subsystem reads it. Each migration finds
 * its work in the records themselves, so it writes once, and a crash in between does no harm. test/formats has a store
 * of each release.
 *
 * Other stored data is not rewritten, and its readers accept all formats. Hosts of the previous release read the keys in
 * etcd. `weir firewall-table` loads the firewall and the block lists at boot, before the agent. Backups, flows and the
 * history are never changed.
 */
import type { Store } from '../base/kvstore/index.ts';
import { recordSharedPools } from '../ipam/index.ts';

type Fields = Record<string, unknown>;

/** By key prefix: returns the fields to change in a record, or false if it has today's format. */
const CORRECTIONS: Record<string, (record: Fields) => Fields | false> = {
  // Both are from the time before weir could publish ports.
  'endpoints/': ({ ports }) => ports === undefined && { ports: [] },
  'networks/': ({ ports }) => ports === 'refuse' && { ports: 'publish' },
};

/** Rejects if the store cannot be written. */
export async function migrateStore(store: Store): Promise<void> {
  for (const [prefix, correct] of Object.entries(CORRECTIONS))
    for (const { key, value } of await store.list(prefix)) {
      const changed = correct(value as Fields);
      if (changed !== false) await store.put(key, { ...(value as Fields), ...changed });
    }
  await recordSharedPools(store, await sharedSubnets(store));
}

/** Returns the subnets of the networks from the time when all shared one. Only these have link-local gateways. */
async function sharedSubnets(store: Store): Promise<string[]> {
  return (await store.list('networks/')).flatMap(({ value }) => {
    const {
      gateway4 = '',
      gateway6 = '',
      pools,
    } = value as { gateway4?: string; gateway6?: string; pools: string[] };
    return gateway4.startsWith('169.254.') || gateway6.startsWith('fe80:') ? pools : [];
  });
}
