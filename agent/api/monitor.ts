/** GET /v1/monitor: streams flow events as JSON lines until the client disconnects. */
import type { Request, Response } from 'express';
import type { api } from '../../base/core/index.ts';
import type { FlowFilter } from '../../observe/index.ts';
import { badRequest } from './error.ts';
import { clip, integer, queryOf } from './request.ts';
import type { AgentState } from './state.ts';

const TYPES: readonly string[] = ['drop', 'trace', 'policy-verdict', 'l7'] satisfies api.FlowType[];

function typesOf(values: string[]): api.FlowType[] {
  const names = values.flatMap((value) => value.split(','));
  const unknown = names.find((name) => !TYPES.includes(name));
  if (unknown !== undefined)
    throw badRequest(`"${clip(unknown)}" is not an event type`, `types: ${TYPES.join(', ')}`);
  return names as api.FlowType[];
}

function filterOf(request: Request): FlowFilter {
  const query = queryOf(request, ['type', 'from', 'to', 'relatedTo']);
  const filter: FlowFilter = {};
  const types = query.get('type');
  if (types !== undefined) filter.types = typesOf(types);
  for (const side of ['from', 'to', 'relatedTo'] as const) {
    const numbers = query.get(side)?.map((text) => integer(text, 'endpoint', [1, 65_535]));
    if (numbers !== undefined) filter[side] = numbers;
  }
  return filter;
}

/**
 * Keeps the response open. While the client reads too slowly, the subscription queues events, then drops and counts
 * them.
 */
export function streamFlows(state: AgentState, request: Request, response: Response): void {
  const filter = filterOf(request);
  response.setHeader('content-type', 'application/x-ndjson');
  response.flushHeaders();
  const subscription = state.flows(filter, {
    write: (record) => {
      batchWrites(response);
      return response.write(`${JSON.stringify(record)}\n`);
    },
  });
  response.on('drain', () => subscription.resume());
  response.on('close', () => subscription.close());
}

/** Combines all events of one event loop iteration into a single write. */
function batchWrites(response: Response): void {
  if (response.writableCorked > 0) return;
  response.cork();
  process.nextTick(() => response.uncork());
}
