/** /v1/kubernetes: makes this host a part of Kubernetes. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import { folderAt } from './cni.ts';
import { badRequest } from './error.ts';
import { arrayAt, flag, jsonOf, objectAt, queryOf, smallBody, textAt } from './request.ts';
import { type Awaitable, respond } from './respond.ts';

export interface KubernetesCalls {
  state(): Awaitable<api.KubernetesState>;
  manifest(isServicesOnly: boolean): Awaitable<api.KubernetesManifest>;
  /** The agent restarts after the response. */
  install(request: api.KubernetesInstallRequest): Awaitable<api.KubernetesInstallation>;
  /** The agent restarts after the response. */
  uninstall(): Awaitable<api.KubernetesRemoval>;
}

const PATH = '/v1/kubernetes';
const PATHS = ['kubeconfig', 'binDir', 'confDir'] as const;
const TOKEN_FIELDS = ['server', 'ca', 'token'] as const;
const NODE_FIELDS = ['nodeName', 'binDir', 'confDir', 'subnets'] as const;

function requireCredentials(has: (key: string) => boolean): void {
  if (has('kubeconfig') ? TOKEN_FIELDS.some(has) : !TOKEN_FIELDS.every(has))
    throw badRequest('$ needs either kubeconfig, or server, ca and token');
}

function requestOf(request: Request): api.KubernetesInstallRequest {
  queryOf(request, []);
  const body = objectAt(jsonOf(request).value, '$', [
    'kubeconfig',
    'servicesOnly',
    ...TOKEN_FIELDS,
    ...NODE_FIELDS,
  ]);
  const has = (key: string): boolean => body[key] !== undefined;
  requireCredentials(has);
  const servicesOnly = body['servicesOnly'] ?? false;
  if (typeof servicesOnly !== 'boolean') throw badRequest('$.servicesOnly must be true or false');
  const ofNode = NODE_FIELDS.find(has);
  if (servicesOnly && ofNode !== undefined) throw badRequest(`$.${ofNode} is not possible with servicesOnly`);
  const subnets = arrayAt(body['subnets'] ?? [], '$.subnets', 2).map((text, at) =>
    textAt(text, `$.subnets[${at}]`, 64),
  );
  const result: api.KubernetesInstallRequest = { servicesOnly, subnets };
  for (const key of PATHS) if (has(key)) result[key] = folderAt(body[key], `$.${key}`);
  for (const key of TOKEN_FIELDS) if (has(key)) result[key] = textAt(body[key], `$.${key}`, 32_768);
  if (has('nodeName')) result.nodeName = textAt(body['nodeName'], '$.nodeName', 253);
  return result;
}

export function kubernetesRoutes(app: Express, calls: KubernetesCalls): void {
  const withoutQuery = (call: () => Awaitable<object>) =>
    respond((request) => {
      queryOf(request, []);
      return call();
    });
  app.get(
    PATH,
    withoutQuery(() => calls.state()),
  );
  app.put(
    PATH,
    smallBody,
    respond((request) => calls.install(requestOf(request))),
  );
  app.delete(
    PATH,
    withoutQuery(() => calls.uninstall()),
  );
  app.get(
    `${PATH}/manifest`,
    respond((request) => calls.manifest(flag(queryOf(request, ['servicesOnly']), 'servicesOnly'))),
  );
}
