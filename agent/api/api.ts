/** The agent's REST API. A test checks that routes and responses match openapi.yaml. */
import express, { type Express, type Request, type RequestHandler, type Response } from 'express';
import { labelWithoutCredentials, UserError, type api, type Log } from '../../base/core/index.ts';
import { parseIfLarge } from '../policy/large-files.ts';
import { allowRoutes } from './allows.ts';
import { blockRoutes } from './block.ts';
import { authorityRoutes } from './ca.ts';
import { clusterRoutes, encryptionRoutes } from './cluster.ts';
import { cniRoutes } from './cni.ts';
import { kubernetesRoutes } from './kubernetes.ts';
import { rejectUnknownPath, respondWithError, badRequest } from './error.ts';
import { firewallRoutes } from './firewall.ts';
import { floatingRoutes } from './floating.ts';
import { flowRoutes } from './flows.ts';
import { kvstoreRoutes } from './kvstore.ts';
import { meshRoutes } from './mesh.ts';
import { streamFlows } from './monitor.ts';
import { networkRoutes } from './networks.ts';
import { presetRoutes } from './presets.ts';
import {
  flag,
  importRequestOf,
  integer,
  labelsOf,
  optionsOf,
  policyBody,
  queryOf,
  serviceSpecOf,
  single,
  smallBody,
  traceRequestOf,
} from './request.ts';
import { type Handler, pathOf, plain, respond } from './respond.ts';
import { CHANGE_PARAMETERS, changeOptionsOf, rollbackRoutes } from './rollback.ts';
import { sandboxRoutes } from './sandbox.ts';
import { secretRoutes } from './secrets.ts';
import { selectEndpoint, selectEndpoints, selectIdentity } from '../../network/endpoint/index.ts';
import { withLabels } from './select.ts';
import type { Awaitable } from './respond.ts';
import type { AgentState } from './state.ts';

const DEFAULT_WAIT_MS = 360_000;
const MAX_WAIT_MS = 3_600_000;
const HOUR_SECONDS = 3_600;
const MAX_SECONDS = 366 * 24 * HOUR_SECONDS;

/** For responses with labels of containers. Filters and rules work with the real values. */
function hideCredentials(_request: Request, response: Response, next: () => void): void {
  const hide = (_key: string, value: unknown): unknown =>
    typeof value === 'string' ? labelWithoutCredentials(value) : value;
  const send = response.json.bind(response); // the audit log has wrapped it
  response.json = (body: unknown) => send(JSON.parse(JSON.stringify(body, hide)));
  next();
}

function inspectRoutes(app: Express, state: AgentState): void {
  app.get(
    '/v1/status',
    plain(() => state.status()),
  );
  app.get(
    '/v1/version',
    plain(() => state.version()),
  );
  app.get(
    '/v1/config',
    plain(() => state.config()),
  );
  app.patch(
    '/v1/config',
    smallBody,
    respond((request) => {
      queryOf(request, []);
      return state.setConfig(optionsOf(request));
    }),
  );
  app.get(
    '/v1/networks',
    plain(() => state.networks()),
  );
  app.get(
    '/v1/ipam',
    plain(() => state.ipam()),
  );
  app.get(
    '/v1/nodes',
    plain(() => state.nodes()),
  );
  app.get(
    '/v1/ips',
    plain(() => state.ips()),
  );
  app.get(
    '/v1/names',
    plain(() => state.names()),
  );
  app.get(
    '/v1/metrics',
    plain(() => state.metrics()),
  );
  app.get('/v1/monitor', (request, response) => streamFlows(state, request, response));
}

async function listEndpoints(
  state: AgentState,
  request: Request,
): Promise<api.Endpoint[] | api.ClusterEndpoints> {
  const query = queryOf(request, ['labels', 'id', 'scope']);
  const [id, scope = 'host', labels] = [single(query, 'id'), single(query, 'scope'), labelsOf(query)];
  const labelled = (all: api.Endpoint[]) => withLabels(all, ({ identity }) => identity.labels, labels);
  if (scope === 'host') {
    const all = await state.endpoints();
    return labelled(id === undefined ? all : selectEndpoints(all, id));
  }
  if (scope !== 'cluster') throw badRequest('parameter "scope" must be host or cluster');
  if (id !== undefined) throw badRequest('parameter "id" is only for the endpoints of this host');
  const found = await state.clusterEndpoints();
  return { ...found, endpoints: labelled(found.endpoints) };
}

function endpointRoutes(app: Express, state: AgentState): void {
  app.get(
    '/v1/endpoints',
    respond((request) => listEndpoints(state, request)),
  );
  app.get(
    '/v1/endpoints/:id',
    respond(async (request) => {
      queryOf(request, []);
      return selectEndpoint(await state.endpoints(), pathOf(request));
    }),
  );
  const keysOf = async (request: Request): Promise<string[]> => {
    queryOf(request, []);
    return selectEndpoints(await state.endpoints(), pathOf(request)).map(({ endpointId }) => endpointId);
  };
  app.get(
    '/v1/endpoints/:id/config',
    respond(async (request) => state.endpointOptions(await keysOf(request))),
  );
  app.patch(
    '/v1/endpoints/:id/config',
    smallBody,
    respond(async (request) => state.setEndpointOptions(await keysOf(request), optionsOf(request))),
  );
  app.get(
    '/v1/identities',
    respond(async (request) => {
      const wanted = labelsOf(queryOf(request, ['labels']));
      return withLabels(await state.identities(), (identity) => identity.labels, wanted);
    }),
  );
  app.get(
    '/v1/identities/:id',
    respond(async (request) => {
      queryOf(request, []);
      const id = integer(pathOf(request), 'identity', [0, 2 ** 32 - 1]);
      const found = (await state.identities()).find((identity) => identity.id === id);
      if (found === undefined) throw new UserError('IDENTITY_NOT_FOUND', `no identity ${id} on this host`);
      return found;
    }),
  );
}

function serviceRoutes(app: Express, state: AgentState): void {
  app.get(
    '/v1/services',
    respond(async (request) => {
      const query = queryOf(request, ['project', 'service', 'name', 'network']);
      const wanted = [...query.keys()].map((field) => [field, single(query, field)] as const);
      const services = await state.services();
      return services.filter((service) =>
        wanted.every(([field, value]) => service[field as 'name' | 'network'] === value),
      );
    }),
  );
  app.post('/v1/services', smallBody, respond(changeService(state.createService)));
  app.patch('/v1/services', smallBody, respond(changeService(state.updateService)));
  app.delete(
    '/v1/services',
    respond((request) => {
      const query = queryOf(request, ['name', 'network', 'port']);
      const [name, network, port] = ['name', 'network', 'port'].map((field) => single(query, field));
      if (name === undefined) throw badRequest('parameter "name" is missing');
      const where = {
        ...(network !== undefined && { network }),
        ...(port !== undefined && { port: integer(port, 'port', [1, 65_535]) }),
      };
      return state.deleteService(name, where);
    }),
  );
  app.get(
    '/v1/services/:id',
    respond(async (request) => {
      queryOf(request, []);
      const id = integer(pathOf(request), 'service', [0, 2 ** 32 - 1]);
      const found = (await state.services()).find((service) => service.id === id);
      if (found === undefined) throw new UserError('SERVICE_NOT_FOUND', `no service ${id} on this host`);
      return found;
    }),
  );
}

function changeService(change: AgentState['createService']): Handler<api.Service[]> {
  return (request) => {
    queryOf(request, []);
    return change(serviceSpecOf(request));
  };
}

function secondsOf(query: ReturnType<typeof queryOf>): number {
  return integer(single(query, 'seconds') ?? String(HOUR_SECONDS), 'seconds', [1, MAX_SECONDS]);
}

function historyRoutes(app: Express, state: AgentState): void {
  app.get(
    '/v1/policy/suggestions',
    respond((request) => {
      const query = queryOf(request, ['network', 'project', 'seconds']);
      return state.suggestions({
        network: single(query, 'network'),
        project: single(query, 'project'),
        seconds: secondsOf(query),
      });
    }),
  );
  app.get(
    '/v1/policy/suggestions/host',
    respond((request) => state.hostSuggestion(secondsOf(queryOf(request, ['seconds'])))),
  );
  app.get(
    '/v1/policy/suggestions/coverage',
    plain(() => state.observedTimes()),
  );
  app.get(
    '/v1/history',
    respond((request) => state.history(secondsOf(queryOf(request, ['seconds'])))),
  );
}

function policyRoutes(app: Express, state: AgentState): void {
  historyRoutes(app, state);
  app.get(
    '/v1/policy',
    respond((request) => state.policy(labelsOf(queryOf(request, ['labels'])))),
  );
  app.put(
    '/v1/policy',
    policyBody,
    respond(async (request) => {
      const options = changeOptionsOf(queryOf(request, CHANGE_PARAMETERS));
      const { files, replaceAll } = importRequestOf(request);
      return state.importPolicy(await parseIfLarge(files), { ...options, replaceAll });
    }),
  );
  app.delete(
    '/v1/policy',
    respond((request) => {
      const query = queryOf(request, ['labels', 'all', ...CHANGE_PARAMETERS]);
      return state.deletePolicy(deletionOf(query), changeOptionsOf(query));
    }),
  );
  app.post(
    '/v1/policy/validate',
    policyBody,
    respond(async (request) => {
      queryOf(request, []);
      return state.validatePolicy(await parseIfLarge(importRequestOf(request).files));
    }),
  );
  app.post(
    '/v1/policy/preview',
    policyBody,
    respond(async (request) => {
      queryOf(request, []);
      const { files, replaceAll } = importRequestOf(request);
      return state.previewPolicy(await parseIfLarge(files), { replaceAll });
    }),
  );
  app.post(
    '/v1/policy/trace',
    smallBody,
    respond((request) => tracePolicy(state, request)),
  );
  app.get(
    '/v1/policy/wait',
    respond((request, response) => {
      const query = queryOf(request, ['revision', 'timeoutMs']);
      const revision = integer(single(query, 'revision') ?? '', 'revision', [0, Number.MAX_SAFE_INTEGER]);
      const timeoutMs = integer(single(query, 'timeoutMs') ?? String(DEFAULT_WAIT_MS), 'timeoutMs', [
        0,
        MAX_WAIT_MS,
      ]);
      const aborted = new AbortController();
      response.on('close', () => aborted.abort());
      return state.waitRevision(revision, timeoutMs, aborted.signal);
    }),
  );
}

function bpfRoutes(app: Express, state: AgentState): void {
  app.get(
    '/v1/bpf/policy',
    respond(async (request) => {
      const id = single(queryOf(request, ['endpoint']), 'endpoint');
      return state.bpf.policy(id === undefined ? undefined : selectIdentity(await state.endpoints(), id).id);
    }),
  );
  app.get(
    '/v1/bpf/ct',
    plain(() => state.bpf.ct()),
  );
  app.get(
    '/v1/bpf/ipcache',
    plain(() => state.bpf.ipcache()),
  );
  app.get(
    '/v1/bpf/endpoint',
    plain(() => state.bpf.endpoint()),
  );
  app.get(
    '/v1/bpf/lb',
    plain(() => state.bpf.lb()),
  );
  app.get(
    '/v1/bpf/metrics',
    plain(() => state.bpf.metrics()),
  );
}

function deletionOf(query: ReturnType<typeof queryOf>): { labels: string[] } | 'all' {
  const labels = labelsOf(query);
  const all = flag(query, 'all');
  if (all === labels.length > 0) throw badRequest('select the rules: labels, or all=true');
  return all ? 'all' : { labels };
}

function tracePolicy(state: AgentState, request: Request): Awaitable<api.TraceResult> {
  queryOf(request, []);
  return state.tracePolicy(traceRequestOf(request));
}

/** Creates the Express app. It does not listen on a socket. */
export function createApi(state: AgentState, { log, audit }: { log: Log; audit?: RequestHandler }): Express {
  const app = express();
  app.disable('x-powered-by');
  app.disable('etag');
  app.enable('case sensitive routing');
  if (audit !== undefined) app.use(audit);
  app.use(['/v1/endpoints', '/v1/identities', '/v1/ips', '/v1/policy/trace'], hideCredentials);
  inspectRoutes(app, state);
  flowRoutes(app, state);
  endpointRoutes(app, state);
  clusterRoutes(app, state);
  encryptionRoutes(app, state);
  meshRoutes(app, state.mesh);
  kvstoreRoutes(app, state);
  allowRoutes(app, state.allows);
  blockRoutes(app, state.blockLists);
  authorityRoutes(app, state);
  sandboxRoutes(app, state);
  networkRoutes(app, state);
  cniRoutes(app, state);
  kubernetesRoutes(app, state.kubernetes);
  serviceRoutes(app, state);
  floatingRoutes(app, state.floating);
  secretRoutes(app, state.secrets);
  presetRoutes(app, state.presets);
  policyRoutes(app, state);
  rollbackRoutes(app, state.rollback);
  firewallRoutes(app, state.firewall);
  bpfRoutes(app, state);
  app.use(rejectUnknownPath);
  app.use(respondWithError(log));
  return app;
}
