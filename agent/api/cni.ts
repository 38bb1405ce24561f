/** /v1/cni: installs the plugin for other runtimes than Docker. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { badRequest } from './error.ts';
import { arrayAt, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { type Awaitable, respond } from './respond.ts';

export interface CniCalls {
  installCni(request: api.CniInstallRequest): Awaitable<api.CniInstallation>;
}

const FOLDERS = ['binDir', 'netavarkDir', 'confDir'] as const;
const VERSIONS = ['0.4.0', '1.0.0', '1.1.0'] as const;

export function folderAt(value: unknown, path: string): string {
  const folder = textAt(value, path, 1024);
  if (!/^\/[^\p{Cc}\u2028\u2029]*$/u.test(folder))
    throw badRequest(`${path} must be an absolute path without control characters`);
  return folder;
}

function requestOf(request: Request): api.CniInstallRequest {
  queryOf(request, []);
  const body = objectAt(jsonOf(request).value, '$', ['networks', 'default', 'cniVersion', ...FOLDERS]);
  const networks = arrayAt(body['networks'] ?? [], '$.networks', 256).map((name, at) =>
    textAt(name, `$.networks[${at}]`, 256),
  );
  const isDefault = body['default'] ?? false;
  if (typeof isDefault !== 'boolean') throw badRequest('$.default must be true or false');
  const cniVersion = VERSIONS.find((version) => version === body['cniVersion']);
  if (cniVersion !== body['cniVersion'])
    throw badRequest(`$.cniVersion must be one of ${VERSIONS.join(', ')}`);
  const result: api.CniInstallRequest = { networks, default: isDefault, ...(cniVersion && { cniVersion }) };
  for (const key of FOLDERS) if (body[key] !== undefined) result[key] = folderAt(body[key], `$.${key}`);
  return result;
}

export function cniRoutes(app: Express, calls: CniCalls): void {
  app.put(
    '/v1/cni',
    smallBody,
    respond((request) => calls.installCni(requestOf(request))),
  );
}
