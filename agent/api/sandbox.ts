/** /v1/sandbox: what `weir run` adds to a container. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { badRequest } from './error.ts';
import { arrayAt, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { respond } from './respond.ts';
import type { AgentState } from './state.ts';

const LISTS = ['allow', 'ingress', 'secrets', 'noInspect'];
const MAX_ITEMS = 1000;
const MAX_TEXT = 60_000;

export function sandboxRoutes(app: Express, state: AgentState): void {
  app.post(
    '/v1/sandbox',
    smallBody,
    respond((request) => state.planSandbox(specOf(request))),
  );
}

function specOf(request: Request): api.SandboxSpec {
  queryOf(request, []);
  const spec = objectAt(jsonOf(request).value, '$', [...LISTS, 'network', 'image', 'proxies']);
  for (const field of LISTS)
    for (const item of arrayAt(spec[field] ?? [], `$.${field}`, MAX_ITEMS))
      textAt(item, `$.${field}`, MAX_TEXT);
  for (const field of ['network', 'image']) if (field in spec) textAt(spec[field], `$.${field}`, 1024);
  const { proxies = {} } = spec;
  const values = Object.values(objectAt(proxies, '$.proxies', Object.keys(proxies ?? {})));
  if (values.some((value) => typeof value !== 'string')) throw badRequest('$.proxies must have only texts');
  return spec;
}
