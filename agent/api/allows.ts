/** /v1/allows. Only processes of the host may change them. */
import type { Express, Request, RequestHandler } from 'express';
import { type api, UserError } from '../../base/core/index.ts';
import { isPeerInContainer } from '../../base/kernel/index.ts';
import { badRequest } from './error.ts';
import { arrayAt, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { plain, respond } from './respond.ts';

/** Changes resolve to the allows that they have added or removed, when that is in effect. */
export interface AllowCalls {
  list(): api.ContainerAllows[];
  get(container: string): api.ContainerAllows;
  add(container: string, request: api.AllowRequest): Promise<api.ContainerAllows>;
  /** Without rules, it removes all. */
  remove(container: string, rules: readonly string[]): Promise<api.ContainerAllows>;
}

const MAX_RULES = 200;
const MAX_RULE = 4_096;
const MAX_SECONDS = 365 * 86_400;

const requireHost: RequestHandler = ({ socket }, _response, next) => {
  if (!isPeerInContainer(socket)) return next();
  throw new UserError('ALLOW_REFUSED', 'a process in a container cannot change allows', {
    hint: 'run "weir allow" on the host',
  });
};

function allowRequestOf(request: Request): api.AllowRequest {
  queryOf(request, []);
  const { rules: list, seconds } = objectAt(jsonOf(request).value, '$', ['rules', 'seconds']);
  const rules = arrayAt(list, '$.rules', MAX_RULES).map((rule, at) =>
    textAt(rule, `$.rules[${at}]`, MAX_RULE),
  );
  if (rules.length === 0) throw badRequest('$.rules is empty', 'write {"rules": ["example.com:443"]}');
  if (seconds === undefined) return { rules };
  if (Number.isInteger(seconds) && Number(seconds) >= 1 && Number(seconds) <= MAX_SECONDS)
    return { rules, seconds: Number(seconds) };
  throw badRequest(`$.seconds must be a whole number from 1 to ${MAX_SECONDS}`);
}

export function allowRoutes(app: Express, allows: AllowCalls): void {
  const idOf = ({ params }: Request): string => String(params['id']);
  app.get(
    '/v1/allows',
    plain(() => allows.list()),
  );
  app.get(
    '/v1/allows/:id',
    respond((request) => (queryOf(request, []), allows.get(idOf(request)))),
  );
  app.post(
    '/v1/allows/:id',
    requireHost,
    smallBody,
    respond((request) => allows.add(idOf(request), allowRequestOf(request))),
  );
  app.delete(
    '/v1/allows/:id',
    requireHost,
    respond((request) => allows.remove(idOf(request), queryOf(request, ['rule']).get('rule') ?? [])),
  );
}
