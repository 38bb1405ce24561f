/**
 * Reports hosts that join the cluster, leave it or are evicted, as for the audit log. A host that is only switched off
 * must not be reported. So this file does not watch running agents, but the keys "claims/identities N" in etcd: every
 * host of the cluster has at least one, which reserves a block of numbers for it (identity-blocks.ts), and keeps it
 * while it is off.
 */
import type { Entry, Store, Watch } from '../../base/kvstore/index.ts';
import { type Claim, SHARED } from './claims.ts';

/** Calls `onChange` for each host that joins or leaves after the first read. `isMember` is true if the host has joined. */
export function watchHosts(
  store: Store,
  onChange: (name: string, isMember: boolean) => void,
): Watch & { names(): string[] } {
  const hostByKey = new Map<string, string | undefined>();
  const set = ({ key, value }: Entry): unknown => hostByKey.set(key, (value as Claim | undefined)?.name);
  let known: Set<string> | undefined;
  const watch = store.watch(`${SHARED}identities `, (event) => {
    if (event.type === 'put') set(event.entry);
    else if (event.type === 'delete') hostByKey.delete(event.key);
    else {
      hostByKey.clear();
      event.entries.forEach(set);
    }
    const current = new Set([...hostByKey.values()].filter((name) => name !== undefined));
    // The first event lists the existing hosts. It is compared with itself, so it reports nothing.
    const before = known ?? current;
    known = current;
    for (const name of current) if (!before.has(name)) onChange(name, true);
    for (const name of before) if (!current.has(name)) onChange(name, false);
  });
  return { close: () => watch.close(), names: () => [...(known ?? [])] };
}
