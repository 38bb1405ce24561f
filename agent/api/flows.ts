/** Routes for recorded flows and open connections. */
import { once } from 'node:events';
import type { Express, Request, Response } from 'express';
import type { api } from '../../base/core/index.ts';
import { badRequest } from './error.ts';
import { clip, queryOf, smallBody } from './request.ts';
import { plain } from './respond.ts';
import type { AgentState } from './state.ts';

/** The source of flows checks the fields. */
function flowQueryOf(request: Request): api.FlowQuery {
  const bytes: unknown = request.body;
  if (!Buffer.isBuffer(bytes) || bytes.length === 0) throw badRequest('the body is empty: it must be JSON');
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)) as api.FlowQuery;
  } catch (error) {
    throw badRequest(`the body is not JSON: ${clip((error as Error).message)}`);
  }
}

/** Takes the next batch only when the client has read the last one. */
async function streamRecords(state: AgentState, request: Request, response: Response): Promise<void> {
  queryOf(request, []);
  const closed = new AbortController();
  const { signal } = closed;
  const batches = state.flowSource.observe(flowQueryOf(request), signal);
  response.on('close', () => closed.abort());
  response.setHeader('content-type', 'application/x-ndjson');
  response.flushHeaders();
  for await (const records of batches) {
    if (!response.write(records.map((record) => `${JSON.stringify(record)}\n`).join('')))
      await once(response, 'drain', { signal }).catch(() => closed.abort());
  }
  response.end();
}

export function flowRoutes(app: Express, state: AgentState): void {
  app.post('/v1/flows', smallBody, (request, response) => streamRecords(state, request, response));
  app.get(
    '/v1/connections',
    plain(() => state.openConnections()),
  );
  app.get('/v1/flows/hosts', async (request, response) => {
    queryOf(request, []);
    response.json(await state.flowSource.hosts('cluster'));
  });
}
