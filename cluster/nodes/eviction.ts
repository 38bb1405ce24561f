/**
 * Implements `weir cluster evict NAME`, for a host that is lost and so cannot leave the cluster itself. Otherwise its
 * name and addresses would stay reserved forever. The eviction deletes the host's keys in etcd: its "records", which
 * describe its containers and its own addresses, and its "claims", which reserve blocks of addresses and of identity
 * numbers for it (cluster/claims/claims.ts). The key "evicted/NAME" stays, so that the host detects the eviction if it
 * starts again.
 */
import type { Entry, Store, Watch } from '../../base/kvstore/index.ts';
import { SHARED as CLAIMS } from '../claims/claims.ts';
import type { Claim } from '../claims/claims.ts';
import { PREFIX as NODES, runningHosts } from './nodes.ts';

const EVICTED = 'evicted/';
/** Key prefixes of the records about containers and about the addresses of hosts. The name of the host follows. */
export const CONTAINERS = 'containers/';
export const HOSTS = 'hosts/';
/** The key prefix of temporary hosts. The value has the `seconds` of silence after which the host is evicted. */
export const TEMPORARY = 'temporary/';
/** The key prefix of the hosts that were evicted only for their silence, and so may return by themselves. */
export const SILENT = 'silent/';

/**
 * Deletes all claims and records of a host. Resolves to false if it has none. If the host runs with another name now, it
 * keeps its claims.
 */
export async function evict(store: Store, name: string): Promise<boolean> {
  const claims = (await store.list(CLAIMS)).filter(({ value }) => (value as Claim).name === name);
  const lists = [CONTAINERS, HOSTS].map((prefix) => store.list(`${prefix}${name}/`));
  const records = (await Promise.all(lists)).flat();
  const node = await store.get(NODES + name);
  if (claims.length === 0 && records.length === 0 && node === undefined) return false;
  await store.put(EVICTED + name, true);
  for (const { key } of records) await store.delete(key);
  await releaseClaims(store, name, claims);
  await store.delete(NODES + name);
  await store.delete(TEMPORARY + name);
  return true;
}

/**
 * Deletes the claims under the evicted name. A claim whose ID belongs to a running host gets that host's present name
 * instead.
 */
async function releaseClaims(store: Store, evicted: string, claims: readonly Entry[]): Promise<void> {
  const others = [...(await runningHosts(store))].filter(([name]) => name !== evicted);
  const names = new Map(others.map(([name, { id }]) => [id, name]));
  for (const { key, value, revision } of claims) {
    const { id } = value as Claim;
    const name = names.get(id);
    if (name === undefined) await store.delete(key);
    else await store.compareAndSwap(key, { id, name } satisfies Claim, revision);
  }
}

/** Allows an evicted host to join again. Idempotent. */
export async function readmit(store: Store, name: string): Promise<void> {
  await store.delete(EVICTED + name);
}

export async function isEvicted(store: Store, name: string): Promise<boolean> {
  return (await store.get(EVICTED + name)) !== undefined;
}

/** Calls `onEvicted` if the host was evicted before, or when it is evicted. */
export function watchEviction(store: Store, name: string, onEvicted: () => void): Watch {
  const key = EVICTED + name;
  return store.watch(key, (event) => {
    const entries = event.type === 'resync' ? event.entries : event.type === 'put' ? [event.entry] : [];
    if (entries.some((entry) => entry.key === key)) onEvicted();
  });
}
