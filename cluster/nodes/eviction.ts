/** Evicts a host that cannot leave the cluster itself. If the host starts again, it detects that it was evicted. */
import type { Store, Watch } from '../../kvstore/index.ts';
import { SHARED as CLAIMS } from '../slots/claims.ts';
import type { Claim } from '../slots/claims.ts';
import { PREFIX as NODES } from './nodes.ts';

const EVICTED = 'evicted/';
/** Key prefixes of the records about containers and about the addresses of hosts. The name of the host follows. */
export const CONTAINERS = 'containers/';
export const HOSTS = 'hosts/';

/** Deletes all claims and records of a host. Resolves to false if it has none. */
export async function evict(store: Store, name: string): Promise<boolean> {
  const claims = (await store.list(CLAIMS)).filter(({ value }) => (value as Claim).name === name);
  const lists = [CONTAINERS, HOSTS].map((prefix) => store.list(`${prefix}${name}/`));
  const records = (await Promise.all(lists)).flat();
  const node = await store.get(NODES + name);
  if (claims.length === 0 && records.length === 0 && node === undefined) return false;
  await store.put(EVICTED + name, true);
  for (const { key } of [...records, ...claims]) await store.delete(key);
  await store.delete(NODES + name);
  return true;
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
