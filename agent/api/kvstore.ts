/** GET /v1/kvstore: the entries of the store, and a stream of their changes. */
import type { Express, Request, Response } from 'express';
import type { api } from '../../base/core/index.ts';
import type { Entry, Store, WatchEvent } from '../../base/kvstore/index.ts';
import { flag, queryOf, single } from './request.ts';
import type { AgentState } from './state.ts';

/** Private keys and tokens of the cluster, and the secrets of a mesh. They allow admitting hosts and clusters. */
const SECRET = /^(cluster\/)?(trust\/|mesh\/(peers\/|tokens\/|settings$))/;
/** Maximum number of unsent bytes. A client that reads too slowly is disconnected. */
const MAX_BACKLOG = 16 * 1024 * 1024;

interface Selection {
  store: Pick<Store, 'list' | 'watch' | 'probe'>;
  prefix: string;
}

function selectionOf(state: AgentState, request: Request): Selection {
  const query = queryOf(request, ['prefix', 'local']);
  return { store: state.kvstore({ local: flag(query, 'local') }), prefix: single(query, 'prefix') ?? '' };
}

function shown({ key, revision, value }: Entry): api.StoreEntry {
  return { key, revision, value: SECRET.test(key) ? null : (value ?? null) };
}

function changesOf(event: WatchEvent): api.StoreChange[] {
  if (event.type === 'delete') return [{ ...event, value: null }];
  const entries = event.type === 'put' ? [event.entry] : event.entries;
  return entries.map((entry) => ({ type: 'put', ...shown(entry) }));
}

export function kvstoreRoutes(app: Express, state: AgentState): void {
  app.get('/v1/kvstore', async (request: Request, response: Response) => {
    const { store, prefix } = selectionOf(state, request);
    response.json((await store.list(prefix)).map(shown));
  });
  app.get('/v1/kvstore/watch', async (request: Request, response: Response) => {
    const { store, prefix } = selectionOf(state, request);
    await store.probe();
    response.setHeader('content-type', 'application/x-ndjson');
    response.flushHeaders();
    const watch = store.watch(prefix, (event) => {
      for (const change of changesOf(event)) response.write(`${JSON.stringify(change)}\n`);
      if (response.writableLength > MAX_BACKLOG) response.destroy();
    });
    response.on('close', () => watch.close());
  });
}
