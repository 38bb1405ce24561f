/** /v1/floating: ranges of floating addresses, and the addresses that services have. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { arrayAt, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { type Awaitable, pathOf, plain, respond } from './respond.ts';

/** Changes resolve when they are stored. */
export interface FloatingCalls {
  addresses(): api.FloatingAddress[];
  ranges(): readonly api.FloatingRange[];
  add(name: string, spec: api.FloatingRangeSpec): Awaitable<api.FloatingRangeChange>;
  delete(name: string): Awaitable<api.FloatingRange>;
  release(address: string): Awaitable<api.FloatingRelease>;
}

const MAX_HOSTS = 256;
const MAX_TEXT = 256;

function specOf(request: Request): api.FloatingRangeSpec {
  queryOf(request, []);
  const {
    addresses,
    announce,
    hosts = [],
  } = objectAt(jsonOf(request).value, '$', ['addresses', 'announce', 'hosts']);
  return {
    addresses: textAt(addresses, '$.addresses', MAX_TEXT),
    ...(announce !== undefined && { announce: textAt(announce, '$.announce', MAX_TEXT) }),
    hosts: arrayAt(hosts, '$.hosts', MAX_HOSTS).map((host, at) => textAt(host, `$.hosts[${at}]`, MAX_TEXT)),
  };
}

export function floatingRoutes(app: Express, floating: FloatingCalls): void {
  const idOf = (request: Request): string => (queryOf(request, []), pathOf(request));
  app.get(
    '/v1/floating/addresses',
    plain(() => floating.addresses()),
  );
  app.delete(
    '/v1/floating/addresses/:id',
    respond((request) => floating.release(idOf(request))),
  );
  app.get(
    '/v1/floating/ranges',
    plain(() => floating.ranges()),
  );
  app.put(
    '/v1/floating/ranges/:id',
    smallBody,
    respond((request) => floating.add(pathOf(request), specOf(request))),
  );
  app.delete(
    '/v1/floating/ranges/:id',
    respond((request) => floating.delete(idOf(request))),
  );
}
