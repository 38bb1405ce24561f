import type { Entry, Store, WatchEvent } from './index.ts';

/** Returns a store without leases on a map. A watch reports all entries once. Calls reject while `isAway`. */
export function memoryStore(entries = new Map<string, Entry>(), isAway = () => false): Store {
  const list = (prefix: string): Entry[] => [...entries.values()].filter(({ key }) => key.startsWith(prefix));
  const revisionOf = (key: string): number => entries.get(key)?.revision ?? 0;
  const put = (key: string, value: unknown): number => {
    entries.set(key, { key, value, revision: revisionOf(key) + 1 });
    return revisionOf(key);
  };
  const call =
    <A extends unknown[], R>(task: (...all: A) => R) =>
    async (...all: A): Promise<R> => {
      if (isAway()) throw new Error('not reachable');
      return task(...all);
    };
  const store: Partial<Store> = {
    list: call(list),
    put: call(put),
    revisionOf: call(revisionOf),
    get: call((key) => entries.get(key)),
    delete: call((key) => entries.delete(key)),
    create: call((key, value) => !entries.has(key) && put(key, value) > 0),
    compareAndSwap: call((key, value, revision) => revisionOf(key) === revision && put(key, value) > 0),
    watch: (prefix, onEvent: (event: WatchEvent) => void) => {
      onEvent({ type: 'resync', entries: list(prefix), revision: 1 });
      return { close: () => {} };
    },
  };
  return store as Store;
}
