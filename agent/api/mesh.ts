/** /v1/mesh: the connections with other clusters. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { flag, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { type Awaitable, pathOf, plain, respond } from './respond.ts';

/** All but `status` throw UserError CLUSTER_NOT_FOUND on a single host. Changes resolve when this host has them. */
export interface MeshCalls {
  status(): Awaitable<api.MeshStatus>;
  init(self: api.MeshMember): Awaitable<api.MeshToken>;
  token(options: { rotate: boolean }): Awaitable<api.MeshToken>;
  connect(token: string): Awaitable<api.MeshConnection>;
  disconnect(name: string): Awaitable<api.MeshDisconnection>;
}

const MAX_TEXT = 256;
const MAX_TOKEN = 8192;

function bodyOf(request: Request, fields: readonly string[]): Record<string, unknown> {
  queryOf(request, []);
  return objectAt(jsonOf(request).value, '$', fields);
}

function memberOf(request: Request): api.MeshMember {
  const { name, cidr } = bodyOf(request, ['name', 'cidr']);
  return { name: textAt(name, '$.name', MAX_TEXT), cidr: textAt(cidr, '$.cidr', MAX_TEXT) };
}

export function meshRoutes(app: Express, calls: MeshCalls): void {
  app.get(
    '/v1/mesh',
    plain(() => calls.status()),
  );
  app.put(
    '/v1/mesh',
    smallBody,
    respond((request) => calls.init(memberOf(request))),
  );
  app.post(
    '/v1/mesh/tokens',
    respond((request) => calls.token({ rotate: flag(queryOf(request, ['rotate']), 'rotate') })),
  );
  app.post(
    '/v1/mesh/peers',
    smallBody,
    respond((request) => calls.connect(textAt(bodyOf(request, ['token'])['token'], '$.token', MAX_TOKEN))),
  );
  app.delete(
    '/v1/mesh/peers/:id',
    respond((request) => (queryOf(request, []), calls.disconnect(pathOf(request)))),
  );
}
