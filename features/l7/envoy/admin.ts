/**
 * A client for the HTTP admin interface of the Envoy that weir runs to enforce L7 rules. The agent uses it to check
 * that Envoy is ready and has loaded its rules, to read counters, and to drain it. The interface is on a Unix socket
 * that only root and Envoy itself can reach.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { HostError, http } from '../../../base/core/index.ts';

const ANSWER_MS = 30_000;

/** Sends a request to the admin interface, and returns the body. Rejects unless the status is 200. */
export async function ask(
  socketPath: string,
  method: 'GET' | 'POST',
  path: string,
  signal = AbortSignal.timeout(ANSWER_MS),
): Promise<string> {
  const sent = http.request({
    socketPath,
    method,
    path,
    agent: false,
    signal,
  });
  const [response] = (await once(sent.end(), 'response')) as [IncomingMessage];
  const body = await text(response);
  if (response.statusCode === 200) return body;
  throw new HostError('PROXY_FAILED', `ask Envoy for ${path}: status ${response.statusCode}`);
}

/** Returns the statistics whose names contain a match of the pattern. */
export async function statistics(socket: string, pattern: string): Promise<Map<string, string>> {
  const lines = await ask(socket, 'GET', `/stats?filter=${encodeURIComponent(pattern)}`);
  return new Map(
    Array.from(lines.matchAll(/^(\S+): "?(.*?)"?$/gm), ([, name = '', value = '']) => [name, value]),
  );
}

/** Returns the sum of the statistics whose names contain a match of the pattern. */
export async function total(socket: string, pattern: string): Promise<number> {
  return [...(await statistics(socket, pattern)).values()].reduce((sum, value) => sum + Number(value), 0);
}
