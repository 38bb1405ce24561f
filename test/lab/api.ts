/** Calls the agent's API from outside of the lab host, which is faster than a CLI process per request. */
import { text } from 'node:stream/consumers';
import type { api } from '../../base/core/index.ts';
import { socketRequest } from '../support/socket-request.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

interface AgentHost {
  machine: LabNamespace;
}

export function agentSocketOf(host: AgentHost): string {
  return `/proc/${host.machine.pid}/root/run/weir/weir.sock`;
}

/**
 * Sends a request to the agent's API. The caller defines the type of the response. Rejects on any status except 200.
 */
export async function callApi<T>(host: AgentHost, path: string, body?: unknown, method?: string): Promise<T> {
  const response = await socketRequest(agentSocketOf(host), path, body, method);
  const answer = await text(response);
  if (response.statusCode !== 200) throw new Error(`${path}: ${response.statusCode}: ${answer}`);
  return JSON.parse(answer) as T;
}

/** Replaces the whole policy and waits until it is enforced. */
export async function setPolicy(host: AgentHost, rules: unknown[]): Promise<number> {
  if (rules.length === 0) {
    return (await callApi<{ revision: number }>(host, '/v1/policy?all=true', undefined, 'DELETE')).revision;
  }
  const files = [{ name: 'test.json', text: JSON.stringify(rules) }];
  const { revision } = await callApi<{ revision: number }>(
    host,
    '/v1/policy',
    { files, replaceAll: true },
    'PUT',
  );
  await callApi(host, `/v1/policy/wait?revision=${revision}&timeoutMs=10000`);
  return revision;
}

/**
 * Waits until all endpoints have their labels. They can be late if Docker does not answer within the 200 ms of Join.
 */
export async function identified(host: AgentHost): Promise<void> {
  await until('every endpoint has its labels', async () => {
    // the agent may be starting again, in a cluster that grows
    const endpoints = await callApi<api.Endpoint[]>(host, '/v1/endpoints').catch(() => undefined);
    return endpoints?.every(({ state }) => state !== 'waiting-for-identity');
  });
}

export function statusOf(host: AgentHost): Promise<api.Status> {
  return callApi<api.Status>(host, '/v1/status');
}

/** Returns one line of the status. */
export async function componentOf(host: AgentHost, name: string): Promise<api.Component | undefined> {
  return (await statusOf(host)).components[name];
}

export function servicesOf(host: AgentHost): Promise<api.Service[]> {
  return callApi<api.Service[]>(host, '/v1/services');
}

/** Returns the edges of a client in the history of all hosts, without those of DNS. */
export async function edgesOf(host: AgentHost, client: string): Promise<api.Edge[]> {
  const { edges } = await callApi<api.History>(host, '/v1/history');
  return edges.filter((edge) => edge.client.name === client && edge.port !== 53);
}
