/** Routes for recorded flows. */
import type { Express } from 'express';
import type { AgentState } from './state.ts';

export function flowRoutes(app: Express, state: AgentState): void {
  app.post('/v1/flows', (_request, response) => void response.end());
  app.get(
    '/v1/flows/hosts',
    async (_request, response) => void response.json(await state.flowSource.hosts('cluster')),
  );
}
