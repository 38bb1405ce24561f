/** /v1/networks: creates and deletes networks. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { badRequest } from './error.ts';
import { arrayAt, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { type Awaitable, pathOf, respond } from './respond.ts';

/** Changes resolve when they are stored. */
export interface NetworkCalls {
  createNetwork(spec: api.NetworkSpec): Awaitable<api.Network>;
  /** Returns the former network. Throws UserError NETWORK_NOT_FOUND or NETWORK_IN_USE. */
  deleteNetwork(nameOrId: string): Awaitable<api.Network>;
}

const MAX_ITEMS = 64;
const MAX_TEXT = 256;
const FIELDS = ['name', 'subnets', 'gateways', 'ipRanges', 'ipv6', 'internal', 'options'];

function optionsAt(value: unknown): Record<string, string> {
  const given = Object.entries(objectAt(value, '$.options', Object.keys(value ?? {})));
  const texts = given.map(([key, text]): [string, string] => {
    if (typeof text !== 'string') throw badRequest('the values of $.options must be texts');
    return [textAt(key, 'a key of $.options', MAX_TEXT), text];
  });
  return Object.fromEntries(texts);
}

function specOf(request: Request): api.NetworkSpec {
  queryOf(request, []);
  const body = objectAt(jsonOf(request).value, '$', FIELDS);
  const texts = (field: string): string[] =>
    arrayAt(body[field] ?? [], `$.${field}`, MAX_ITEMS).map((item, at) =>
      textAt(item, `$.${field}[${at}]`, MAX_TEXT),
    );
  const flag = (field: string): boolean => {
    const value = body[field] ?? false;
    if (typeof value !== 'boolean') throw badRequest(`$.${field} must be true or false`);
    return value;
  };
  return {
    name: textAt(body['name'], '$.name', MAX_TEXT),
    subnets: texts('subnets'),
    gateways: texts('gateways'),
    ipRanges: texts('ipRanges'),
    ipv6: flag('ipv6'),
    internal: flag('internal'),
    options: optionsAt(body['options'] ?? {}),
  };
}

export function networkRoutes(app: Express, calls: NetworkCalls): void {
  app.post(
    '/v1/networks',
    smallBody,
    respond((request) => calls.createNetwork(specOf(request))),
  );
  app.delete(
    '/v1/networks/:id',
    respond((request) => (queryOf(request, []), calls.deleteNetwork(pathOf(request)))),
  );
}
