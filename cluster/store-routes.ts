/** GET /v1/kvstore: the entries of the store, and a stream of their changes. */
import { type api, beginStream, type Routes } from '../base/core/index.ts';
import type { Entry, Store, WatchEvent } from '../base/kvstore/index.ts';

/** Private keys and tokens of the cluster, and the secrets of a mesh. They allow admitting hosts and clusters. */
const SECRET = /^(cluster\/)?(trust\/|mesh\/(peers\/|tokens\/|settings$))/;
/** Maximum number of unsent bytes. A client that reads too slowly is disconnected. */
const MAX_BACKLOG = 16 * 1024 * 1024;

function shown({ key, revision, value }: Entry): api.StoreEntry {
  return { key, revision, value: SECRET.test(key) ? null : (value ?? null) };
}

function toStoreChanges(event: WatchEvent): api.StoreChange[] {
  if (event.type === 'delete') return [{ ...event, value: null }];
  const entries = event.type === 'put' ? [event.entry] : event.entries;
  return entries.map((entry) => ({ type: 'put', ...shown(entry) }));
}

type ReadStore = Pick<Store, 'list' | 'watch' | 'probe'>;

/** `shared` is undefined on a single host. */
export function storeRoutes(own: ReadStore, shared: ReadStore | undefined): Routes {
  const select = (local: boolean | undefined): ReadStore => (local === true ? own : (shared ?? own));
  return {
    listKeys: async ({ query: { local, prefix = '' } }) => (await select(local).list(prefix)).map(shown),
    watchKeys: async ({ query: { local, prefix = '' }, response }) => {
      await select(local).probe();
      beginStream(response);
      const watch = select(local).watch(prefix, (event) => {
        for (const change of toStoreChanges(event)) response.write(`${JSON.stringify(change)}\n`);
        if (response.writableLength > MAX_BACKLOG) response.destroy();
      });
      response.on('close', () => watch.close());
    },
  };
}
